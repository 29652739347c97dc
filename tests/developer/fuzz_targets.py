"""Checks that the targets in fuzz/ compile. This needs no nightly compiler."""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping

from .build import REPOSITORY
from .command_options import EXIT_FAILED, EXIT_PASSED

# Without the default feature, the C++ of libFuzzer is not compiled.
CARGO_CHECK = ["cargo", "check", "--manifest-path", "fuzz/Cargo.toml", "--target-dir", "target",
               "--no-default-features"]


def check(options: list[str], environment: Mapping[str, str]) -> int:
    # With the same versions, cargo can reuse dependencies that it has checked for clippy.
    shutil.copy(os.path.join(REPOSITORY, "Cargo.lock"), os.path.join(REPOSITORY, "fuzz"))
    status = subprocess.call(CARGO_CHECK + options, cwd=REPOSITORY,
                             env=dict(environment, CARGO_INCREMENTAL="0"))
    return EXIT_PASSED if status == 0 else EXIT_FAILED


if __name__ == "__main__":
    sys.exit(check([], os.environ))
