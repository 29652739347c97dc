"""Prometheus scrapes the nodes, and every query of the Grafana dashboard gets data."""

import json
import os
import subprocess
import time
import urllib.parse
from typing import Any, List

from clients.results import expect, expect_true
from cluster.ports import find_ports
from developer import build

from .http_port import get

PACKAGING = os.path.join(build.REPOSITORY, "packaging", "monitoring")
START_TIMEOUT = 30.0
# Rates need several samples.
SCRAPE_INTERVAL = 0.5
RATE_INTERVAL = "5s"

CONFIGURATION = """\
global: { scrape_interval: %dms }
rule_files: [ "%s" ]
scrape_configs:
  - job_name: quorate
    static_configs: [ { targets: [ %s ] } ]
"""


def run(words: List[str], given: str = "") -> str:
    """Runs a program that must succeed, and returns its output."""
    done = subprocess.run(words, input=given, cwd=PACKAGING, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, timeout=600, check=False, text=True)
    expect_true("%s: %s" % (" ".join(words), done.stdout), done.returncode == 0)
    return done.stdout


def check_metrics(ports: List[int]) -> None:
    """promtool reports metrics that do not follow the conventions."""
    for port in ports:
        expect("promtool check metrics", run(["promtool", "check", "metrics"],
                                             get(port, "/metrics")), "")


def check_rules() -> None:
    run(["promtool", "check", "rules", "alerts.yml"])
    run(["promtool", "check", "config", "--syntax-only", "prometheus.yml"])
    run(["promtool", "test", "rules", "alerts_test.yml"])


def queries() -> List[str]:
    """The queries of the Grafana dashboard, with its variables replaced."""
    with open(os.path.join(PACKAGING, "grafana-dashboard.json"), encoding="utf-8") as text:
        panels = json.load(text)["panels"]
    found = [target["expr"] for panel in panels for target in panel["targets"]]
    return [query.replace("$job", "quorate").replace("$__rate_interval", RATE_INTERVAL)
            for query in found]


class Prometheus:
    """A Prometheus server that scrapes these ports. Use it in a `with` statement."""

    def __init__(self, folder: str, ports: List[int]):
        targets = ", ".join('"127.0.0.1:%d"' % port for port in ports)
        path = os.path.join(folder, "prometheus.yml")
        with open(path, "w", encoding="utf-8") as file:
            file.write(CONFIGURATION % (SCRAPE_INTERVAL * 1000,
                                        os.path.join(PACKAGING, "alerts.yml"), targets))
        self._port = find_ports(1)
        with open(os.path.join(folder, "prometheus.log"), "wb") as log:
            self._process = subprocess.Popen(
                ["prometheus", "--config.file=" + path, "--storage.tsdb.path=" + folder + "/tsdb",
                 "--web.listen-address=127.0.0.1:%d" % self._port],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def __enter__(self) -> "Prometheus":
        return self

    def __exit__(self, *_: Any) -> None:
        self._process.terminate()
        self._process.wait()

    def query(self, text: str) -> List[Any]:
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": text})
        return json.loads(get(self._port, path))["data"]["result"]

    def has_data(self, text: str) -> bool:
        """Whether a query returns numbers."""
        try:
            found = self.query(text)
        except OSError:  # it is still starting
            return False
        return bool(found) and all(sample["value"][1] != "NaN" for sample in found)

    def check(self, nodes: int) -> None:
        """All nodes are scraped, and every query returns data."""
        deadline = time.monotonic() + START_TIMEOUT
        missing = ["sum(up) == %d" % nodes] + queries()
        expect_true("the dashboard has queries", len(missing) > 20)
        while missing and time.monotonic() < deadline:
            missing = [query for query in missing if not self.has_data(query)]
            time.sleep(SCRAPE_INTERVAL)
        expect("queries without data", missing, [])
        firing = self.query('ALERTS{alertstate="firing"}')
        expect("alerts", [alert["metric"]["alertname"] for alert in firing], [])
