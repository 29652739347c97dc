"""The ways from an application to a cluster, and the failures that it must survive on each of them.

The learner and HAProxy use the files in packaging/one-address, with other addresses and paths. So
their applications are at listeners with the role `single`.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Optional

from bench.systems.process import StartFailed, wait_until
from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import build
from queues.machines import Machine
from queues.quorate import CLUSTER, Quorate
from queues.servers import SERVERS, choose_ports

from .install import system_package

FILES = os.path.join(build.REPOSITORY, "packaging", "one-address")
# quorate rejects variables with its prefix that are not settings.
PROGRAM = ["env", "--unset=" + build.FOLDER_VARIABLE, build.BINARY]
TIMEOUT = 60.0
# How long the application runs while a node is down, and after its return.
PAUSE = 0.5
CLUSTER_ERRORS = ("UNCERTAIN", "TRYAGAIN", "CLUSTERDOWN")


class Follower(Quorate):
    """Three nodes. The application is connected to one that never fails."""

    # Whether the application loses connections, and so can get exceptions and repeat commands.
    breaks_connections = False
    survivor = "server1"

    def address(self) -> int:
        """The port for the application."""
        return self._ports[self.survivor]

    def failures(self, rounds: int) -> Iterator[None]:
        """Causes the failures. Yields after each of them."""
        for _ in range(rounds):
            for fail in (self.crash, self.freeze):
                fail(self.leader_elsewhere())
                yield

    def leader_elsewhere(self) -> str:
        """The leader, after a transfer if it was the node of the application."""
        while True:
            self._await(self.is_ready)
            leader = self.leader()
            if leader is not None and leader != self.survivor:
                return leader
            if leader is not None:
                with Connection((HOST, self._ports[leader]), TIMEOUT) as connection:
                    connection.ask("RAFT.TRANSFER")

    def crash(self, name: str) -> None:
        self.kill(name)
        self._await_leader_without(name)
        self.start(name)
        self._await_all()

    def freeze(self, name: str, seconds: float = 0.0) -> None:
        """Stops a node until it was replaced, and for these seconds more."""
        self._running[name].signal(signal.SIGSTOP)
        self._await_leader_without(name)
        time.sleep(seconds)
        self._running[name].signal(signal.SIGCONT)
        self._await_all()

    def restart(self, name: str) -> None:
        """Like `systemctl restart`."""
        self._running.pop(name).end()
        self.start(name)
        self._await_all()

    def cluster_errors(self) -> dict[str, str]:
        """The errors about the cluster that the node of the application has sent."""
        with Connection((HOST, self.address()), TIMEOUT) as connection:
            info = connection.info()
        return {name: info[f"errorstat_{name}"] for name in CLUSTER_ERRORS
                if f"errorstat_{name}" in info}

    def _await(self, holds: Callable[[], bool]) -> None:
        wait_until(holds, list(self._running.values()), TIMEOUT)

    def _await_leader_without(self, failed: str) -> None:
        others = [name for name in self.names() if name != failed]
        self._await(lambda: any(self._info(name).get("state") == "leader" for name in others))
        time.sleep(PAUSE)

    def _await_all(self) -> None:
        self._await(self.is_ready)
        time.sleep(PAUSE)

    def _adapted(self, name: str, replacements: dict[str, str]) -> str:
        """The path of a copy of a packaged file, with these replacements."""
        with open(os.path.join(FILES, name), encoding="utf-8") as file:
            text = file.read()
        for old, new in replacements.items():
            if old not in text:
                raise StartFailed(f"{name} does not contain {old}")
            text = text.replace(old, new)
        path = os.path.join(self.data, name)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path


class Learner(Follower):
    """The application is connected to a fourth node, a learner."""

    name = "quorate, a learner"
    survivor = "learner"

    def __init__(self, logs: str, data: str, machines: Optional[dict[str, Machine]] = None):
        super().__init__(logs, data, machines)
        self._ports[self.survivor] = choose_ports(2)
        self._peer = f"tcp:{self.machine(self.survivor).host}:{self.address() + 1}"

    def address_of(self, name: str) -> tuple[str, int]:
        return (HOST, self.address()) if name == self.survivor else super().address_of(name)

    def sentinels(self) -> list[tuple[str, int]]:
        return [self.address_of(self.survivor)]

    def command(self, name: str) -> list[str]:
        if name != self.survivor:
            words = super().command(name)
            return words if self._secret in words else [*words, "--peer-secret-file", self._secret]
        settings = self._adapted("learner.toml", {
            "/var/lib/quorate": os.path.join(self.data, name), "/etc/quorate/secret": self._secret,
            "single=tcp:127.0.0.1:6379": f"single=tcp:{HOST}:{self.address()}",
            "tcp:10.0.0.4:16379": self._peer})
        return [*PROGRAM, "serve", "--config", settings, "--cluster", CLUSTER]

    def start_all(self) -> None:
        super().start_all()
        self.start(self.survivor)
        subprocess.run([*PROGRAM, "member", "add", "4", self._peer, "--learner", "--connect",
                        "tcp:{}:{}".format(*self.address_of("server1"))],
                       check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT)
        self._await(lambda: self._info(self.survivor).get("leader", "").isdigit())


class BehindHaproxy(Follower):
    """HAProxy distributes the connections of the application. The nodes are restarted in turn."""

    breaks_connections = True
    role_prefix = "single="

    def __init__(self, logs: str, data: str):
        system_package("haproxy", "haproxy")
        super().__init__(logs, data)
        self._proxy = choose_ports(1 + SERVERS)
        self._http = {name: self._proxy + 1 + place for place, name in enumerate(self.names())}

    def address(self) -> int:
        return self._proxy

    def command(self, name: str) -> list[str]:
        if name in self.names():
            return super().command(name) + ["--http", f"tcp:{HOST}:{self._http[name]}"]
        servers = {f"10.0.0.{number}:6379 port 7379":
                   f"{HOST}:{self._ports[node]} port {self._http[node]}"
                   for number, node in enumerate(self.names(), 1)}
        return ["haproxy", "-db", "-f", self._adapted("haproxy.cfg", {
            "bind 127.0.0.1:6379": f"bind {HOST}:{self._proxy}", **servers})]

    def start_all(self) -> None:
        super().start_all()
        self.start("haproxy")
        self._await(self._proxy_replies)

    def _proxy_replies(self) -> bool:
        try:
            with Connection((HOST, self._proxy)) as connection:
                return bool(connection.ask("PING") == b"PONG")
        except (OSError, ReplyError):
            return False

    def failures(self, rounds: int) -> Iterator[None]:
        for _ in range(rounds):
            for name in self.names():
                self.restart(name)
                yield
