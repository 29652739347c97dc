"""Collects the licence files of the crates in the program, also those of code that they bundle.

`PYTHONPATH=tests python3 -m packaging.notices` prints them. cargo-bundle-licenses looks only at
the top of each crate, and so would miss the notice of the allocator.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

from developer import build

FILE_NAME = "THIRD-PARTY-NOTICES"
TARGETS = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"]
LICENCE_PATH = re.compile(r"(^|/)(licen[cs]e|copying|copyright|notice)", re.IGNORECASE)
# These crates have no such file, and come from the same repository as another one.
COVERED_BY = {"mimalloc": "libmimalloc-sys"}


def _cargo(*words: str) -> str:
    return subprocess.check_output(["cargo", *words, "--locked"], cwd=build.REPOSITORY,
                                   encoding="utf-8")


def _texts(folder: Path) -> list[str]:
    paths = [path for path in sorted(folder.rglob("*"))
             if path.is_file() and LICENCE_PATH.search(str(path.relative_to(folder)))]
    if not paths:
        raise ValueError(f"{folder} has no licence file")
    return [path.read_text("utf-8") for path in paths]


def collect() -> bytes:
    """Each text stands once, below the crates that have it."""
    tree = _cargo("tree", *build.WITHOUT_SIMULATOR, "--prefix=none", "--edges=normal,no-proc-macro",
                  *(f"--target={target}" for target in TARGETS))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = _cargo("metadata", "--format-version=1",
                      *(f"--filter-platform={target}" for target in TARGETS))
    crates = [crate for crate in json.loads(metadata)["packages"]
              if crate["source"] and (crate["name"], crate["version"]) in linked]
    by_name = {crate["name"]: crate for crate in crates}

    users: dict[str, list[str]] = {}
    for crate in crates:
        owner = by_name[COVERED_BY[crate["name"]]] if crate["name"] in COVERED_BY else crate
        for text in _texts(Path(owner["manifest_path"]).parent):
            users.setdefault(text, []).append("{name} {version}: {license}".format(**crate))

    sections = ("\n".join(["=" * 79, *names, "", text]) for text, names in users.items())
    return "\n".join(["Quorate contains these libraries.\n", *sections]).encode()


if __name__ == "__main__":
    sys.stdout.buffer.write(collect())
