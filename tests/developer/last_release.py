"""Builds the programs of earlier releases from the git history.

`PYTHONPATH=tests python3 -m developer.last_release` builds the last three releases without
optimization, for the tests of upgrades. With `--optimized`, it builds the last two for
`./run.py compare`. Only the programs are kept, and each is built only once. Those without
optimization serve all clones, from the folder `quorate` in the user's cache.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from typing import Dict, Sequence

from .build import REPOSITORY, variables_for
from .command_options import EXIT_FAILED, EXIT_PASSED

COMMIT = "3a6c1e92d3bf8d83a7bd646a458d82f4da284c76"
# The latest comes first.
RELEASES = ("90c9d7b4ea9a01829844e618f2e31392a85a0c3b", "67f7793cd292f59428ef2b104fd0e82d097dbced",
            COMMIT)
# The releases of `./run.py compare`.
COMPARED = RELEASES[:2]
# tests/nodes/releases/last_release.rs looks for the program here.
FOLDER = os.path.join(REPOSITORY, "target", "releases", COMMIT[:8])
PROGRAM = os.path.join(FOLDER, "quorate")
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "quorate")
CARGO_BUILD = ["cargo", "build", "--locked", "--quiet", "--target-dir", "../target",
               "--package", "quorate", "--bin", "quorate", "--no-default-features"]
# Without debug assertions, the program has no hooks for tests, like the released one.
UNOPTIMIZED = """[profile.dev]
debug = false
debug-assertions = false
overflow-checks = false
incremental = false
"""
# The profile in Cargo.toml that optimizes a server and compiles fastest.
OPTIMIZED = "cluster"


def program_of(commit: str, profile: str) -> str:
    return os.path.join(os.path.dirname(FOLDER), commit[:8], profile, "quorate")


def _definition(profile: str) -> str:
    """Today's tables of a profile. An earlier release may lack them, or have other ones."""
    if profile == "dev":
        return UNOPTIMIZED
    with open(os.path.join(REPOSITORY, "Cargo.toml"), encoding="utf-8") as file:
        tables = re.split(r"(?m)^(?=\[)", file.read())
    return "".join(table for table in tables if re.match(r"\[profile\.%s[].]" % profile, table))


def _compile(commit: str, profile: str, scratch: str) -> str:
    """Returns the path of the program. Builds in one `scratch` share their dependencies."""
    archive = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, stdout=subprocess.PIPE,
                             check=False)
    if archive.returncode != 0:
        raise OSError("commit %s is not in the git history. Use a full clone, or run "
                      "'git fetch --unshallow'." % commit[:8])
    sources = os.path.join(scratch, commit)
    os.mkdir(sources)
    # With the times in the archive, cargo could take the crates of another commit as up to date.
    subprocess.run(["tar", "-xmf", "-"], input=archive.stdout, cwd=sources, check=True)
    with open(os.path.join(sources, "profile.toml"), "w", encoding="utf-8") as file:
        file.write(_definition(profile))
    subprocess.run([*CARGO_BUILD, "--config", "profile.toml", "--profile", profile], cwd=sources,
                   env={**os.environ, **variables_for(profile)}, check=True)
    return os.path.join(scratch, "target", "debug" if profile == "dev" else profile, "quorate")


def _install(source: str, program: str) -> None:
    """Leaves no incomplete program if it is interrupted."""
    os.makedirs(os.path.dirname(program), exist_ok=True)
    os.replace(shutil.copy(source, "%s.%d" % (program, os.getpid())), program)


def build_missing(programs: Dict[str, str], profile: str) -> int:
    """`programs` has the path for each commit. Returns an exit code."""
    try:
        os.makedirs(FOLDER, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=FOLDER) as scratch:
            for commit, program in programs.items():
                if not os.path.exists(program):
                    print("building %s, which takes some minutes" % commit[:8], file=sys.stderr)
                    _install(_compile(commit, profile, scratch), program)
    except (OSError, subprocess.CalledProcessError) as error:
        print("cannot build an earlier release: %s" % error)
        return EXIT_FAILED
    return EXIT_PASSED


def build_releases(commits: Sequence[str], profile: str) -> int:
    return build_missing({commit: program_of(commit, profile) for commit in commits}, profile)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--optimized", action="store_true")
    if parser.parse_args().optimized:
        return build_releases(COMPARED, OPTIMIZED)

    cached = {commit: os.path.join(CACHE, commit) for commit in RELEASES}
    if build_missing(cached, "dev") != EXIT_PASSED:
        return EXIT_FAILED
    for commit, program in cached.items():
        _install(program, program_of(commit, ""))
    return EXIT_PASSED


if __name__ == "__main__":
    sys.exit(main())
