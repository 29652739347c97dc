"""Clients behind the packaged HAProxy, while the leader crashes, freezes and is restarted."""

import os
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from bench.systems.process import StartFailed
from cluster.ports import HOST
from cluster.resp import Connection, ReplyError

from .install import NotAvailable
from .one_address import TIMEOUT, BehindHaproxy
from .results import Results

# A multiple of the number of nodes, so that each of them gets as many.
CLIENTS = 6
FAILURES: dict[str, Callable[[BehindHaproxy, str], None]] = {
    "crash": BehindHaproxy.crash,
    # Longer than HAProxy needs to notice it.
    "freeze": lambda nodes, name: nodes.freeze(name, seconds=3),
    "restart": BehindHaproxy.restart,
}


class Counter(threading.Thread):
    """Increments a key of its own, and reconnects when its connection is closed."""

    def __init__(self, port: int, is_over: threading.Event):
        super().__init__(daemon=True)
        self._address, self._is_over = (HOST, port), is_over
        self._connection = Connection(self._address, TIMEOUT)
        self.value = 0
        self.closed = 0
        self.longest_pause = 0.0
        self.problems: list[str] = []

    def run(self) -> None:
        last, unknown = time.monotonic(), 0
        while not self._is_over.wait(0.005):
            try:
                value = self._connection.ask("INCR", self.name)
            except ReplyError as error:
                self.problems.append(str(error))
            except OSError:
                self.closed, unknown = self.closed + 1, unknown + 1
                self._connection.close()
                with suppress(OSError):
                    self._connection = Connection(self._address, TIMEOUT)
            else:
                if not self.value < value <= self.value + 1 + unknown:
                    self.problems.append(f"{value} follows {self.value}")
                now = time.monotonic()
                self.longest_pause = max(self.longest_pause, now - last)
                self.value, last, unknown = value, now, 0
        self._connection.close()


def _survive(nodes: BehindHaproxy, failure: str) -> str:
    """What is wrong if the leader has this failure; empty if nothing."""
    is_over = threading.Event()
    # HAProxy uses a node again after its next health check.
    time.sleep(1)
    counters = [Counter(nodes.address(), is_over) for _ in range(CLIENTS)]
    for counter in counters:
        counter.start()
    leader = nodes.leader()
    assert leader is not None, "all nodes run"
    FAILURES[failure](nodes, leader)
    before = [counter.value for counter in counters]
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline and any(
            counter.value == value for counter, value in zip(counters, before)):
        time.sleep(0.05)
    is_over.set()
    for counter in counters:
        counter.join()
    print(f"      longest pause in a {failure}: "
          f"{max(counter.longest_pause for counter in counters):.2f} s", flush=True)
    problems = [problem for counter in counters for problem in counter.problems]
    if time.monotonic() > deadline:
        problems.append("a client does not continue")
    affected = sum(counter.closed > 0 for counter in counters)
    if affected != CLIENTS // len(nodes.names()):
        problems.append(f"{affected} of {CLIENTS} clients have lost their connection")
    return "; ".join(problems[:3])


def run(results: Results) -> None:
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            nodes = BehindHaproxy(os.path.join(folder, "logs"), os.path.join(folder, "data"))
            with nodes:
                nodes.start_all()
                outcomes = {f"a {failure} affects only the leader's clients":
                            _survive(nodes, failure) for failure in FAILURES}
        except NotAvailable as error:
            results.skip("haproxy", f"skipped: {error}")
            return
        except StartFailed as error:
            outcomes = {"all nodes are running": str(error)}
    results.merge("haproxy", {"with failures": outcomes}, time.monotonic() - began)
