"""`run.py package`: builds everything that users install."""

import subprocess
import sys
from typing import List

from clients.install import NotAvailable
from developer.command_options import EXIT_FAILED, EXIT_PASSED, Parser

from . import language_packages, targets

PACKAGES = str(targets.folder(targets.NATIVE))
DESCRIPTION = """\
Builds a static program, the Debian package and the content of the container images in
target/package, with packaging/build.sh. Adds the packages for pip and npm. For macOS, it builds
only these two and the program.
"""


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py package", description=DESCRIPTION)
    parser.add_argument("--target", choices=targets.NAMES, default=targets.NATIVE,
                        help="Linux on this processor, or macOS on Apple silicon. For another "
                        "system than this one, the folder is target/package-TARGET, and missing "
                        "tools are installed with apt-get as root, pip and micromamba")
    parser.add_argument("--profile", choices=["release", "cluster", "quick"], default="release",
                        help="the profile in Cargo.toml. With another than release, the build is "
                        "faster and the program is slower")
    parser.add_argument("--profile-guided", action="store_true",
                        help="first build a program that records a cluster under load, and "
                        "optimize for that. It takes about three times as long, and installs "
                        "llvm-profdata with micromamba unless rustup has it")
    options = parser.parse_args(arguments)
    try:
        program = targets.build_for(options.target, options.profile, options.profile_guided)
    except (NotAvailable, subprocess.CalledProcessError) as error:
        print(f"run.py: cannot build for {options.target}: {error}", file=sys.stderr)
        return EXIT_FAILED
    language_packages.build_all({options.target: program}, targets.folder(options.target))
    return EXIT_PASSED
