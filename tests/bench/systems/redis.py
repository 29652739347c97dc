"""A Redis server, with its usual settings or with a sync before each reply, and its replicas."""

import os
import subprocess
import time
from typing import List

from clients.certificates import make_certificates
from clients.endpoint import Endpoint
from cluster.ports import HOST, find_ports
from cluster.resp import Connection, ReplyError
from developer import interruption

from ..drivers import fill
from ..loads import Load
from .process import ServerProcess, wait_until
from .system import Route, System

PROGRAM = "redis-server"
ALWAYS = ["--appendonly", "yes", "--appendfsync", "always"]
NOTHING = ["--appendonly", "no"]
# Redis checks ten times per second whether to rewrite its append-only file.
REWRITE_CHECK_SECONDS = 0.15
BUSY_SECONDS_MAX = 20.0


class Redis(System):
    """A server without snapshots, whose replicas start at once. Other settings are the defaults.
    """

    def __init__(self, home: str, name: str, is_durable: bool, program: str = PROGRAM,
                 has_tls: bool = False, replicas: int = 0):
        super().__init__(home)
        self._certificates = os.path.join(home, "certificates")
        self._has_tls = has_tls
        if has_tls:
            make_certificates(self._certificates)
        self.name = name
        self._program = program
        # Otherwise its data is lost when it restarts.
        self.can_restart = is_durable
        self.is_durable = is_durable
        self._replicas = replicas
        # The primary comes first.
        self._servers: List[ServerProcess] = []
        self._port = 0

    @property
    def _socket(self) -> str:
        return os.path.join(self.home, "redis.sock")

    def start(self) -> None:
        # The second port is for TLS.
        self._port = find_ports(2 + self._replicas)
        self._servers = []
        self._start_server(self.home, self._port, "--unixsocket", self._socket,
                           *self._tls_options())
        for number in range(self._replicas):
            home = os.path.join(self.home, "replica%d" % (number + 1))
            os.makedirs(home, exist_ok=True)
            self._start_server(home, self._port + 2 + number, "--replicaof", HOST,
                               str(self._port))
        wait_until(self._is_ready, self._servers)

    def _start_server(self, home: str, port: int, *options: str) -> None:
        command = [self._program, "--bind", HOST, "--port", str(port), "--dir", home, "--save", "",
                   "--repl-diskless-sync-delay", "0", *(ALWAYS if self.is_durable else NOTHING),
                   *options]
        with interruption.deferred():
            self._servers.append(ServerProcess(command, home, self.name))

    def _tls_options(self) -> List[str]:
        if not self._has_tls:
            return []
        files = [os.path.join(self._certificates, name)
                 for name in ("node1.crt", "node1.key", "ca.crt")]
        return ["--tls-port", str(self._port + 1), "--tls-cert-file", files[0], "--tls-key-file",
                files[1], "--tls-ca-cert-file", files[2]]

    def _is_ready(self) -> bool:
        try:
            with Connection(self._socket) as connection:
                if connection.ask("PING") != b"PONG":
                    return False
                replicas = connection.ask("INFO", "replication")
                return replicas.count(b"state=online") == self._replicas
        except (OSError, ReplyError):
            return False

    def pause(self) -> None:
        """Waits for work that continues after a load, and would slow down the next system."""
        deadline, was_idle = time.monotonic() + BUSY_SECONDS_MAX, False
        while self.is_durable and time.monotonic() < deadline:
            is_idle = self._is_idle()
            if was_idle and is_idle:
                return
            was_idle = is_idle
            time.sleep(REWRITE_CHECK_SECONDS)

    def _is_idle(self) -> bool:
        """Whether the replicas have all writes, and no server rewrites its append-only file."""
        offsets = set()
        for port in [self._port, *range(self._port + 2, self._port + 2 + self._replicas)]:
            try:
                with Connection((HOST, port), timeout=BUSY_SECONDS_MAX) as connection:
                    lines = connection.ask("INFO").splitlines()
            except (OSError, ReplyError):
                # `exits` reports a server that has ended.
                continue
            if b"aof_rewrite_in_progress:1" in lines:
                return False
            offsets.update(line for line in lines if line.startswith(b"master_repl_offset:"))
        return len(offsets) <= 1

    def stop(self) -> None:
        for server in self._servers:
            server.end()

    def pids(self) -> List[int]:
        return [server.pid for server in self._servers]

    def leader_pid(self) -> int:
        return self._servers[0].pid

    def exits(self) -> List[str]:
        found = [(server, server.ended()) for server in self._servers]
        return [server.report(ended) for server, ended in found if ended is not None]

    def endpoints(self, route: Route) -> List[Endpoint]:
        if route is Route.UNIX_SOCKET:
            return [Endpoint(self.name, path=self._socket)]
        if route is Route.TLS:
            return [Endpoint(self.name, port=self._port + 1, certificates=self._certificates)]
        return [Endpoint(self.name, port=self._port)]

    def fill(self, load: Load) -> None:
        fill.over_resp(self.endpoints(Route.TCP)[0], load)

    def version(self) -> str:
        done = subprocess.run([self._program, "--version"], stdout=subprocess.PIPE, check=False)
        name, *words = done.stdout.decode("utf-8", "replace").split() or ["Redis"]
        return "%s %s" % (name, next((word[2:] for word in words if word.startswith("v=")), "?"))
