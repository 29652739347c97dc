"""Fails if a use of an earlier release breaks, or if the public paths gain an item unnoticed.

Run it with `PYTHONPATH=tests python3 -m developer.public_items`.
"""

import argparse
import re
import subprocess
import sys
from collections.abc import Collection, Mapping
from pathlib import Path

from ..command_options import EXIT_FAILED, EXIT_PASSED
from . import cargo, lists
from .library import Library
from .releases import RECORD, RELEASES, generated, record, recorded
from .syntax import NO_PATH
from .uses import Name, Use, uses_of

HERE = Path(__file__).parent
ADDED = HERE / "added.txt"
ADDED_HEAD = "# The items that the last release lacks. The option --accept writes this file.\n"


def _paths(uses: Collection[Use]) -> set[str]:
    return {"::".join(use.name) for use in uses if use.is_path}


def without_lost_paths(uses: set[Use], present: set[Use]) -> tuple[set[Use], dict[Name, str]]:
    """The other uses, and the lost paths. Such a path stands for all uses that contain it."""
    lost = _paths(uses) - _paths(present)
    rest = {use for use in uses if lost.isdisjoint(
        [use.name.owner, "::".join(use.name), *re.findall(r"quorate[\w:]+", use.code)])}
    names = (Name(*path.rsplit("::", 1)) for path in lost)
    return rest, {name: "the path is gone" for name in names if name.owner not in lost}


def _matches(names: Collection[Name], file: Path, new: str, outdated: str) -> bool:
    listed = lists.parse(file.read_text()) if file.exists() else set()
    for title, differing in [(new, set(names) - listed), (outdated, listed - set(names))]:
        if differing:
            print(f"{title}:\n{lists.text_of(differing)}")
    return listed == set(names)


def _check_release(commit: str, found: Mapping[Name, str]) -> bool:
    file = HERE / f"broken-{commit}.txt"
    details = cargo.FOLDER / f"errors-{commit}.txt"
    details.write_text("".join(f"{' '.join(name)}: {error}\n" for name, error in found.items()))
    return _matches(found, file, f"These items of {commit} have broken; see {details}",
                    f"These items work again; remove them from {file}")


def check(accepts: bool) -> bool:
    releases = recorded()
    if releases is None:
        print(f"{RECORD.name} has another origin, so this takes longer; --record renews it")
        releases = generated()
    last, present = releases[RELEASES[0]], uses_of(Library(cargo.describe_present()))
    parts = {commit: without_lost_paths(uses, present) for commit, uses in releases.items()}
    lines = {use.code for uses, _ in parts.values() for use in uses if NO_PATH not in use.code}
    errors, results = cargo.errors(lines), []
    for commit, (uses, broken) in parts.items():
        broken |= {use.name: errors[use.code] for use in sorted(uses) if use.code in errors}
        if commit == RELEASES[0]:
            # The members of a type without a path must keep their exact signatures.
            broken |= {use.name: "has changed" for use in uses - present if NO_PATH in use.code}
        compiled = sum(use.code in lines and use.code not in errors for use in uses)
        total = sum(NO_PATH not in use.code for use in releases[commit])
        print(f"{commit}: {compiled} of {total} uses compile")
        results.append(_check_release(commit, broken))
    added = {use.name for use in present} - {use.name for use in last}
    if accepts:
        ADDED.write_text(ADDED_HEAD + lists.text_of(added))
    return _matches(added, ADDED, "These public items are new; hide them, or run with --accept",
                    "These unreleased items are gone; run with --accept") and all(results)


def check_record() -> bool:
    releases = recorded()
    if releases is None:
        print(f"{RECORD.name} has another origin, and is not used")
    elif releases != generated():
        print(f"{RECORD.name} differs from the releases; run with --record")
        return False
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="developer.public_items", description=__doc__)
    parser.add_argument("--accept", action="store_true", help="write the new items to added.txt")
    parser.add_argument("--record", action="store_true",
                        help=f"only write the uses of the releases to {RECORD.name}")
    parser.add_argument("--check-record", action="store_true",
                        help="only compare that file with the git history")
    options = parser.parse_args()
    try:
        if options.record:
            record(generated())
            return EXIT_PASSED
        has_passed = check_record() if options.check_record else check(options.accept)
        return EXIT_PASSED if has_passed else EXIT_FAILED
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"cannot compile this build, or a release from the git history: {error}")
        return EXIT_FAILED


if __name__ == "__main__":
    sys.exit(main())
