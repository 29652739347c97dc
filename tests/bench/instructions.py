"""Counts the instructions for a request with valgrind, which needs no hardware counters.

Under valgrind, a node is many times slower, and would collect larger batches from many clients. So
there is only one client, whose pipeline sets the size of the batches.
"""

import argparse
import os
import re
import shutil
from pathlib import Path
from typing import List, NamedTuple

from cluster.resp import Connection
from developer import build
from developer.command_options import UsageError

from .drivers.outcome import LoadFailed, run_all
from .latency.hardware import Profile
from .latency.systems import SERVERS, TIMEOUT, DelayedQuorate
from .loads import VALUE_BYTES
from .progress import Progress
from .report.table import Table, rate, ratio
from .systems.system import Route

BATCHES = 200
VALUE = b"x" * VALUE_BYTES
# Heartbeats are rare, and slow nodes cause no election.
TIMERS = ["--election-timeout", "10000", "--first-election-delay", "1000"]
LOADS = [(verb, pipeline) for verb in ("SET", "GET") for pipeline in (1, 16)]


class Count(NamedTuple):
    """Instructions for each request."""

    leader: float
    all_nodes: float


class CountedQuorate(DelayedQuorate):
    def command(self, server: int, words: List[str]) -> List[str]:
        # A node can execute its program again when it starts.
        return ["valgrind", "--tool=callgrind", f"--callgrind-out-file=counts{server}",
                f"--vgdb-prefix={self.home}/vgdb", "--trace-children=yes", *words]

    def take_counts(self) -> List[int]:
        """The instructions of each node since the previous call."""
        run_all([["vgdb", f"--vgdb-prefix={self.home}/vgdb", f"--pid={pid}", "dump"]
                 for pid in self.pids()])
        counts = []
        for server in range(SERVERS):
            [dump] = Path(self.home).glob(f"counts{server}.*")
            counts.append(int(re.findall(rb"(?m)^totals: (\d+)", dump.read_bytes())[0]))
            dump.unlink()
        return counts


def send(connection: Connection, verb: str, pipeline: int, batches: int) -> None:
    key = b"$8\r\nkey:%04d\r\n"
    request, expected = {
        "SET": (b"*3\r\n$3\r\nSET\r\n%s$%d\r\n%s\r\n" % (key, len(VALUE), VALUE), b"OK"),
        "GET": (b"*2\r\n$3\r\nGET\r\n" + key, VALUE)}[verb]
    for _ in range(batches):
        connection.send_raw(b"".join(request % number for number in range(pipeline)))
        for reply in [connection.receive() for _ in range(pipeline)]:
            if reply != expected:
                raise LoadFailed(f"{verb} was answered with {reply!r}")


def measure(system: CountedQuorate) -> List[Count]:
    """A count for each of `LOADS`."""
    found = []
    with system, Connection(system.endpoints(Route.TCP)[0].address, TIMEOUT) as connection:
        leader = system.leader()
        for verb, pipeline in LOADS:
            send(connection, verb, pipeline, BATCHES // 10)
            system.take_counts()
            send(connection, verb, pipeline, BATCHES)
            counts = [count / (BATCHES * pipeline) for count in system.take_counts()]
            found.append(Count(counts[leader], sum(counts)))
        if system.leader() != leader:
            raise LoadFailed("the leader has changed")
    return found


def check_tools() -> None:
    if not all(map(shutil.which, ("valgrind", "vgdb"))):
        raise UsageError("valgrind is not installed (apt-get install valgrind)")


def run(options: argparse.Namespace, home: str, progress: Progress) -> Table:
    builds: List[List[Count]] = []
    for program in filter(None, (build.BINARY, options.against)):
        progress.say(f"counting the instructions of {program}")
        builds.append(measure(CountedQuorate(os.path.join(home, str(len(builds))), program,
                                             Profile("", 0, 0), [*TIMERS, *options.options])))
    table = Table("instructions per request", "leader", "all nodes",
                  *["leader / other build", "all / other build"] * bool(options.against))
    for (verb, pipeline), (ours, *others) in zip(LOADS, zip(*builds)):
        table.add(f"{verb}, pipeline {pipeline}", *map(rate, ours),
                  *(cell for other in others for cell in map(ratio, ours, other)))
    return table
