"""`run.py bench sweep`: the resident memory of all types at many sizes, divided by Valkey's."""

import math
import os
import random
import shutil
import time
from typing import Any, Dict, Iterable, List, NamedTuple, Sequence, Tuple
from unittest import mock

from cluster.resp import Connection, ReplyError
from developer import build, servers
from developer.command_options import UsageError

from . import usage
from .memory import VALKEY
from .progress import Progress
from .report.table import Table, figure
from .systems.quorate import Quorate
from .systems.redis import Redis
from .systems.system import Route, System

TYPES = ("string", "list", "hash", "set", "sorted set", "stream")
COUNTS = (1, 10, 20, 100, 300, 500, 1_000, 10_000, 100_000)
# The length of an element in bytes. INTEGERS stands for numbers below INTEGER_LIMIT.
INTEGERS = 0
LENGTHS = (INTEGERS, 1, 10, 50, 100, 1_000, 10_000)
INTEGER_LIMIT = 10_000_000
VALUE_BYTES_MAX = 10_000_000
# The goals for the geometric mean and for each point.
MEAN_MAX, RATIO_MAX = 1.0, 1.3

# About the size of the measured keys of a point, in bytes.
DATA_BYTES, QUICK_DATA_BYTES = 32 << 20, 3 << 20
# About the memory for a key without its elements, in bytes.
KEY_BYTES = 60
# Larger values are built element by element, and smaller ones are restored.
RESTORED_BYTES_MAX = 64 << 10
# Short requests and pipelines keep the buffers of the servers small.
PIPELINE_BYTES = 16 << 10
# The time in which a server returns the memory of its buffers.
SETTLE_SECONDS = 0.05
TIMEOUT = 120.0

Command = Sequence[Any]


class Point(NamedTuple):
    """Values of a type with this number of elements of `length` bytes."""

    type: str
    elements: int
    length: int

    def value_bytes(self) -> int:
        """About the size of a value in the server that needs less."""
        return self.elements * (self.length + (12 if self.type in ("hash", "stream") else 4))

    def title(self) -> str:
        elements = "integers" if self.length == INTEGERS else f"{self.length:,} bytes"
        return f"{self.type}, {self.elements:,} × {elements}"


Ratios = Dict[Point, float]


def points() -> List[Point]:
    def exists(point: Point) -> bool:
        has_distinct_members = point.length != 1 or point.elements <= 256
        return (point.elements * point.length <= VALUE_BYTES_MAX
                and (point.type != "string" or point.elements == 1)
                and (has_distinct_members or point.type not in ("set", "sorted set")))

    return list(filter(exists, (Point(kind, count, length)
                                for kind in TYPES for length in LENGTHS for count in COUNTS)))


def random_elements(point: Point, prng: random.Random) -> List[bytes]:
    """Random elements. They are distinct if that is possible."""
    if point.length == INTEGERS:
        return [b"%d" % number for number in prng.sample(range(INTEGER_LIMIT), point.elements)]
    if point.length == 1:
        return [bytes([(at + 128) % 256]) for at in range(point.elements)]
    return [prng.randbytes(point.length) for _ in range(point.elements)]


def commands(point: Point, key: str) -> List[Command]:
    """The commands that create a value."""
    prng = random.Random(1)
    values = random_elements(point, prng)
    numbers = random_elements(point._replace(length=INTEGERS), prng)
    if point.type == "stream":
        return [("XADD", key, f"{at + 1}-0", "field", value) for at, value in enumerate(values)]
    fields = numbers if point.length == INTEGERS else [b"f%d" % at for at in range(point.elements)]
    name, columns = {"string": ("SET", [values]), "list": ("RPUSH", [values]),
                     "hash": ("HSET", [fields, values]), "set": ("SADD", [values]),
                     "sorted set": ("ZADD", [numbers, values])}[point.type]
    rows, step = list(zip(*columns)), max(1, PIPELINE_BYTES // (point.length + 40))
    return [(name, key, *(word for row in rows[first:first + step] for word in row))
            for first in range(0, len(rows), step)]


def execute(connection: Connection, requests: Iterable[Command]) -> None:
    """Sends requests in short pipelines. Raises the first error."""
    def flush() -> None:
        connection.send_raw(b"".join(pipeline))
        for _ in pipeline:
            reply = connection.receive()
            if isinstance(reply, ReplyError):
                raise reply

    pipeline: List[bytes] = []
    size = 0
    for request in requests:
        words = [word if isinstance(word, bytes) else str(word).encode() for word in request]
        pipeline.append(b"*%d\r\n" % len(words)
                        + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        size += len(pipeline[-1])
        if size >= PIPELINE_BYTES:
            flush()
            pipeline, size = [], 0
    flush()


def bytes_per_key(system: System, point: Point, data_bytes: int) -> float:
    """The growth of the resident memory. The first keys do not count: they also fill buffers."""
    measured = math.ceil(data_bytes / (KEY_BYTES + point.value_bytes()))
    first = math.ceil(measured / 4) if measured > 1 else 0
    template, sizes = commands(point, "template"), []
    with system, Connection(system.endpoints(Route.TCP)[0].address, TIMEOUT) as connection:
        if point.value_bytes() <= RESTORED_BYTES_MAX:
            execute(connection, template)
            template = [("RESTORE", "template", 0, connection.ask("DUMP", "template"))]
        for numbers in (range(first), range(first, first + measured)):
            execute(connection, ((name, f"key:{number:08}", *words)
                                 for number in numbers for name, _, *words in template))
            time.sleep(SETTLE_SECONDS)
            sizes.append(usage.resident_bytes(system.pids())[0])
    shutil.rmtree(system.home)
    return (sizes[1] - sizes[0]) / measured


def run(home: str, options: List[str], is_quick: bool, progress: Progress) -> Ratios:
    reason = servers.install(*VALKEY)
    if reason:
        raise UsageError(f"cannot install Valkey: {reason}")
    ratios = {}
    # With huge pages, the memory would grow in steps of 2 MiB.
    with mock.patch.dict(os.environ, MIMALLOC_ALLOW_THP="0"):
        for point in points():
            progress.say(point.title())
            ours, theirs = (
                bytes_per_key(system, point, QUICK_DATA_BYTES if is_quick else DATA_BYTES)
                for system in (
                    Quorate(os.path.join(home, "quorate"), build.BINARY, options=options, nodes=1),
                    Redis(os.path.join(home, "valkey"), "valkey", False, servers.program(*VALKEY))))
            ratios[point] = ours / theirs
    return ratios


def mean(ratios: Iterable[float]) -> float:
    logarithms = [math.log(ratio) for ratio in ratios]
    return math.exp(sum(logarithms) / len(logarithms))


def summary(ratios: Ratios) -> Tuple[Table, bool]:
    """A row for each type, and whether the goals are met."""
    table = Table("times Valkey " + VALKEY[1], "points", "geometric mean", "lowest", "highest",
                  "highest at")
    groups = [(kind, [point for point in ratios if point.type == kind]) for kind in TYPES]
    for name, group in [*groups, ("all", list(ratios))]:
        worst, found = max(group, key=ratios.__getitem__), [ratios[point] for point in group]
        table.add(name, str(len(group)), figure(mean(found)), figure(min(found)),
                  figure(ratios[worst]), worst.title())
    return table, mean(ratios.values()) <= MEAN_MAX and max(ratios.values()) <= RATIO_MAX
