"""Installs and runs the checkers that come from conda-forge."""

import subprocess
from typing import List

from . import servers
from .build import REPOSITORY
from .command_options import EXIT_FAILED, EXIT_PASSED


def run(package: str, version: str, arguments: List[str]) -> int:
    """Runs the program of a package in the repository. It is a failure if that is not possible."""
    reason = servers.install(package, version)
    if reason:
        print("cannot install %s %s: %s" % (package, version, reason))
        return EXIT_FAILED
    status = subprocess.call([servers.program(package, version), *arguments], cwd=REPOSITORY)
    return EXIT_PASSED if status == 0 else EXIT_FAILED
