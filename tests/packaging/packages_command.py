"""`run.py packages`: installs and runs all packages as a user would."""

import argparse
import contextlib
import tempfile
import time
from typing import Callable, Dict, List

from clients.install import NotAvailable, system_package
from clients.results import Results
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError

from . import (build_command, debian, fixtures, image, production, program, redis_image,
               redis_swaps, secured_hosts)

DESCRIPTION = """\
Builds all packages and checks them: the static program, the Debian package on three bare systems
that boot in containers, the guides from the installation to an upgrade on six of them, the
container image with three nodes, the image that replaces Redis in ten services, the Kubernetes
manifests, and the packages for pip and npm. Needs root. Missing tools are installed with apt-get,
pip, npm and micromamba.
"""
CHECKS: Dict[str, Callable[[str], None]] = {
    "program": program.check_archive,
    "wheel": fixtures.check_wheel,
    "npm": fixtures.check_npm_package,
    "lint": lambda folder: debian.check_lint(),
    "unit": lambda folder: debian.check_unit(),
    "debian": debian.check_three_machines,
    "secured-hosts": secured_hosts.check_secured_hosts,
    "production": production.check_production,
    "image": image.check_image,
    "redis-image": redis_image.check_services,
    "redis-swaps": redis_swaps.check_swaps,
    "kubernetes": lambda folder: image.check_manifests(),
}


def check(name: str, results: Results) -> None:
    began, failures = time.monotonic(), []
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            CHECKS[name](folder)
        except NotAvailable as error:
            results.skip(name, "skipped: %s" % error)
            return
        except Exception as error:  # every exception is a failed check
            failures.append("%s: %s" % (type(error).__name__, error))
    results.check("packages", name, 1, failures, time.monotonic() - began)


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py packages", description=DESCRIPTION,
                    epilog="exit status: 0 all passed, 1 a check failed, 64 invalid arguments",
                    formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checks", metavar="CHECK", nargs="*",
                        help="%s (default: all)" % ", ".join(CHECKS))
    parser.add_argument("--no-build", action="store_true", help="use the packages that exist")
    parser.add_argument("--require", action="store_true",
                        help="fail if a tool cannot be installed")
    options = parser.parse_args(arguments)
    for name in options.checks:
        if name not in CHECKS:
            raise UsageError("unknown check %s: must be one of %s" % (name, ", ".join(CHECKS)))
    if not options.no_build:
        # Without these, there is no image that replaces Redis, and its check is skipped.
        with contextlib.suppress(NotAvailable):
            system_package("busybox-static bash-static", "/usr/share/doc/busybox-static",
                           "bash-static")
        if build_command.main([]) != EXIT_PASSED:
            raise BuildFailed()
    results = Results()
    for name in options.checks or CHECKS:
        check(name, results)
    print("%d checks passed, %d failed, %d skipped" % (
        results.passed, results.failed, len(results.skipped)))
    is_failed = results.failed > 0 or (options.require and results.skipped)
    return EXIT_FAILED if is_failed else EXIT_PASSED
