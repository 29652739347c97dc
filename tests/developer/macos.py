"""Checks that all crates, the programs and the fuzz targets compile for macOS, without linking.

The fuzz targets need most of the crates, so one check for both is much faster than two.
"""

import re
import sys
from pathlib import Path

from clients.install import NotAvailable

from . import fuzz_targets, toolchains
from .build import REPOSITORY
from .toolchains import MACOS


def _without_c() -> list[str]:
    """Cargo skips the build script of a native library for which it has any setting."""
    lock = Path(REPOSITORY, "Cargo.lock").read_text("utf-8")
    [ring] = re.findall(r'name = "ring"\nversion = "(.*)"', lock)
    libraries = ["mimalloc", f"ring_core_{ring.replace('.', '_')}_"]
    return [f"--config=target.{MACOS}.{name}.rustc-link-lib=[]" for name in libraries]


def main() -> int:
    try:
        environment = toolchains.environment(MACOS)
    except NotAvailable as error:
        sys.exit(str(error))
    packages = [f"--package={name}" for name in ("quorate-fuzz", "quorate", "quorate-sim")]
    options = [f"--target={MACOS}", "--features=quorate", *toolchains.CARGO_OPTIONS]
    return fuzz_targets.check([*options, *packages, *_without_c()], environment)


if __name__ == "__main__":
    sys.exit(main())
