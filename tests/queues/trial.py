"""One system with its clients, whose leader fails again and again."""

import os
import subprocess
import time
from typing import Any, Callable, Dict, Iterator, Optional

from developer import interruption

from .accounting import Account, accounts
from .faults import Fault
from .quorate import CLUSTER
from .servers import Servers

WORKERS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "redis_py", "workers.py")
# The clients work with a complete system for this time before each fault, and after the last one.
CALM_SECONDS = 3.0
# For the recovery from a fault, and for the jobs that are left when the producers have stopped.
TIMEOUT = 90.0


class TrialFailed(Exception):
    """The run could not be completed, for this reason."""


class Trial:
    """Use it in a `with` statement. Several trials run at the same time by taking turns with their
    `steps`.
    """

    def __init__(self, servers: Servers, python: str, logs: str, write: Callable[[str], None]):
        self.servers = servers
        # For each kind of queue, and for the writer. Empty until the last step.
        self.accounts: Dict[str, Account] = {}
        self._write = write
        self._history = os.path.join(logs, "history.jsonl")
        self._errors = os.path.join(logs, "clients.log")
        addresses = ",".join("%s:%d" % address for address in servers.sentinels())
        self._command = [python, "-B", WORKERS, addresses, CLUSTER, self._history,
                         *(["wait-aof"] if servers.needs_wait_aof else [])]
        self._clients: Optional["subprocess.Popen[bytes]"] = None

    def __enter__(self) -> "Trial":
        return self

    def __exit__(self, *_: Any) -> None:
        if self._clients is not None:
            with interruption.deferred():
                self._clients.kill()
                self._clients.wait()

    def steps(self, fault: Fault, failures: int) -> Iterator[None]:
        """Runs the trial, and yields whenever it waits. The system recovers completely between two
        failures, however long that takes.
        """
        yield from self._until("the servers did not connect", self.servers.is_ready)
        with open(self._errors, "wb") as errors, interruption.deferred():
            clients = self._clients = subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=errors, stderr=errors,
                start_new_session=True)
        yield from self._until("the clients did not start", self._has_history)

        for number in range(1, failures + 1):
            yield from self._recover()
            leader = yield from self._until("there was no leader", self.servers.leader)
            fault.begin(self.servers, leader)
            self._write("%s: %s (%d of %d)" % (self.servers.name, fault.title, number, failures))
            yield from self._sleep(fault.seconds)
            fault.end(self.servers, leader)
        yield from self._recover()

        clients.stdin.close()
        yield from self._until("the clients did not end", lambda: clients.poll() is not None)
        self.accounts = accounts(self._history)

    def _has_history(self) -> bool:
        return os.path.exists(self._history) and os.path.getsize(self._history) > 0

    def _recover(self) -> Iterator[None]:
        yield from self._until("the servers did not recover", self.servers.is_ready)
        yield from self._sleep(CALM_SECONDS)

    def _sleep(self, seconds: float) -> Iterator[None]:
        end = time.monotonic() + seconds
        yield from self._until("the time did not pass", lambda: time.monotonic() >= end)

    def _until(self, failure: str, ask: Callable[[], Any]) -> Any:
        """Yields until `ask` returns something true, and returns that."""
        deadline = time.monotonic() + TIMEOUT
        while not (found := ask()):
            self._check()
            if time.monotonic() > deadline:
                raise TrialFailed("%s: %s within %d seconds" % (
                    self.servers.name, failure, TIMEOUT))
            yield
        self._check()
        return found

    def _check(self) -> None:
        self.servers.check()
        if self._clients is not None and self._clients.poll():
            raise TrialFailed("%s: the clients exited with status %d, see %s" % (
                self.servers.name, self._clients.returncode, self._errors))
