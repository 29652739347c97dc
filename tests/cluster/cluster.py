"""Starts a cluster for tests and benchmarks: runs `quorate demo` as a child process."""

import os
import re
import signal
import subprocess
import time
from dataclasses import dataclass
from typing import Any, List, Optional

from developer import build, interruption

from .resp import Connection, ReplyError

START_TIMEOUT = 40.0
STOP_TIMEOUT = 30.0
POLL_INTERVAL = 0.02
INFO_TIMEOUT = 0.5
# The last line of the instructions that `quorate demo` prints when all nodes are ready.
READY = "Ctrl-C stops the nodes"
NODE = re.compile(r"^  node (\d+)  pid (\d+)  port (\d+)  (\S+)$", re.MULTILINE)
FAILURE = re.compile(r"^node \d+ (?:exited|was killed).*(?:\n  \| .*)*", re.MULTILINE)


class StartFailed(Exception):
    """The cluster did not become ready, for this reason."""


@dataclass(frozen=True)
class Node:
    """One node, as `quorate demo` describes it."""

    id: int
    pid: int
    client_port: int
    client_socket: str


class Demo:
    """A `quorate demo` process and its nodes. Use it in a `with` statement."""

    def __init__(self, program: str, directory: str, arguments: List[str]):
        self._command = [program, "demo", "--dir", directory, *arguments]
        self._output = directory.rstrip("/") + ".out"
        self._process: Optional[subprocess.Popen] = None
        self._failures = 0
        self.nodes: List[Node] = []

    def __enter__(self) -> "Demo":
        return self

    def __exit__(self, *_: Any) -> None:
        self.stop()

    def start(self) -> None:
        """Starts all nodes and waits until they can serve clients."""
        os.makedirs(os.path.dirname(self._output) or ".", exist_ok=True)
        with open(self._output, "wb") as output, interruption.deferred():
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=output,
                                             stderr=output, start_new_session=True)
        deadline = time.monotonic() + START_TIMEOUT
        while READY not in self._text():
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise StartFailed(self._text().strip())
            time.sleep(POLL_INTERVAL)
        self.nodes = [Node(int(number), int(pid), int(port), path)
                      for number, pid, port, path in NODE.findall(self._text())]

    def exits(self) -> List[str]:
        """Reports of nodes that have failed since this was last called."""
        found = FAILURE.findall(self._text())
        new, self._failures = found[self._failures:], len(found)
        return new

    def leader(self) -> int:
        """The index of the leader in `nodes`; 0 if no leader is known."""
        for node in self.nodes:
            try:
                with Connection(node.client_socket, INFO_TIMEOUT) as connection:
                    leader = connection.info().get("leader")
            except (OSError, ReplyError):
                continue
            for place, other in enumerate(self.nodes):
                if str(other.id) == leader:
                    return place
        return 0

    def stop(self) -> None:
        """Stops all nodes. Can be called at any time, also repeatedly."""
        process, self._process = self._process, None
        if process is None:
            return
        with interruption.deferred():
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
            try:
                process.wait(STOP_TIMEOUT)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def _text(self) -> str:
        with open(self._output, encoding="utf-8", errors="replace") as output:
            return output.read()


class Cluster(Demo):
    """A cluster whose nodes run this program, with these options of `quorate serve`."""

    def __init__(self, program: str, directory: str, nodes: int = 3, tcp_peers: bool = False,
                 options: Optional[List[str]] = None):
        arguments = ["--program", program, "--nodes", str(nodes)]
        arguments += ["--tcp"] if tcp_peers else []
        # Benchmarks also run earlier releases, which lack the setting. With it, fewer than three
        # nodes would wait for others.
        is_automatic = program == build.BINARY and nodes >= 3
        arguments += ["--", "--auto-membership"] if is_automatic else ["--"]
        super().__init__(build.BINARY, directory, [*arguments, *(options or [])])
