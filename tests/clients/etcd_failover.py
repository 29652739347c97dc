"""Clients of the etcd port while leaders are killed and restarted.

Each client increments a counter, renews a lease, takes a lock and watches a key. Nothing may be
lost, and every change must arrive once.
"""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable

from bench.systems.process import StartFailed, wait_until
from cluster.ports import HOST
from queues.quorate import Quorate
from queues.servers import SERVERS, choose_ports

from .etcdctl import Etcdctl
from .install import HERE, NotAvailable, etcd3_js, etcd3_py, etcd_client, etcdctl
from .results import Results
from .scripts import parse

ELECTION_TIMEOUT = 60.0
END_TIMEOUT = 240.0
# How long each client runs. In this time, two leaders are killed.
SECONDS = 16
PUTS = 300


class QuorateNodes(Quorate):
    """Three nodes with an etcd port."""

    def __init__(self, logs: str, data: str):
        super().__init__(logs, data)
        first = choose_ports(SERVERS)
        self.etcd_ports = {name: first + place for place, name in enumerate(self.names())}

    def command(self, name: str) -> list[str]:
        return super().command(name) + ["--etcd", f"tcp:{HOST}:{self.etcd_ports[name]}"]

    def pids(self) -> list[int]:
        return [server.pid for server in self._running.values()]

    def endpoints(self) -> str:
        return ",".join(f"{HOST}:{port}" for port in self.etcd_ports.values())

    def stall(self, name: str, seconds: float) -> None:
        """Stops a node for a moment."""
        server = self._running[name]
        server.signal(signal.SIGSTOP)
        time.sleep(seconds)
        server.signal(signal.SIGCONT)

    def restart(self, name: str) -> None:
        """Kills a node, and starts it again when there is a new leader."""
        self.kill(name)
        others = list(self._running.values())
        wait_until(lambda: self.leader() is not None, others, ELECTION_TIMEOUT)
        self.start(name)
        wait_until(self.is_ready, list(self._running.values()), ELECTION_TIMEOUT)


def run_program(nodes: QuorateNodes, command: list[str], has_all: bool) -> dict[str, str]:
    """Runs a program, whose arguments are the addresses and a duration, and kills the leader twice.
    Without `has_all`, the program can only use one node, which is not killed.
    """
    leader = nodes.leader()
    follower = next(name for name in nodes.names() if name != leader)
    endpoints = nodes.endpoints() if has_all else f"{HOST}:{nodes.etcd_ports[follower]}"
    with subprocess.Popen([*command, endpoints, str(SECONDS)], text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as program:
        for _ in range(2):
            time.sleep(SECONDS / 4)
            leader = nodes.leader()
            if leader is not None and (has_all or leader != follower):
                nodes.restart(leader)
        try:
            output, errors = program.communicate(timeout=END_TIMEOUT)
        except subprocess.TimeoutExpired:
            program.kill()
            return {"ends": f"not within {END_TIMEOUT} seconds"}
    return parse(output) or {"runs through": errors.strip()[-300:]}


def run_etcdctl(nodes: QuorateNodes) -> dict[str, str]:
    """Watches a key, and holds a lock for which a second process waits, while the leader is killed.
    """
    ctl = Etcdctl(nodes.endpoints(), "unused/")

    def start(*words: str) -> "subprocess.Popen[str]":
        return subprocess.Popen(["etcdctl", *words], env=ctl.environment, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

    watching, holding = start("watch", "watched"), start("lock", "lock")
    # It prints its key when it has the lock. Before that, the second process could be the first.
    assert holding.stdout is not None and holding.stdout.readline().startswith("lock/")
    waiting = start("lock", "lock", "echo", "locked")
    time.sleep(1)
    for number in range(PUTS):
        if number == PUTS // 3:
            leader = nodes.leader()
            assert leader is not None
            nodes.restart(leader)
        # A put that fails may have been executed. The same value again is another change.
        while ctl.raw("put", "watched", str(number)) != "OK":
            time.sleep(0.1)
    has_waited = waiting.poll() is None
    holding.terminate()
    locked, _ = waiting.communicate(timeout=END_TIMEOUT)
    holding.communicate(timeout=END_TIMEOUT)
    last = int(ctl.raw("get", "watched", "-w", "json").partition('"version":')[2].partition(",")[0])
    time.sleep(1)
    watching.terminate()
    values = watching.communicate(timeout=END_TIMEOUT)[0].split("\n")[2::3]
    return {"watches": "" if len(values) == last and values == sorted(values, key=int)
            else f"{len(values)} of {last} changes",
            "locks": "" if has_waited and locked == "locked\n"
            else f"the second client ended {'late' if has_waited else 'early'} with {locked!r}"}


# Each function runs a client. It is installed before.
CLIENTS: dict[str, Callable[[QuorateNodes], dict[str, str]]] = {
    "etcdctl": run_etcdctl,
    "etcd3-py": lambda nodes: run_program(
        nodes, [etcd3_py(), "-B", os.path.join(HERE, "etcd3_py", "failover.py")], has_all=False),
    "etcd3-js": lambda nodes: run_program(
        nodes, ["env", "NODE_PATH=" + os.path.join(etcd3_js(), "node_modules"), "node",
                os.path.join(HERE, "etcd3_js", "failover.js")], has_all=True),
    "etcd-client": lambda nodes: run_program(
        nodes, [os.path.join(os.path.dirname(etcd_client()), "failover")], has_all=True),
}


def run(results: Results) -> None:
    """Runs each client with its own cluster."""
    for name, client in CLIENTS.items():
        began = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            try:
                etcdctl()
                nodes = QuorateNodes(os.path.join(folder, "logs"), os.path.join(folder, "data"))
                with nodes:
                    nodes.start_all()
                    outcomes = client(nodes)
                    nodes.check()
            except NotAvailable as error:
                results.skip(name, f"skipped: {error}")
                continue
            except StartFailed as error:
                outcomes = {"all nodes are running": str(error)}
        results.merge(name, {"with failures": outcomes}, time.monotonic() - began)
