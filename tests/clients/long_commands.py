"""Clusters in which no node fails, but commands and scripts run for ten seconds."""

import math
import time
from collections.abc import Callable, Iterator

from cluster.ports import HOST
from cluster.resp import Connection

from .one_address import PAUSE, Follower

SECONDS = 10.0
TIMEOUT = 600.0
FILL = "for member = 1, 200000 do redis.call('zadd', 'long:z', member, member) end"
SCRIPT = "redis.call('incr', 'long:runs') for i = 1, ARGV[1] * 2e6 do local x = i ^ 0.3 end"


def _union(work: int) -> list[object]:
    return ["ZUNIONSTORE", "long:sum", 8 * work, *["long:z"] * (8 * work)]


def _script(work: int) -> list[object]:
    return ["EVAL", SCRIPT, 0, work]


class BusyFollower(Follower):
    """The application is connected to a follower."""

    def _choose_leader(self) -> str:
        return self.leader_elsewhere()

    def failures(self, rounds: int) -> Iterator[None]:
        with Connection((HOST, self._ports[self._choose_leader()]), TIMEOUT) as connection:
            connection.ask("CONFIG", "SET", "script-steps-max", 2_000_000_000)
            connection.ask("EVAL", FILL, 0)
            for command in (_union, _script) * rounds:
                self._run_long(connection, command)
                yield

    def _run_long(self, connection: Connection, command: Callable[[int], list[object]]) -> None:
        """Adds work until the command takes long enough, however fast the machine is."""
        work, took = 1, 0.0
        while took < SECONDS:
            began = time.monotonic()
            connection.ask(*command(work))
            took = time.monotonic() - began
            work = math.ceil(work * min(8.0, 1.2 * SECONDS / took))
            for name in self.names():
                # This reply waits until the node has executed the command, too.
                with Connection((HOST, self._ports[name]), TIMEOUT) as node:
                    node.ask("INFO", "keyspace")
            time.sleep(PAUSE)


class BusyLeader(BusyFollower):
    """The application is connected to the leader."""

    def _choose_leader(self) -> str:
        if self.leader() != self.survivor:
            with Connection((HOST, self.address()), TIMEOUT) as connection:
                connection.ask("RAFT.TRANSFER", self.survivor.removeprefix("server"))
        self._await(lambda: self.leader() == self.survivor)
        return self.survivor
