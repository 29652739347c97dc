"""The longest wait of writers in a move, for several sizes of values and two amounts of data."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Callable, Dict, List, Tuple

from cluster.ports import HOST
from cluster.resp import Connection

from .router import slot_of
from .systems import SLOTS, Shards, wait_for

# The larger amount of data. The smaller one is a tenth of it.
MEGABYTES = int(os.environ.get("MEGABYTES", "400"))
WRITERS = 4
MOVES = 3
# For how long the highest rate, and the waits without a move, are measured.
SECONDS = 3.0
MEMBERS = 1000
# A longer wait counts as this time.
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
        # Valkey would compress equal bytes.
        return head.encode() + random.randbytes(self.size) + b"\r\n"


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


def _load(port: int, values: Values, keys: int, rate: float,
          during: Callable[[], None]) -> Tuple[float, float]:
    """Writes random keys, at most `rate` in a second. Returns the rate and the longest wait."""
    began, interval = time.monotonic(), WRITERS * values.pipeline / rate

    def write() -> Tuple[int, float]:
        writer, count, longest, due = Writer(port), 0, 0.0, time.monotonic()
        while not work.done():
            names = [f"key:{random.randrange(keys)}" for _ in range(values.pipeline)]
            requests = [(slot_of(name), values.write(name)) for name in names]
            time.sleep(max(0.0, due - time.monotonic()))
            sent_at = time.monotonic()
            try:
                writer.send(requests)
            except TimeoutError:
                # Requests to Valkey sometimes get no reply after a move.
                writer.close()
                writer = Writer(port)
            count, longest = count + len(names), max(longest, time.monotonic() - sent_at)
            due = max(due, sent_at - interval) + interval
        writer.close()
        return count, longest

    with ThreadPoolExecutor(WRITERS + 1) as pool:
        work = pool.submit(during)
        results = [it.result() for it in [pool.submit(write) for _ in range(WRITERS)]]
        work.result()
    seconds = time.monotonic() - began
    return sum(count for count, _ in results) / seconds, max(wait for _, wait in results)


@dataclass
class Waits:
    """All times are in seconds."""

    rate: float
    without_move: float
    in_moves: List[float]
    durations: List[float]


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
    rate = _load(port, values, keys, float("inf"), lambda: time.sleep(SECONDS))[0] / 2
    waits = Waits(rate, _load(port, values, keys, rate, lambda: time.sleep(SECONDS))[1], [], [])

    def move() -> None:
        began, source = time.monotonic(), len(waits.durations) % 2
        shards.begin_move(slots, source, 1 - source)
        shards.end_move(slots, source, 1 - source)
        waits.durations.append(time.monotonic() - began)
        wait_for("the old keys are deleted",
                 lambda: sum(shards.ask(shards.master(at), "DBSIZE") for at in (0, 1)) == keys)

    for _ in range(MOVES):
        waits.in_moves.append(_load(port, values, keys, rate, move)[1])
    return waits
