"""`run.py pods`: tests the Helm chart and the manifests with real pods."""

import argparse
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable

from clients.install import NotAvailable
from developer import build, last_release
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError

from . import node
from .scenarios import RUN_ONCE, SCENARIOS
from .values import check_values
from .ways import WAYS

DESCRIPTION = """\
Starts a Kubernetes node, and installs, changes and damages a cluster in each scenario while a
client writes. No acknowledged write may be lost. The node runs under an unprivileged user id,
without a route out. Needs root and control groups of version 1. Missing tools are installed with
micromamba and apt-get.
"""
NAMES = ["values", *SCENARIOS]
# Scenarios spend most of their time waiting.
SCENARIOS_AT_ONCE = 4


def passes(name: str, check: Callable[[], None]) -> bool:
    began, failure = time.monotonic(), ""
    try:
        check()
    except Exception as error:  # every exception is a failed check
        failure = f"\n      {type(error).__name__}: {error}"
    print(f"{'FAIL' if failure else 'ok':5} {name:26} {time.monotonic() - began:.0f} s{failure}",
          flush=True)
    return not failure


def run_scenario(work: str, name: str, way: str) -> bool:
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        namespace = WAYS[way](work, f"{name}-{way}", folder)
        has_passed = passes(namespace.name, lambda: SCENARIOS[name](namespace))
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
    parser.add_argument("--way", choices=WAYS, action="append",
                        help="how the chart is used; can be repeated (default: all)")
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
    old = last_release.PROGRAM if "last-release" in names else None
    if old and last_release.build_missing({last_release.COMMIT: old}, "dev") != EXIT_PASSED:
        raise BuildFailed()
    runs = [(name, way) for name in with_pods
            for way in (["helm"] if name in RUN_ONCE else dict.fromkeys(options.way or WAYS))]
    try:
        node.install()
        results = [passes("values", check_values)] if "values" in names else []
        if with_pods:
            # After Ctrl-C, the node stops first, which ends the running scenarios.
            with ThreadPoolExecutor(SCENARIOS_AT_ONCE) as threads, \
                    node.running(options.program or build.BINARY, old) as work:
                results += threads.map(lambda run: run_scenario(work, *run), runs)
    except NotAvailable as error:
        print(f"cannot run: {error}")
        return EXIT_FAILED
    print(f"{sum(results)} of {len(results)} scenarios passed")
    return EXIT_PASSED if all(results) else EXIT_FAILED
