"""Builds the program of the last release from the git history, for the test of upgrades.

Run it with `PYTHONPATH=tests python3 -m developer.last_release`. Only the program is kept, and it
is built only once.
"""

import os
import subprocess
import sys
import tempfile

from .build import REPOSITORY
from .command_options import EXIT_FAILED, EXIT_PASSED

COMMIT = "3a6c1e92d3bf8d83a7bd646a458d82f4da284c76"
# tests/faults/last_release.rs looks for the program here.
FOLDER = os.path.join(REPOSITORY, "target", "releases", COMMIT[:8])
PROGRAM = os.path.join(FOLDER, "quorate")
CARGO_BUILD = ["cargo", "build", "--locked", "--quiet", "--target-dir", "target",
               "--package", "quorate", "--bin", "quorate", "--no-default-features"]
# Without debug assertions, the program has no hooks for tests, like the released one.
PROFILE = {"CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_PROFILE_DEV_DEBUG_ASSERTIONS": "false",
           "CARGO_PROFILE_DEV_OVERFLOW_CHECKS": "false", "CARGO_INCREMENTAL": "0"}


def build(archive: bytes) -> None:
    """Compiles the sources in a tar archive."""
    os.makedirs(FOLDER, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FOLDER) as sources:
        subprocess.run(["tar", "-xf", "-"], input=archive, cwd=sources, check=True)
        subprocess.run(CARGO_BUILD, cwd=sources, env=dict(os.environ, **PROFILE), check=True)
        os.replace(os.path.join(sources, "target", "debug", "quorate"), PROGRAM)


def main() -> int:
    if os.path.exists(PROGRAM):
        return EXIT_PASSED
    try:
        archive = subprocess.run(["git", "archive", COMMIT], cwd=REPOSITORY,
                                 stdout=subprocess.PIPE, check=False)
        if archive.returncode != 0:
            print("cannot read the last release, commit %s, from the git history. Use a full "
                  "clone, or run 'git fetch --unshallow'." % COMMIT[:8])
            return EXIT_FAILED
        build(archive.stdout)
    except (OSError, subprocess.CalledProcessError) as error:
        print("cannot build the last release: %s" % error)
        return EXIT_FAILED
    return EXIT_PASSED


if __name__ == "__main__":
    sys.exit(main())
