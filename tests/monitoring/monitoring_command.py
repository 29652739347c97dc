"""`run.py monitoring`: tests real monitoring tools with every node of a cluster."""

import argparse
import os
import tempfile
import time
from typing import Callable, Dict, List

from clients.install import NotAvailable, redis_tools, system_package
from clients.results import Results
from cluster.cluster import Cluster, Node, StartFailed
from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError

from . import tools
from .dashboard import check_dashboard, check_shards
from .http_port import http_ports
from .load import Load
from .prometheus import Prometheus, check_metrics, check_rules

DESCRIPTION = """\
Starts a cluster of three nodes and tests monitoring tools with it: promtool, Prometheus with the
alerts and the Grafana dashboard in packaging/monitoring, redis_exporter, redis-cli --stat, and the
built-in dashboard in a browser. Missing tools are installed with apt-get (as root).
"""


class Checks:
    """The checks by name."""

    def __init__(self, nodes: List[Node], folder: str):
        self._nodes, self._folder = nodes, folder
        self._ports = http_ports(nodes)
        self.by_name: Dict[str, Callable[[], None]] = {
            "promtool": self._promtool, "prometheus": self._prometheus,
            "exporter": self._exporter, "redis-cli": self._redis_cli, "browser": self._browser,
        }

    def _promtool(self) -> None:
        system_package("prometheus", "promtool")
        check_metrics(self._ports)
        check_rules()

    def _prometheus(self) -> None:
        system_package("prometheus", "prometheus")
        with Prometheus(self._folder, self._ports) as prometheus:
            prometheus.check(len(self._nodes))

    def _exporter(self) -> None:
        system_package("prometheus-redis-exporter", "prometheus-redis-exporter")
        for node in self._nodes:
            tools.check_exporter(node)

    def _redis_cli(self) -> None:
        redis_tools()
        for node in self._nodes:
            tools.check_stat(node)

    def _browser(self) -> None:
        system_package("chromium", "chromium")
        check_dashboard(self._folder)
        check_shards(self._folder)


NAMES = ("promtool", "prometheus", "exporter", "redis-cli", "browser")


def run(names: List[str], cluster: Cluster, folder: str, results: Results) -> None:
    checks = Checks(cluster.nodes, folder).by_name
    with Load(cluster.nodes):
        for name in names:
            began, failures = time.monotonic(), []
            try:
                checks[name]()
            except NotAvailable as error:
                results.skip(name, "skipped: %s" % error)
                continue
            except Exception as error:  # every exception is a failed check
                failures.append("%s: %s" % (type(error).__name__, error))
            results.check("monitoring", name, 1, failures, time.monotonic() - began)


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py monitoring", description=DESCRIPTION,
                    epilog="exit status: 0 all passed, 1 a check failed, 64 invalid arguments",
                    formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checks", metavar="CHECK", nargs="*",
                        help="%s (default: all)" % ", ".join(NAMES))
    parser.add_argument("--require", action="store_true",
                        help="fail if a tool cannot be installed")
    options = parser.parse_args(arguments)
    for name in options.checks:
        if name not in NAMES:
            raise UsageError("unknown check %s, must be one of %s" % (name, ", ".join(NAMES)))
    if build.build_if_needed() != 0:
        raise BuildFailed()
    results = Results()
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            with Cluster(build.BINARY, os.path.join(folder, "c"), nodes=3,
                         options=["--http", "tcp:127.0.0.1:0"]) as cluster:
                cluster.start()
                run(options.checks or list(NAMES), cluster, folder, results)
        except StartFailed as error:
            print("run.py monitoring: the cluster did not start: %s" % error)
            return EXIT_FAILED
    print("%d checks passed, %d failed, %d skipped" % (
        results.passed, results.failed, len(results.skipped)))
    is_failed = results.failed > 0 or (options.require and results.skipped)
    return EXIT_FAILED if is_failed else EXIT_PASSED
