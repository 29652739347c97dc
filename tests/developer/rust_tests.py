"""Lists the tests in the programs that `cargo test --no-run` has built."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from typing import NamedTuple, Optional

LISTED = re.compile(r"^(\S+): test$", re.MULTILINE)
IGNORED = re.compile(r"^test (\S+)(?: - should panic)? \.\.\. ignored(?:, (.*))?$", re.MULTILINE)


class Test(NamedTuple):
    # The name for `cargo test --test`, or that of the crate.
    suite: str
    path: str
    program: str
    # That of its package, in which cargo would run it.
    folder: str
    is_unit_test: bool
    # The text of its attribute `ignore`.
    ignored: Optional[str]

    @property
    def name(self) -> str:
        return f"{self.suite} {self.path}"

    @property
    def command(self) -> list[str]:
        return [self.program, "--exact", self.path, "--include-ignored", "--nocapture"]


def _ask(program: str, *options: str) -> str:
    return subprocess.run([program, *options], stdout=subprocess.PIPE, text=True, check=True,
                          timeout=300).stdout


def find(cargo_output: str) -> Iterator[Test]:
    """Needs the output of `--message-format json-render-diagnostics`."""
    for line in re.findall(r'\{"reason":"compiler-artifact".*\}', cargo_output):
        artifact = json.loads(line)
        program, target = artifact["executable"], artifact["target"]
        if not artifact["profile"]["test"]:
            continue
        ignored = LISTED.findall(_ask(program, "--list", "--ignored"))
        # Only a run prints the reasons. It executes nothing, because these tests are ignored.
        reasons = dict(IGNORED.findall(_ask(program, "--exact", *ignored))) if ignored else {}
        for path in LISTED.findall(_ask(program, "--list")):
            yield Test(target["name"], path, program, os.path.dirname(artifact["manifest_path"]),
                       target["kind"] != ["test"], reasons.get(path))
