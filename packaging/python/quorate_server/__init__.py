"""Starts quorate clusters for tests. `quorate demo --control` does the work."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

__all__ = ["PROGRAM", "Cluster", "ClusterError", "Node"]

PROGRAM = Path(__file__).absolute().parent / "bin" / "quorate"


class ClusterError(Exception):
    """The cluster did not start, or could not do what was asked."""


@dataclasses.dataclass(frozen=True)
class Node:
    """One process of a cluster. Its addresses stay the same when it restarts."""

    id: int
    shard: int
    host: str
    port: int
    url: str
    discovery_port: int
    """For clients in Sentinel mode or cluster mode."""
    etcd_url: str | None
    http_url: str
    log_file: str
    _cluster: Cluster = dataclasses.field(repr=False)

    def kill(self) -> None:
        """Ends the process with SIGKILL."""
        self._cluster._request(f"kill {self.id}")

    def freeze(self) -> None:
        """Stops the process with SIGSTOP: its connections stay open, but get no replies."""
        self._cluster._request(f"freeze {self.id}")

    def resume(self) -> None:
        """Continues after `freeze`. If a majority runs, waits until the node serves clients."""
        self._cluster._request(f"resume {self.id}")

    def restart(self) -> None:
        """Shuts the node down if it runs, starts it with its data, and waits like `resume`."""
        self._cluster._request(f"restart {self.id}")


class Cluster:
    """Starts nodes on free ports with temporary data, and waits until all serve clients.

    `nodes` is the number in each shard. `settings` are those of `quorate serve`, such as
    `{"maxmemory": "10m"}`. The cluster ends with `stop`, a `with` block, or this process.
    """

    def __init__(self, nodes: int = 3, *, shards: int = 1, etcd: bool = False, tls: bool = False,
                 settings: Mapping[str, str | int | bool | Path] | None = None) -> None:
        words = [str(PROGRAM), "demo", "--control", f"--nodes={nodes}", f"--shards={shards}"]
        words += ["--etcd"] * etcd + ["--tls"] * tls + ["--"]
        words += [f"--{name}={json.dumps(value) if isinstance(value, bool) else value}"
                  for name, value in (settings or {}).items()]
        self._lock = threading.RLock()
        # In its own session, the program survives a kill of this process group, and cleans up.
        self._process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                         stderr=subprocess.PIPE, start_new_session=True)
        description = self._request("")
        self.nodes: list[Node] = [Node(**node, _cluster=self) for node in description["nodes"]]
        self.url: str = self.nodes[0].url
        self.ca_file: str | None = description["ca_file"]

    def leader(self, shard: int = 1) -> Node:
        """Waits until all running nodes of the shard follow one of them, and returns that node."""
        return self.nodes[int(self._request(f"leader {shard}")["leader"]) - 1]

    def stop(self) -> None:
        """Ends the nodes, and removes their data."""
        self._process.terminate()
        self._process.wait()
        # Closes the pipes.
        with self._lock, contextlib.suppress(BrokenPipeError):
            self._process.__exit__(None, None, None)

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def _request(self, command: str) -> Any:
        """Sends a line, and returns the next line of the output."""
        process = self._process
        assert process.stdin and process.stdout and process.stderr
        with self._lock:
            if process.stdin.closed:
                raise ClusterError("the cluster was stopped")
            try:
                with contextlib.suppress(BrokenPipeError):
                    process.stdin.write(command.encode() + b"\n")
                    process.stdin.flush()
                line = process.stdout.readline()
                if not line:
                    reason = process.stderr.read().decode(errors="replace").strip()
                    raise ClusterError(reason or "the cluster was stopped")
            except BaseException:
                # After an interruption, the next command would get the reply to this one.
                self.stop()
                raise
        reply = json.loads(line)
        if "error" in reply:
            raise ClusterError(reply["error"])
        return reply
