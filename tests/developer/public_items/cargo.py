"""Runs cargo: rustdoc describes the crates in JSON, and the compiler checks the generated uses."""

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path

from ..build import REPOSITORY

FOLDER = Path(REPOSITORY, "target", "public-items")
# The present sources are built as its dependencies. As a workspace, cargo would confuse them with
# a release that has the same version.
PACKAGE = FOLDER / "uses"
MANIFEST = """\
[package]
name = "uses"
edition = "2024"
[lib]
path = "lib.rs"
[dependencies]
quorate.path = "../../.."
quorate-raft.path = "../../../src/raft"
serde = "1"
[workspace]
"""
FIRST_LINE = "#![allow(warnings)] fn any<T>() -> T { loop {} }"
ENVIRONMENT = {
    **os.environ, "CARGO_TARGET_DIR": str(FOLDER), "CARGO_INCREMENTAL": "0",
    "CARGO_PROFILE_DEV_DEBUG": "false",
    # A stable compiler writes JSON only with this.
    "RUSTC_BOOTSTRAP": "1",
    "RUSTDOCFLAGS": "-Zunstable-options --output-format json --document-hidden-items "
                    "--cap-lints allow",
}


def _describe(package: Path, *options: str) -> Path:
    tree = subprocess.check_output(
        ["cargo", "tree", "--quiet", "--prefix=none", "--edges=normal", "--package=quorate",
         *options], cwd=package, text=True)
    crates = sorted(set(re.findall(r"^quorate\S*", tree, re.MULTILINE)))
    if (FOLDER / "doc").exists():
        shutil.rmtree(FOLDER / "doc")
    subprocess.run(["cargo", "doc", "--quiet", "--no-deps", "--lib", *options,
                    *(f"--package={name}" for name in crates)],
                   cwd=package, env=ENVIRONMENT, check=True)
    return FOLDER / "doc"


def describe_release(commit: str) -> Path:
    """The folder with a file for each crate. It is kept for later runs."""
    if not (FOLDER / commit).exists():
        archive = subprocess.check_output(["git", "archive", commit], cwd=REPOSITORY)
        with tempfile.TemporaryDirectory() as sources:
            # With the times of the commit, cargo could reuse the build of another release.
            subprocess.run(["tar", "--touch", "-xf", "-"], input=archive, cwd=sources, check=True)
            _describe(Path(sources), "--locked").rename(FOLDER / commit)
    return FOLDER / commit


def describe_present() -> Path:
    _write_package([])
    return _describe(PACKAGE)


def _write_package(lines: list[str]) -> None:
    PACKAGE.mkdir(parents=True, exist_ok=True)
    shutil.copy(Path(REPOSITORY, "Cargo.lock"), PACKAGE)
    (PACKAGE / "Cargo.toml").write_text(MANIFEST)
    scopes = (f"const _: () = {{ {line} }};" for line in lines)
    (PACKAGE / "lib.rs").write_text("\n".join([FIRST_LINE, *scopes]))


def errors(lines: Iterable[str]) -> dict[str, str]:
    """The lines that do not compile with the present sources, each with its first error."""
    found: dict[str, str] = {}
    rest = sorted(set(lines))
    # Some errors hide others.
    while True:
        _write_package(rest)
        result = subprocess.run(["cargo", "check", "--quiet", "--message-format=json"], cwd=PACKAGE,
                                env=ENVIRONMENT, capture_output=True, text=True, check=False)
        if result.returncode == 0:
            return found
        for output in result.stdout.splitlines():
            message = json.loads(output).get("message", {})
            for span in message["spans"] if message.get("level") == "error" else []:
                if span["is_primary"] and span["file_name"] == "lib.rs":
                    found.setdefault(rest[span["line_start"] - 2], message["message"])
        if found.keys().isdisjoint(rest):
            raise OSError(result.stderr)
        rest = [line for line in rest if line not in found]
