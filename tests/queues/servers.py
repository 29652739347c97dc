"""Three servers that can be killed and restarted."""

import os
import random
import signal
from collections import Counter
from typing import Any, Callable, Dict, List, Optional, Tuple

from bench.systems.process import ServerProcess, StartFailed, wait_until
from cluster.ports import find_ports
from developer import interruption

from .machines import Machine

SERVERS = 3
NAMES = ["server%d" % number for number in range(1, SERVERS + 1)]
START_TIMEOUT = 40.0
REPLY_TIMEOUT = 0.5
# Other tests use the ports from 6379, and the system chooses those of connections from 32768. Both
# could take the port of a server while it is down.
PORTS = range(10000, 30000)

# These look free until their server has started, and while it is down.
_chosen_ports: set[int] = set()


def choose_ports(count: int) -> int:
    """The first of `count` free ports that this process has not chosen before."""
    while True:
        first = find_ports(count, random.choice(PORTS))
        ports = range(first, first + count)
        if _chosen_ports.isdisjoint(ports):
            _chosen_ports.update(ports)
            return first


class Servers:
    """The servers of one system. Use it in a `with` statement."""

    name = ""
    # Whether clients must send WAITAOF to know that a write is on two disks.
    needs_wait_aof = False

    def __init__(self, logs: str, data: str, machines: Optional[Dict[str, Machine]] = None):
        """`logs` and `data` are the folders for the logs and for everything else. A server without
        an entry in `machines` runs on this one.
        """
        os.makedirs(logs)
        os.makedirs(data)
        self._logs = logs
        self.data = data
        self._machines = machines or {}
        self._running: Dict[str, ServerProcess] = {}
        self._starts: "Counter[str]" = Counter()

    def __enter__(self) -> "Servers":
        return self

    def __exit__(self, *_: Any) -> None:
        for name in list(self._running):
            self.kill(name)

    def names(self) -> List[str]:
        """The names of the servers with data."""
        return list(NAMES)

    def machine(self, name: str) -> Machine:
        return self._machines.get(name, Machine())

    def folder(self, name: str) -> str:
        """The folder of a server, on the disk of its machine."""
        return os.path.join(self.machine(name).folder(self.data), name)

    def neighbours(self, name: str) -> List[str]:
        """The processes that share the machine of a server, with the server itself."""
        return [name]

    def start_all(self) -> None:
        """Starts all servers and waits until they are connected."""
        for name in self.names():
            self.start(name)
        self.wait_until(self.is_ready)

    def wait_until(self, holds: Callable[[], bool]) -> None:
        wait_until(holds, list(self._running.values()), START_TIMEOUT)

    def start(self, name: str) -> None:
        self._starts[name] += 1
        with interruption.deferred():
            self._running[name] = ServerProcess(
                self.machine(name).command(self.command(name)), self._logs,
                "%s-start%d" % (name, self._starts[name]))

    def suspend(self, name: str) -> None:
        self._running[name].signal(signal.SIGSTOP)

    def kill(self, name: str) -> None:
        with interruption.deferred():
            # Valkey writes its files in a child process, which would go on.
            self._running.pop(name).kill_with_children()

    def is_running(self, name: str) -> bool:
        return name in self._running

    def check(self) -> None:
        """Raises an exception if a server has ended that was not killed."""
        for server in self._running.values():
            ended = server.ended()
            if ended is not None:
                raise StartFailed(server.report(ended))

    def command(self, name: str) -> List[str]:
        """The command that starts a server."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        """Whether all servers are connected with each other."""
        raise NotImplementedError

    def leader(self) -> Optional[str]:
        """The name of the leader, if one is running."""
        raise NotImplementedError

    def sentinels(self) -> List[Tuple[str, int]]:
        """Where clients ask for the address of the leader."""
        raise NotImplementedError
