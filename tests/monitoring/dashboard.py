"""The built-in dashboard in Chromium, with a cluster of its own."""

import json
import os
import re
import signal
import subprocess
import time
import urllib.request
from typing import Any, Dict, List

from clients.results import expect, expect_true
from cluster.cluster import Cluster, Demo
from cluster.resp import Connection
from developer import build

from .browser import POLL_INTERVAL, TIMEOUT, Browser
from .http_port import ETCD_PORT, get, http_ports
from .load import Load
from .prometheus import check_metrics
from .tools import info

OPTIONS = ["--http", "tcp:127.0.0.1:0", "--etcd", "tcp:127.0.0.1:0", "--maxmemory", "50000000"]
NO_DATA = "\N{EN DASH}"
# Without spaces, which client names cannot contain.
HTML = "<img/src=x/onerror=window.injected=1></script><b>&amp;"
LONG_KEY = "jobs:" + "x" * 300
# Makes the reports of the other nodes look like those of release 0.3.0.
EARLIER_RELEASE = """{ const original = fetch; window.fetch = async (...words) => {
    const reply = await (await original(...words)).json()
    for (const report of reply.nodes.slice(1)) {
        for (const field of ["cluster", "cluster_version", "clients_limit", "key_memory", "backups",
                             "etcd", "busiest", "history"]) report[field] = null
    }
    samples.clear()
    return Response.json(reply) } }"""


def text(selector: str) -> str:
    """A script for the text of an element."""
    return "document.querySelector(%s)?.textContent ?? ''" % json.dumps(selector)


def texts(selector: str) -> str:
    """A script for the texts of all such elements."""
    return "[...document.querySelectorAll(%s)].map(it => it.textContent)" % json.dumps(selector)


def column(panel: str, label: str) -> str:
    return texts("#%s td[data-label='%s']" % (panel, label))


def tile(label: str) -> str:
    return text("#tiles [data-label='%s']" % label)


def lines(chart: str) -> str:
    """A script for the paths of a chart. `M` begins a part of a line, and `L` continues it."""
    return "[...document.querySelectorAll('#%s path')].map(it => it.getAttribute('d'))" % chart


class DashboardChecks:
    """The checks, in the order in which they must run."""

    def __init__(self, cluster: Cluster, browser: Browser, folder: str):
        self._cluster, self._nodes = cluster, cluster.nodes
        self._browser, self._folder = browser, folder
        self._ports = http_ports(cluster.nodes)

    def _ask(self, *commands: List[Any]) -> None:
        with Connection(self._nodes[0].client_socket, 10.0) as connection:
            for command in commands:
                connection.ask(*command)

    def _shows(self, script: str, wanted: object) -> None:
        self._browser.wait(script, lambda found: found == wanted)

    def _contains(self, script: str, part: str) -> None:
        self._browser.wait(script, lambda found: part in found)

    def without_load(self) -> None:
        """The history exists before the page is opened. Without requests, there is no latency."""
        expect_true("the page is small", len(get(self._ports[0], "/")) < 50_000)
        deadline = time.monotonic() + TIMEOUT
        while len(json.loads(get(self._ports[0], "/cluster.json"))["nodes"][0]["history"]) < 2:
            expect_true("the node records no history", time.monotonic() < deadline)
            time.sleep(POLL_INTERVAL)
        self._browser.open(self._ports[0])
        expect_true("the first chart has a line", "L" in self._browser.wait(lines("rate"))[0])
        self._shows(lines("writes"), ["", ""])
        self._contains(text("#writes svg"), "no data")
        self._contains(tile("Write latency"), NO_DATA)
        self._contains(tile("Last backup"), NO_DATA + "none was verified")

    def with_load(self) -> None:
        """Every node's page shows the whole cluster, as INFO describes it."""
        for port in self._ports:
            self._browser.open(port)
            self._contains(text("#details"), "survives 1 more failure.")
            fields = [info(node) for node in self._nodes]
            self._contains(text("#headline"), "Node %s has been the leader" % fields[0]["leader"])
            self._shows(column("nodes", "role"), [it["state"] for it in fields])
            self._shows(column("nodes", "keys"), ["1"] * 3)
        addresses = self._browser.evaluate(column("nodes", "address"))
        for node, address in zip(self._nodes, addresses):
            expect_true("the port in " + address, ":%d" % node.client_port in address)
        self._browser.wait(column("nodes", "version"),
                           lambda found: all(re.match(r"\d+\.\d+", it) for it in found))
        self._browser.wait(column("busiest", "command"), lambda it: {"GET", "SET"} <= set(it))
        self._contains(tile("Memory of the keys"), "% of 50 MB")
        self._browser.wait(column("budget", "clients"),
                           lambda found: [" of " in it for it in found] == [True] * 3)
        self._contains(texts("#memory .legend span"), "present limit: 50 MB")
        for chart in ("reads", "writes", "syncs"):
            self._browser.wait(texts("#%s .value" % chart), lambda it: it and it[-1].endswith("s"))
            self._browser.wait(texts("#%s .time" % chart), lambda it: len(it) >= 2)

    def users_text(self) -> None:
        """Keys and names are shown as text, and streams have the lag of XINFO GROUPS."""
        self._ask(["CLIENT", "SETNAME", HTML], ["XADD", LONG_KEY, "*", "a", "b"],
                  *[["XADD", HTML, "*", "a", "b"]] * 7, ["XGROUP", "CREATE", HTML, HTML, "0"],
                  ["XREADGROUP", "GROUP", HTML, "one", "COUNT", "2", "STREAMS", HTML, ">"],
                  ["CONFIG", "SET", "slowlog-log-slower-than", "0"], ["SLOWLOG", "RESET"],
                  ["SET", HTML, "1", "NX"], ["CONFIG", "SET", "slowlog-log-slower-than", "-1"])
        self._shows(column("streams", "key"), [HTML, LONG_KEY[:100] + "..."])
        self._shows(column("streams", "group"), [HTML + "1 consumer", NO_DATA])
        self._shows(column("streams", "lag"), ["5", NO_DATA])
        self._shows(column("streams", "pending"), ["2", NO_DATA])
        self._contains(text("#slow"), "SET " + HTML)
        self._contains(text("#slow"), "client " + HTML)
        expect("elements from users' text",
               self._browser.evaluate("document.images.length + (window.injected ?? 0)"), 0)

    def backup_and_etcd(self) -> None:
        node = self._nodes[1]
        subprocess.run([build.BINARY, "backup", "--connect", "127.0.0.1:%d" % node.client_port,
                        os.path.join(self._folder, "backup")], check=True, capture_output=True)
        self._contains(tile("Last backup"), ", verified")
        port = http_ports([node], ETCD_PORT)[0]

        def post(path: str, body: Dict[str, Any]) -> Any:
            url = "http://127.0.0.1:%d/v3/%s" % (port, path)
            return urllib.request.urlopen(url, json.dumps(body).encode(), timeout=TIMEOUT)

        post("lease/grant", {"TTL": 3600}).close()
        self._contains(text("#etcd h2"), "0 keys, 1 lease")
        with post("watch", {"create_request": {"key": "YQ=="}}):
            self._shows(texts("#etcd tbody tr:first-child td"), ["watches", "0", "1", "0", "1"])
        self._shows(texts("#etcd tbody tr:first-child td"), ["watches", "0", "0", "0", "0"])

    def narrow_screen(self) -> None:
        self._browser.resize(360, 740)
        self._shows("[document.documentElement, ...document.querySelectorAll('.scroll')]"
                    ".filter(it => it.scrollWidth > it.clientWidth)"
                    ".map(it => it.parentNode.id ?? 'page')", [])
        self._browser.resize(1280, 800)

    def permissions(self) -> None:
        self._ask(["ACL", "SETUSER", "info", "on", ">secret", "+info", "~*"],
                  ["ACL", "SETUSER", "jobs", "on", ">secret", "+info", "+xinfo|groups",
                   "%R~jobs:*"])
        self._browser.open(self._ports[0], "info:secret")
        self._contains(text("#streams"), "needs the permission")
        self._contains(text("#slow"), "needs the permission")
        self._browser.open(self._ports[0], "jobs:secret")
        self._shows(column("streams", "key"), [LONG_KEY[:100] + "..."])

    def earlier_release(self) -> None:
        self._browser.open(self._ports[0])
        self._browser.wait(column("nodes", "role"))
        self._browser.evaluate(EARLIER_RELEASE)
        self._contains(text("#busiest"), "No data from node 2, node 3.")
        self._shows(texts("#rate .legend b") + ".slice(1)", [NO_DATA] * 2)
        self._shows(texts("#etcd tbody tr:first-child td"), ["watches", "0", NO_DATA, NO_DATA, "0"])
        self._contains(tile("Last backup"), ", verified")

    def failover(self) -> None:
        """The leader is paused, so that it stays away for as long as the check needs."""
        place = self._cluster.leader()
        leader = self._nodes[place]
        self._browser.open(self._ports[place - 1])
        self._contains(text("#headline"), "Node %d has been" % leader.id)
        os.kill(leader.pid, signal.SIGSTOP)
        try:
            self._shows(text("#details"), "The next failure stops the cluster. "
                        "Node %d does not answer." % leader.id)
            self._browser.wait(text("#headline"), lambda it: "Node %d " % leader.id not in it)
            self._shows(column("nodes", "commands/s") + "[%d]" % place, NO_DATA)
            self._contains(text("#changes li"), "node %d " % leader.id)
            self._browser.wait(texts("#rate .election"))
            self._shows(texts("#rate .legend b") + "[%d]" % place, NO_DATA)
        finally:
            os.kill(leader.pid, signal.SIGCONT)
        self._shows(text("#details"), "The cluster survives 1 more failure.")
        # The line of the node has a gap, instead of falling to zero.
        self._browser.wait(lines("rate"), lambda paths: paths[place].count("M") >= 2)

    def stopped_node(self) -> None:
        """The page of a node that has died links to those of the others."""
        self._browser.open(self._ports[0])
        self._contains(text("#details"), "survives 1 more failure.")
        self._browser.wait(column("nodes", "role"), lambda found: "no answer" not in found)
        self._cluster.stop()
        self._shows(text("#headline"), "This node does not answer")
        self._shows("[...document.querySelectorAll('#details a')].map(it => [it.text, it.href])",
                    [["node %d" % node.id, "http://127.0.0.1:%d/" % port]
                     for node, port in zip(self._nodes[1:], self._ports[1:])])


def check_dashboard(folder: str) -> None:
    cluster = Cluster(build.BINARY, os.path.join(folder, "d"), nodes=3, options=OPTIONS)
    with cluster, Browser(os.path.join(folder, "chromium")) as browser:
        cluster.start()
        browser.resize(1280, 800)
        checks = DashboardChecks(cluster, browser, folder)
        checks.without_load()
        with Load(cluster.nodes):
            checks.with_load()
        checks.users_text()
        with Load(cluster.nodes):
            checks.backup_and_etcd()
            checks.narrow_screen()
            checks.permissions()
            checks.earlier_release()
            checks.failover()
        checks.stopped_node()
        expect("errors in the browser", browser.errors, [])


def check_shards(folder: str) -> None:
    demo = Demo(build.BINARY, os.path.join(folder, "s"), ["--shards", "2", "--nodes", "1"])
    with demo, Browser(os.path.join(folder, "chromium-shards")) as browser:
        demo.start()
        ports = http_ports(demo.nodes)
        check_metrics(ports)
        browser.open(ports[0])
        browser.wait(column("shards", "slots"), lambda found: found == ["8,192"] * 2)
        leaders = sorted("127.0.0.1:%d" % node.client_port for node in demo.nodes)
        expect("leaders", sorted(browser.evaluate(column("shards", "last known leader"))), leaders)
        expect("errors in the browser", browser.errors, [])
