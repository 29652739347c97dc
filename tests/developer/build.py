"""Builds the programs that `run.py` uses, if a source file has changed.

`PYTHONPATH=tests python3 -m developer.build PROFILE` builds only `quorate`, with that profile.
"""

import os
import subprocess
import sys
from typing import Dict, Iterator, List, Sequence

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
REPOSITORY = os.path.dirname(TESTS)
# `run.py test` sets this variable: its commands use the binaries that cargo built for the tests.
FOLDER_VARIABLE = "QUORATE_BINARIES"
BINARIES = os.path.join(REPOSITORY, os.environ.get(FOLDER_VARIABLE, "target/release"))
BINARY = os.path.join(BINARIES, "quorate")
SIMULATOR = os.path.join(BINARIES, "quorate-sim")
FLOOR = os.path.join(BINARIES, "course-floor")
PROGRAMS = (BINARY, SIMULATOR, FLOOR)
LAUNCHER = os.path.join(REPOSITORY, "bin", "3700kvstore")
# Some users have CARGO_TARGET_DIR in their environment, but the programs are needed here.
CARGO_BUILD = ["cargo", "build", "--locked", "--target-dir", "target"]
# What shortens the build of a profile, and has no place in Cargo.toml: huge pages for the
# compiler's memory, and less inlining. Variables that the user has set win.
HUGE_PAGES = {"MALLOC_CONF": "thp:always,metadata_thp:always"}
FASTER_BUILD = {"cluster": {"CARGO_BUILD_RUSTFLAGS": "-Cllvm-args=-inline-threshold=75"}}
WITHOUT_SIMULATOR = ["--package", "quorate", "--no-default-features"]


def variables_for(profile: str) -> Dict[str, str]:
    """With other flags for rustc, cargo would compile everything again."""
    variables = {**HUGE_PAGES, **FASTER_BUILD.get(profile, {})}
    return {name: os.environ.get(name, value) for name, value in variables.items()}


def _sources() -> Iterator[str]:
    for name in ("Cargo.toml", "Cargo.lock"):
        yield os.path.join(REPOSITORY, name)
    for folder in ("src", "bin"):
        for where, _, names in os.walk(os.path.join(REPOSITORY, folder)):
            for name in names:
                yield os.path.join(where, name)


def is_outdated(programs: Sequence[str]) -> bool:
    """Whether one of the programs is missing or older than a source file."""
    try:
        built = min(os.path.getmtime(program) for program in programs)
    except OSError:
        return True
    return any(os.path.getmtime(path) > built for path in _sources() if os.path.exists(path))


def _run_cargo(options: List[str], programs: Sequence[str], **variables: str) -> int:
    try:
        status = subprocess.call(CARGO_BUILD + options, cwd=REPOSITORY, stdout=sys.stderr,
                                 env={**variables, **os.environ})
    except FileNotFoundError:
        print("run.py: cargo is not installed (https://rustup.rs)", file=sys.stderr)
        return 1
    if status == 0:
        # cargo does not touch a binary that is up to date, so `is_outdated` would remain true.
        for program in programs:
            os.utime(program)
    return status


def build(programs: Sequence[str] = PROGRAMS) -> int:
    """Builds the release programs, and returns the exit status of cargo."""
    print("building the release programs. The first time, this takes up to ten minutes on two "
          "cores,\nmost of it without output after 'Compiling quorate'.", file=sys.stderr)
    options = ["--release", *WITHOUT_SIMULATOR, "--features", "developer"]
    if SIMULATOR in programs:
        options += ["--package", "quorate-sim"]
    options += [f"--bin={os.path.basename(program)}" for program in programs]
    return _run_cargo(options, programs)


def build_if_needed(programs: Sequence[str] = (BINARY, FLOOR)) -> int:
    """Builds the binaries if they are outdated, unless QUORATE_BINARIES selects other binaries."""
    if FOLDER_VARIABLE in os.environ:
        return 0
    return build(programs) if is_outdated(programs) else 0


def binary_of(profile: str) -> str:
    """The path of `quorate` for a profile in Cargo.toml."""
    return os.path.join(REPOSITORY, "target", profile, "quorate")


def build_profile_if_needed(profile: str, notice: str) -> int:
    """Prints the notice and builds `quorate` alone, if it is outdated."""
    if not is_outdated([binary_of(profile)]):
        return 0
    print(notice, file=sys.stderr)
    options = ["--profile", profile, *WITHOUT_SIMULATOR]
    return _run_cargo(options, [binary_of(profile)], **variables_for(profile))


if __name__ == "__main__":
    sys.exit(build_profile_if_needed(sys.argv[1], "building quorate"))
