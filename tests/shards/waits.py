"""The longest wait of writers in a move, for several sizes of values and two amounts of data."""

import functools
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Callable, Dict, List, Tuple

from cluster.ports import HOST
from cluster.resp import Connection

from .router import slot_of
from .systems import SLOTS, Shards, wait_for

# The larger amount of data. The smaller one is a tenth of it.
MEGABYTES = int(os.environ.get("MEGABYTES", "400"))
WRITERS = 4
# For how long the highest rate is measured.
RATE_SECONDS = 3.0
# The waits are observed for this time without a move, and for at least as long in moves. The longer
# an observation is, the more stalls of the machine it includes.
SECONDS = 20.0
MOVES_MIN = 2
MEMBERS = 1000
# After this time, a pipeline counts as unanswered, and not as a wait.
TIMEOUT = 10.0


@dataclass
class Values:
    """Strings of this size, or sorted sets without a size."""

    size: int
    pipeline: int

    def keys(self, megabytes: int) -> int:
        # Small keys count with what a server needs for them.
        return (megabytes << 20) // (max(self.size, 200) if self.size else 60 * MEMBERS)

    def creation(self, key: str) -> bytes:
        if self.size:
            return self.write(key)
        pairs = " ".join(f"{member} member:{member:013}" for member in range(MEMBERS))
        return f"ZADD {key} {pairs}\r\n".encode()

    def write(self, key: str) -> bytes:
        if not self.size:
            return f"ZINCRBY {key} 1 member:{random.randrange(MEMBERS):013}\r\n".encode()
        head = f"*3\r\n$3\r\nSET\r\n${len(key)}\r\n{key}\r\n${self.size}\r\n"
        return head.encode() + _value_line(self.size)


@functools.lru_cache
def _value_line(size: int) -> bytes:
    """A random value, which Valkey cannot compress, and the end of its line."""
    return random.randbytes(size) + b"\r\n"


VALUES = {"20 bytes": Values(20, 200), "4 kB": Values(4 << 10, 20), "4 MB": Values(4 << 20, 1),
          "sorted sets": Values(0, 100)}


class Writer:
    """Sends pipelines, and follows MOVED."""

    def __init__(self, port: int):
        self._owners = [port] * SLOTS
        self._connections: Dict[int, Connection] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def send(self, requests: List[Tuple[int, bytes]]) -> None:
        """Repeats each request, which has a slot, until it is executed."""
        while requests:
            groups: Dict[int, List[Tuple[int, bytes]]] = {}
            for request in requests:
                groups.setdefault(self._owners[request[0]], []).append(request)
            for port, group in groups.items():
                if port not in self._connections:
                    self._connections[port] = Connection((HOST, port), TIMEOUT)
                self._connections[port].send_raw(b"".join(data for _, data in group))
            requests = [request for port, group in groups.items() for request in group
                        if not self._is_executed(port, request[0])]

    def _is_executed(self, port: int, slot: int) -> bool:
        error = self._connections[port].skip_reply()
        if error and str(error).startswith("MOVED"):
            self._owners[slot] = int(str(error).rsplit(":", 1)[1])
        elif error and not str(error).startswith(("TRYAGAIN", "CLUSTERDOWN")):
            raise error
        return not error


@dataclass
class Observation:
    """What the writers have seen. All times are in seconds."""

    duration: float = 0.0
    writes: int = 0
    longest_wait: float = 0.0
    unanswered: int = 0


def _load(port: int, values: Values, keys: int, rate: float,
          during: Callable[[], None]) -> Observation:
    """Writes random keys, at most `rate` in a second."""
    began, interval = time.monotonic(), WRITERS * values.pipeline / rate

    def write() -> Observation:
        writer, seen, due = Writer(port), Observation(), time.monotonic()
        while not work.done():
            names = [f"key:{random.randrange(keys)}" for _ in range(values.pipeline)]
            requests = [(slot_of(name), values.write(name)) for name in names]
            time.sleep(max(0.0, due - time.monotonic()))
            sent_at = time.monotonic()
            try:
                writer.send(requests)
                seen.writes += len(names)
                seen.longest_wait = max(seen.longest_wait, time.monotonic() - sent_at)
            except TimeoutError:
                # Requests to Valkey sometimes get no reply after a move.
                writer.close()
                writer, seen.unanswered = Writer(port), seen.unanswered + 1
            due = max(due, sent_at - interval) + interval
        writer.close()
        return seen

    with ThreadPoolExecutor(WRITERS + 1) as pool:
        work = pool.submit(during)
        results = [it.result() for it in [pool.submit(write) for _ in range(WRITERS)]]
        work.result()
    return Observation(time.monotonic() - began, sum(it.writes for it in results),
                       max(it.longest_wait for it in results), sum(it.unanswered for it in results))


@dataclass
class Waits:
    """A move is observed until the sender has deleted its keys."""

    rate: float
    without_move: Observation
    moves: List[Observation] = field(default_factory=list)

    def unanswered(self) -> int:
        return sum(it.unanswered for it in [self.without_move, *self.moves])


def measure(shards: Shards, values: Values, megabytes: int) -> Waits:
    """Moves half of the slots back and forth, under half of the highest rate of writes."""
    shards.join(0)
    port, keys, slots = shards.master(0), values.keys(megabytes), (0, SLOTS // 2 - 1)
    writer = Writer(port)
    for first in range(0, keys, values.pipeline):
        names = map("key:{}".format, range(first, min(keys, first + values.pipeline)))
        writer.send([(0, values.creation(name)) for name in names])
    writer.close()
    shards.join(1)
    fastest = _load(port, values, keys, float("inf"), lambda: time.sleep(RATE_SECONDS))
    rate = fastest.writes / fastest.duration / 2
    waits = Waits(rate, _load(port, values, keys, rate, lambda: time.sleep(SECONDS)))

    def move() -> None:
        source = len(waits.moves) % 2
        shards.begin_move(slots, source, 1 - source)
        shards.end_move(slots, source, 1 - source)
        wait_for("the old keys are deleted",
                 lambda: sum(shards.ask(shards.master(at), "DBSIZE") for at in (0, 1)) == keys)

    while len(waits.moves) < MOVES_MIN or sum(it.duration for it in waits.moves) < SECONDS:
        waits.moves.append(_load(port, values, keys, rate, move))
    return waits
