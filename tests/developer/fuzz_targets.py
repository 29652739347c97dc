"""Checks that the targets in fuzz/ compile. This needs no nightly compiler."""

import os
import shutil
import subprocess
import sys

from .build import REPOSITORY
from .command_options import EXIT_FAILED, EXIT_PASSED

# Without the default feature, the C++ of libFuzzer is not compiled.
CARGO_CHECK = ["cargo", "check", "--manifest-path", "fuzz/Cargo.toml", "--target-dir", "target",
               "--no-default-features"]


def main() -> int:
    # With the same versions, cargo can reuse dependencies that it has checked for clippy.
    shutil.copy(os.path.join(REPOSITORY, "Cargo.lock"), os.path.join(REPOSITORY, "fuzz"))
    status = subprocess.call(CARGO_CHECK, cwd=REPOSITORY,
                             env=dict(os.environ, CARGO_INCREMENTAL="0"))
    return EXIT_PASSED if status == 0 else EXIT_FAILED


if __name__ == "__main__":
    sys.exit(main())
