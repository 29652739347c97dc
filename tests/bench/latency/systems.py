"""Three servers of quorate, Valkey or Redis, with a simulated disk each and links between them.

Servers, links and the load generator share a session. Linux can schedule each session as a group,
and a server that yields its core would then not give it to the link that it waits for.
"""

import os
import re
import signal
import subprocess
from contextlib import ExitStack
from typing import Dict, List, Sequence

from clients.endpoint import Endpoint
from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import interruption
from queues.servers import choose_ports

from ..drivers import fill
from ..loads import Load
from ..systems.process import ServerProcess, wait_until
from ..systems.system import Route, System
from .hardware import Disk, Profile, link

SERVERS = 3
TIMEOUT = 60.0


class DelayedSystem(System):
    """The common part of all systems. `options` are passed to each server."""

    # The number of servers at the start.
    size = SERVERS

    def __init__(self, home: str, program: str, profile: Profile, options: Sequence[str]):
        super().__init__(home)
        self.name = os.path.basename(home)
        self.program = program
        self.profile = profile
        self.disks: List[Disk] = []
        self._options = options
        self.servers: List[ServerProcess] = []
        self.ports: List[int] = []
        self._stack = ExitStack()

    def data(self, server: int) -> str:
        return os.path.join(self.home, str(server))

    def arguments(self) -> List[List[str]]:
        """Creates the links, and returns the arguments of each server."""
        raise NotImplementedError

    def is_settled(self, infos: List[Dict[str, str]]) -> bool:
        """Whether the next load can start, according to the INFO of each server."""
        raise NotImplementedError

    def command(self, server: int, words: List[str]) -> List[str]:
        return self.disks[server].command(words)

    def start(self) -> None:
        first = choose_ports(2 * self.size)
        self.ports = list(range(first, first + self.size))
        try:
            for arguments in self.arguments():
                self._start_server(arguments)
            self.pause()
        except BaseException:
            self.stop()
            raise

    def _start_server(self, arguments: List[str]) -> None:
        server = len(self.servers)
        self.disks.append(Disk(self.data(server) + ".disk", self.profile))
        # Settings from the environment would change what is measured.
        unset = ["-u" + name for name in os.environ if name.startswith("QUORATE_")]
        command = self.command(server, [self.program, *arguments, *self._options])
        with interruption.deferred():
            process = ServerProcess(["env", *unset, *command], self.home, f"server{server}",
                                    has_own_session=False)
            self.servers.append(process)
            self._stack.callback(process.end)
            # The data is discarded, so nothing needs to be saved or handed over.
            self._stack.callback(process.signal, signal.SIGKILL)

    def stop(self) -> None:
        self._stack.close()

    def pause(self) -> None:
        def is_ready() -> bool:
            try:
                return self.is_settled([self.info(server) for server in range(len(self.servers))])
            except (OSError, ReplyError):
                return False

        wait_until(is_ready, self.servers, TIMEOUT)

    def connect(self, server: int) -> Connection:
        return Connection((HOST, self.ports[server]), TIMEOUT)

    def info(self, server: int) -> Dict[str, str]:
        with self.connect(server) as connection:
            return connection.info()

    def leader(self) -> int:
        roles: List[str] = []

        def is_known() -> bool:
            roles[:] = [self.info(server)["role"] for server in range(self.size)]
            return roles.count("master") == 1

        wait_until(is_known, self.servers, TIMEOUT)
        return roles.index("master")

    def server_of(self, role: int) -> int:
        """Role 0 is the leader. The followers come next, and then the learners."""
        return (self.leader() + role) % self.size if role < self.size else role

    def pids(self) -> List[int]:
        return [server.pid for server in self.servers]

    def leader_pid(self) -> int:
        return self.pids()[self.leader()]

    def exits(self) -> List[str]:
        return [server.report(ended) for server in self.servers if (ended := server.ended())]

    def endpoints(self, route: Route) -> List[Endpoint]:
        every = [Endpoint(self.name, port=port) for port in self.ports]
        return every if route is Route.ALL_NODES else [every[self.leader()]]

    def fill(self, load: Load) -> None:
        fill.over_resp(self.endpoints(Route.TCP)[0], load)

    def version(self) -> str:
        output = subprocess.check_output([self.program, "--version"], text=True)
        return " ".join(output.split()[:1] + re.findall(r"\d+\.\d+\.\d+", output)[:1])


class DelayedQuorate(DelayedSystem):
    def arguments(self) -> List[List[str]]:
        peers = ",".join(f"{number}=tcp:{HOST}:{link(port + self.size, self.profile, self._stack)}"
                         for number, port in enumerate(self.ports, 1))
        return [["serve", "--bootstrap", "--id", str(server + 1), "--data", self.data(server),
                 "--client", f"tcp:{HOST}:{port}", "--peer", f"tcp:{HOST}:{port + self.size}",
                 "--peers", peers] for server, port in enumerate(self.ports)]

    def is_settled(self, infos: List[Dict[str, str]]) -> bool:
        leaders = {info.get("leader", "") for info in infos}
        return len(leaders) == 1 and leaders.pop().isdigit()

    def add_learner(self, *options: str) -> None:
        server, port = len(self.servers), choose_ports(2)
        self.ports.append(port)
        self._start_server(["serve", "--join", "--id", str(server + 1), "--data", self.data(server),
                            "--client", f"tcp:{HOST}:{port}", "--peer", f"tcp:{HOST}:{port + 1}",
                            *options])
        with self.connect(self.leader()) as connection:
            # A new leader changes no members before its first commit.
            connection.ask("SET", "ready", 1)
            connection.ask("RAFT.ADD", server + 1,
                           f"tcp:{HOST}:{link(port + 1, self.profile, self._stack)}", "LEARNER")
        self.pause()


class DelayedRedis(DelayedSystem):
    """A primary and two replicas of Redis or Valkey."""

    def arguments(self) -> List[List[str]]:
        replica = ["--replicaof", HOST, str(link(self.ports[0], self.profile, self._stack))]
        for server in range(self.size):
            os.makedirs(self.data(server), exist_ok=True)
        return [["--bind", HOST, "--port", str(port), "--dir", self.data(server), "--save", "",
                 "--appendonly", "yes", "--repl-diskless-sync-delay", "0",
                 *(replica if server else [])] for server, port in enumerate(self.ports)]

    def is_settled(self, infos: List[Dict[str, str]]) -> bool:
        return (all(info["master_link_status"] == "up" for info in infos[1:])
                and all(info["aof_rewrite_in_progress"] == "0" for info in infos)
                and len({info["master_repl_offset"] for info in infos}) == 1)


class SingleRedis(DelayedRedis):
    size = 1
