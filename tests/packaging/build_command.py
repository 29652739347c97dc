"""`run.py package`: builds everything that users install."""

import os
import subprocess
from typing import List

from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, Parser

PACKAGES = os.path.join(build.REPOSITORY, "target", "package")
DESCRIPTION = """\
Builds a static program, the Debian package and the content of the container images in
target/package, with packaging/build.sh.
"""


def main(arguments: List[str]) -> int:
    Parser(prog="run.py package", description=DESCRIPTION).parse_args(arguments)
    script = os.path.join(build.REPOSITORY, "packaging", "build.sh")
    return EXIT_PASSED if subprocess.run([script], check=False).returncode == 0 else EXIT_FAILED
