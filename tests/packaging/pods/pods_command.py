"""`run.py pods`: tests the Helm chart and the manifests with real pods."""

import argparse
import os
import tempfile
import time
from typing import Callable

from clients.install import NotAvailable
from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError

from . import node
from .namespace import Namespace
from .scenarios import SCENARIOS
from .values import check_values

DESCRIPTION = """\
Starts a Kubernetes node, and installs, changes and damages a cluster in each scenario while a
client writes. No acknowledged write may be lost. The node runs under an unprivileged user id,
without a route out. Needs root and control groups of version 1. Missing tools are installed with
micromamba and apt-get.
"""
NAMES = ["values", *SCENARIOS]


def passes(name: str, check: Callable[[], None]) -> bool:
    began, failure = time.monotonic(), ""
    try:
        check()
    except Exception as error:  # every exception is a failed check
        failure = f"\n      {type(error).__name__}: {error}"
    print(f"{'FAIL' if failure else 'ok':5} {name:16} {time.monotonic() - began:.0f} s{failure}",
          flush=True)
    return not failure


def run_scenario(work: str, name: str) -> bool:
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        namespace = Namespace(work, name, folder)
        has_passed = passes(name, lambda: SCENARIOS[name](namespace))
        if not has_passed:
            print(namespace.describe(), flush=True)
        namespace.delete()
        return has_passed


def main(arguments: list[str]) -> int:
    parser = Parser(prog="run.py pods", description=DESCRIPTION,
                    epilog="exit status: 0 all passed, 1 a scenario failed or cannot run, "
                    "64 invalid arguments", formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", metavar="SCENARIO", nargs="*",
                        help=f"{', '.join(NAMES)} (default: all)")
    parser.add_argument("--program", help="test this quorate instead of the release build")
    options = parser.parse_args(arguments)
    names = list(dict.fromkeys(options.names or NAMES))
    for name in names:
        if name not in NAMES:
            raise UsageError(f"unknown scenario {name}: must be one of {', '.join(NAMES)}")
    if options.program and not os.path.isfile(options.program):
        raise UsageError(f"there is no program {options.program}")
    with_pods = [name for name in names if name in SCENARIOS]
    if with_pods and not options.program and build.build_if_needed() != 0:
        raise BuildFailed()
    try:
        node.install()
        results = [passes("values", check_values)] if "values" in names else []
        if with_pods:
            with node.running(options.program or build.BINARY) as work:
                results += [run_scenario(work, name) for name in with_pods]
    except NotAvailable as error:
        print(f"cannot run: {error}")
        return EXIT_FAILED
    print(f"{sum(results)} of {len(results)} scenarios passed")
    return EXIT_PASSED if all(results) else EXIT_FAILED
