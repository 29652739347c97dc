"""Counts the instructions that one more request costs, on the leader and on a follower.

The clients send in rounds. The leader is suspended while they send, so it finds all requests of a
round at once, however slow valgrind or the machine is. Three shapes of a round give three figures:

* alone: one more connection with one request. This decides the speed without pipelines.
* pipelined: one more request in the pipeline of a connection.
* round: what remains, which is the turns of the event loop, the messages and the log write.
"""

import argparse
import os
import re
import shutil
import signal
import socket
import statistics
from contextlib import ExitStack
from pathlib import Path
from typing import Callable, Dict, List, NamedTuple, Optional, Sequence, Tuple

from cluster.ports import HOST
from developer import build
from developer.command_options import UsageError

from . import install
from .callgrind import Cost, CountedQuorate, CountedRedis, CountedSystem
from .drivers.outcome import LoadFailed
from .latency.systems import SERVERS, TIMEOUT
from .loads import VALUE_BYTES
from .progress import Progress
from .report.table import Table, figure
from .systems.process import wait_until

KEYS = 800
VALUE = b"x" * VALUE_BYTES
LIST = [VALUE] * 100
OK = b"+OK\r\n"
WARM_UP_ROUNDS = 3
# A whole pipeline must fit, because the leader does not read while it is sent.
SEND_BUFFER_BYTES = 1 << 20
LEGEND = "Thousands of instructions: the leader + one follower. Ratios are for all three nodes."


class Shape(NamedTuple):
    connections: int
    pipeline: int


# With fewer connections, quorate would busy-wait.
FEW, MANY, DEEP = Shape(10, 1), Shape(50, 1), Shape(10, 16)


class CountedLoad(NamedTuple):
    """`words` makes the request with a number. Every request gets `reply`."""

    name: str
    words: Callable[[int], List[bytes]]
    reply: bytes
    rounds: int


class Costs(NamedTuple):
    """The three figures of one load."""

    alone: Cost
    pipelined: Cost
    round: Cost


# The figures of each load, for each system. This build comes first.
Counts = Dict[str, Dict[str, Costs]]


def bulk(word: bytes) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(word), word)


def array(words: Sequence[bytes]) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(map(bulk, words))


def key(number: int) -> bytes:
    return b"key:%012d" % (number % KEYS)


def pairs(first: int, count: int) -> List[bytes]:
    return [word for number in range(first, first + count) for word in (key(number), VALUE)]


DATA = [
    [b"MSET", *pairs(0, KEYS)],
    [b"SADD", b"set", *map(key, range(KEYS))],
    [b"RPUSH", b"list", *LIST],
]
LOADS = [
    CountedLoad("GET", lambda n: [b"GET", key(n)], bulk(VALUE), 40),
    CountedLoad("SET", lambda n: [b"SET", key(n), VALUE], OK, 20),
    CountedLoad("SADD, existing", lambda n: [b"SADD", b"set", key(n)], b":0\r\n", 40),
    CountedLoad("LRANGE 100", lambda n: [b"LRANGE", b"list", b"0", b"99"], array(LIST), 10),
    CountedLoad("MSET 10", lambda n: [b"MSET", *pairs(10 * n, 10)], OK, 10),
    CountedLoad("SET 4 kB", lambda n: [b"SET", key(n % 100), b"x" * 4000], OK, 10),
]


class LoadConnection:
    """Compares replies as bytes, so it needs little of the CPU that the servers share."""

    def __init__(self, connected: socket.socket, stack: ExitStack):
        self.socket = stack.enter_context(connected)
        self._input = stack.enter_context(connected.makefile("rb"))

    def expect(self, reply: bytes, count: int) -> None:
        for _ in range(count):
            # A wrong reply can be shorter, so its first line is checked before more is read.
            received = self._input.readline()
            if received and reply.startswith(received):
                received += self._input.read(len(reply) - len(received))
            if received != reply:
                raise LoadFailed(f"unexpected reply: {received[:200]!r}")


def connect(port: int, stack: ExitStack) -> LoadConnection:
    connection = LoadConnection(socket.create_connection((HOST, port), TIMEOUT), stack)
    connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
    return connection


def separate(few: Cost, many: Cost, deep: Cost) -> Costs:
    """Calculates the three figures from the cost of one round of each shape."""
    alone = many.minus(few).times(1 / (MANY.connections - FEW.connections))
    pipelined = deep.minus(few).times(1 / (FEW.connections * (DEEP.pipeline - FEW.pipeline)))
    return Costs(alone, pipelined, few.minus(alone.times(FEW.connections)))


class Meter:
    """Sends the loads to a running system. `stack` closes the connections."""

    def __init__(self, system: CountedSystem, stack: ExitStack, keep: Optional[Path]):
        self.leader = system.leader()
        self._system = system
        self._keep = keep
        self._controls = [stack.enter_context(system.connect(server)) for server in range(SERVERS)]

        for control in self._controls:
            # Under valgrind, every request is slow.
            control.ask("CONFIG", "SET", "slowlog-log-slower-than", 1_000_000_000)
        for words in DATA:
            self._controls[self.leader].ask(*words)
        self._connections = [connect(system.ports[self.leader], stack)
                             for _ in range(MANY.connections)]

    def measure(self, load: CountedLoad) -> Costs:
        for shape in (MANY, DEEP):
            self._send(load, shape, WARM_UP_ROUNDS)

        # Quorate takes a snapshot when its entries have taken long. Then the load is repeated once.
        snapshots = self._snapshot_times()
        costs = self._count(load)
        return costs if self._snapshot_times() == snapshots else self._count(load)

    def _snapshot_times(self) -> List[Optional[str]]:
        return [control.info().get("rdb_last_save_time") for control in self._controls]

    def _count(self, load: CountedLoad) -> Costs:
        self._system.take_counts(self.leader)
        self._wait_for_followers()
        cost_of_waiting = self._system.take_counts(self.leader)

        costs = []
        for shape in (FEW, MANY, DEEP):
            self._send(load, shape, load.rounds)
            name = re.sub(r"\W+", "-", f"{load.name} {shape.connections}x{shape.pipeline}")
            cost = self._system.take_counts(self.leader, self._keep / name if self._keep else None)
            costs.append(cost.minus(cost_of_waiting).times(1 / load.rounds))
        return separate(*costs)

    def _send(self, load: CountedLoad, shape: Shape, rounds: int) -> None:
        """Returns when all servers have executed the requests."""
        connections = self._connections[:shape.connections]
        leader = self._system.servers[self.leader]
        numbers = iter(range(rounds * shape.connections * shape.pipeline))

        for _ in range(rounds):
            pipelines = [b"".join(array(load.words(next(numbers))) for _ in range(shape.pipeline))
                         for _ in connections]
            leader.signal(signal.SIGSTOP)
            os.waitpid(leader.pid, os.WUNTRACED)
            for connection, pipeline in zip(connections, pipelines):
                connection.socket.sendall(pipeline)
            leader.signal(signal.SIGCONT)

            for connection in connections:
                connection.expect(load.reply, shape.pipeline)
        self._wait_for_followers()

    def _wait_for_followers(self) -> None:
        phase = b"%d" % self._controls[self.leader].ask("INCR", "phase")
        wait_until(lambda: all(control.ask("GET", "phase") == phase for control in self._controls),
                   self._system.servers, TIMEOUT, "had followers that were behind")


def measure(system: CountedSystem, keep: Optional[Path], progress: Progress) -> Dict[str, Costs]:
    found = {}
    with system, ExitStack() as stack:
        meter = Meter(system, stack, keep)
        for load in LOADS:
            progress.step(f"counting the instructions of {system.program}", load.name)
            found[load.name] = meter.measure(load)

        if system.leader() != meter.leader:
            raise LoadFailed("the leader has changed")
    return found


def check_tools() -> None:
    if not all(map(shutil.which, ("valgrind", "vgdb"))):
        raise UsageError("valgrind is not installed (apt-get install valgrind)")


def systems_for(options: argparse.Namespace, home: str) -> Dict[str, CountedSystem]:
    """This build, the other one, and Valkey or else Redis, as far as they are there."""
    systems: Dict[str, CountedSystem] = {}
    for name, program in (("quorate", build.BINARY), ("other build", options.against)):
        if program:
            folder = os.path.join(home, name.replace(" ", "-"))
            systems[name] = CountedQuorate(folder, program, options.options)

    peer = install.find_server("valkey-server") or install.find_server("redis-server")
    if peer:
        system = CountedRedis(os.path.join(home, "peer"), peer)
        systems[system.version()] = system
    return systems


def run(options: argparse.Namespace, home: str, progress: Progress) -> Counts:
    systems = systems_for(options, home)
    progress.expect(len(systems) * len(LOADS))

    counts = {}
    for name, system in systems.items():
        keep = Path(options.keep, system.name) if options.keep else None
        counts[name] = measure(system, keep, progress)
    return counts


def _ratio(ours: Cost, theirs: Cost) -> Optional[float]:
    """None if the noise exceeds one of the figures, so that it is not positive."""
    return ours.total() / theirs.total() if min(ours.total(), theirs.total()) > 0 else None


def _thousands(cost: Cost) -> str:
    # Without the rounding, noise around zero would be shown as -0.0.
    return " + ".join(figure(round(count / 100) / 10, 1) for count in cost)


def report(counts: Counts) -> Tuple[Table, List[str]]:
    """The table, and notes with the mean ratio to each other system."""
    first, *others = counts
    table = Table("request", first,
                  *(title for name in others for title in (name, "ratio")))
    ratios: Dict[str, List[float]] = {name: [] for name in others}

    for kind in Costs._fields:
        table.heading(kind)
        for load, costs in counts[first].items():
            cells = [_thousands(getattr(costs, kind))]
            for name in others:
                theirs = getattr(counts[name][load], kind)
                # For Redis and Valkey, the cost of a round is smaller than its error.
                ratio = None if kind == "round" else _ratio(getattr(costs, kind), theirs)
                cells += [_thousands(theirs), figure(ratio)]
                if ratio is not None:
                    ratios[name].append(ratio)
            table.add(load, *cells)

    means = [f"Geometric mean of the ratios to {name}: {statistics.geometric_mean(found):.2f}."
             for name, found in ratios.items() if found]
    return table, [LEGEND, *means]
