"""The processes of one run: a cluster of quorate, or one server of Valkey or etcd."""

import contextlib
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, Optional

from cluster.ports import HOST, find_ports
from cluster.resp import Connection, ReplyError
from patroni.json_api import JsonApi, JsonApiError, encode

from .machine import ControlGroup, LoopDisk
from .plan import Event, Plan
from .verdict import ETCD, VALKEY

WAIT_SECONDS = 90.0
KILLED = "killed for lack of memory"


class Program(NamedTuple):
    name: str
    path: str
    # The program from which an upgrade begins.
    previous: str


class NodeFailed(Exception):
    """A node has ended, or does not serve."""


class PreviousFailed(Exception):
    """A node has broken a guarantee before its upgrade, so the run says nothing."""


class Node:
    def __init__(self, number: int, port: int, folder: Path, plan: Plan,
                 cleanup: contextlib.ExitStack) -> None:
        self.id = number
        self.port, self.peer_port, self.etcd_port = port, port + 1, port + 2
        self.folder = folder / f"node-{number}"
        self.folder.mkdir()
        self.log = self.folder.with_suffix(".log")
        self.path = ""
        self._process: Optional[subprocess.Popen[bytes]] = None
        self._group = ControlGroup(plan.memory, cleanup) if plan.memory else None
        # The cleanup runs backwards: a process can end only after its disk is thawed.
        cleanup.callback(self.stop, signal.SIGKILL)
        self.disk: Optional[LoopDisk] = None
        if plan.needs_file_systems:
            self.disk = LoopDisk(self.folder, plan.disk_size, cleanup)

    def start(self, command: list[str]) -> None:
        self.path = command[0]
        # Otherwise the pages of the program count for the first control group that reads them.
        Path(self.path).read_bytes()
        environment = {name: value for name, value in os.environ.items()
                       if not name.startswith(("QUORATE_", "ETCD_"))}
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                self._group.wrap(command) if self._group else command, stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, env=environment)

    def stop(self, number: signal.Signals) -> None:
        process = self._process
        if process is None:
            return
        process.send_signal(number)
        try:
            process.wait(WAIT_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise NodeFailed(f"does not end after {number.name}") from error
        self._process = None

    def kill(self) -> None:
        """Does not wait, because the disk may be frozen."""
        if self._process:
            self._process.kill()

    def check(self) -> None:
        has_ended = self._process is not None and self._process.poll() is not None
        if self._group and self._group.has_killed():
            raise NodeFailed(KILLED)
        if has_ended:
            last_line = self.log.read_text(errors="replace").strip().rpartition("\n")[2]
            # Without the time and the folder, the text is equal in a repetition.
            text = last_line.partition(" ")[2].replace(str(self.folder), "")
            raise NodeFailed(f"has ended: {text}")

    def last_start(self) -> int:
        """The position in its log at which it has last begun to accept clients."""
        return max(self.log.read_bytes().rfind(b"listening for clients at"), 0)

    def has_reloaded(self, since: int) -> bool:
        """Whether it has closed its connections to load a snapshot for which it had no memory."""
        return b"to load the leader's snapshot in place" in self.log.read_bytes()[since:]

    def ask(self, *words: object) -> object:
        with Connection((HOST, self.port), WAIT_SECONDS) as connection:
            return connection.ask(*words)

    def info(self) -> dict[str, str]:
        with Connection((HOST, self.port), WAIT_SECONDS) as connection:
            fields = connection.info()
        if self._process is None or fields.get("process_id") != str(self._process.pid):
            raise ConnectionError("another process has the port")
        return fields


class Nodes:
    def __init__(self, program: Program, plan: Plan, folder: Path,
                 cleanup: contextlib.ExitStack) -> None:
        self.program = program
        self._plan = plan
        self._name = folder.name
        count = 1 if program.name in (VALKEY, ETCD) else plan.nodes
        # Below the ports of outgoing connections, and apart from those of other comparisons.
        first = find_ports(3 * count, 23_000 + os.getpid() % 600 * 16)
        self.all = [Node(place + 1, first + 3 * place, folder, plan, cleanup)
                    for place in range(count)]

    def start(self) -> None:
        is_upgraded = Event.UPGRADE in self._plan.events
        path = self.program.previous if is_upgraded else self.program.path
        for node in self.all:
            node.start([path, *self._options(node)])
        for node in self.all:
            self.await_ready(node)

    def restart(self, node: Node, number: signal.Signals) -> None:
        self.check()
        node.stop(number)
        node.start([self.program.path, *self._options(node)])
        self.await_ready(node)

    def check(self) -> None:
        for node in self.all:
            try:
                node.check()
            except NodeFailed as error:
                if node.path != self.program.path:
                    raise PreviousFailed(str(error)) from error
                raise

    def await_ready(self, node: Node) -> None:
        def serves() -> bool:
            if self.program.name != ETCD:
                return bool(node.info()) and node.ask("EXISTS", "ready") == 0
            with JsonApi(socket.create_connection((HOST, node.etcd_port), WAIT_SECONDS)) as api:
                return bool(api.call("/kv/range", {"key": encode("ready")}))

        if not self.wait_until(serves):
            raise NodeFailed("does not serve")

    def leader(self) -> Node:
        found = self.all[:]

        def has_one() -> bool:
            found[:] = [node for node in self.all if node.info().get("state") == "leader"]
            return len(found) == 1

        if len(self.all) > 1 and not self.wait_until(has_one):
            raise NodeFailed("has no leader")
        return found[0]

    def begin_snapshots(self) -> None:
        """etcd has no command for it."""
        for node in self.all if self.program.name != ETCD else ():
            start = node.last_start()
            try:
                node.ask("BGSAVE", "SCHEDULE")
            except (OSError, ReplyError) as error:
                if isinstance(error, ConnectionError) and node.has_reloaded(start):
                    self.await_ready(node)
                elif "in progress" not in str(error):
                    raise NodeFailed(f"takes no snapshot: {error}") from error

    def wait_until(self, condition: Callable[[], bool], seconds: float = WAIT_SECONDS) -> bool:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.check()
            with contextlib.suppress(OSError, ReplyError, JsonApiError):
                if condition():
                    return True
            time.sleep(0.05)
        return False

    def _options(self, node: Node) -> list[str]:
        data = str(node.folder / "data")
        if self.program.name == ETCD:
            client, peer = f"http://{HOST}:{node.etcd_port}", f"http://{HOST}:{node.peer_port}"
            return ["--data-dir", data, "--listen-client-urls", client, "--advertise-client-urls",
                    client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                    "--initial-cluster", f"default={peer}"]
        memory = ["--maxmemory", str(self._plan.maxmemory), "--maxmemory-policy", self._plan.policy]
        # With a distance, only the clients of this run can reach the namespace of the nodes.
        is_open = self._plan.distance_ms > 0
        if self.program.name == VALKEY:
            return ["--bind", HOST, "--port", str(node.port), "--dir", str(node.folder),
                    "--save", "", "--appendonly", "yes", "--appendfsync", "always", *memory,
                    *["--protected-mode", "no"] * is_open]
        peers = ",".join(f"{each.id}=tcp:{HOST}:{each.peer_port}" for each in self.all)
        return ["serve", "--id", str(node.id), "--data", data, "--bootstrap", "--peers", peers,
                "--cluster", self._name, "--client", f"tcp:{HOST}:{node.port}",
                "--etcd", f"tcp:{HOST}:{node.etcd_port}", *memory,
                *["--protected-mode=false"] * is_open]
