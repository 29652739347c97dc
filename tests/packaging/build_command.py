"""`run.py package`: builds everything that users install."""

import os
import platform
import subprocess
from pathlib import Path
from typing import List

from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, Parser

from . import language_packages

PACKAGES = os.path.join(build.REPOSITORY, "target", "package")
DESCRIPTION = """\
Builds a static program, the Debian package and the content of the container images in
target/package, with packaging/build.sh. Adds the packages for pip and npm.
"""


def main(arguments: List[str]) -> int:
    Parser(prog="run.py package", description=DESCRIPTION).parse_args(arguments)
    script = os.path.join(build.REPOSITORY, "packaging", "build.sh")
    if subprocess.run([script], check=False).returncode != 0:
        return EXIT_FAILED
    program = Path(PACKAGES, "image", "quorate")
    language_packages.build_all({platform.machine(): program}, Path(PACKAGES))
    return EXIT_PASSED
