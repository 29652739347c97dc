"""`run.py bench eviction`: how often a cache misses with LRU and LFU, in quorate and in Valkey.

A client reads keys, and writes those that it has missed. All servers get the same requests at the
same time. They are slow, because Valkey records the times of accesses in seconds.
"""

import itertools
import os
import random
import time
from contextlib import ExitStack
from typing import Callable, Dict, List, Optional, Sequence, Tuple

from cluster.resp import Connection, ReplyError
from developer import build, servers
from developer.command_options import UsageError

from .progress import Progress
from .report.table import Table, figure
from .systems.quorate import Quorate
from .systems.redis import Redis
from .systems.system import Route, System

VALKEY = ("valkey-server", servers.VERSIONS["valkey-server"])
POLICIES = ("allkeys-lru", "allkeys-lfu")
# The number of keys that fit.
KEYS = 2_000
VALUE = b"v" * 1_000
# Misses are counted after the first quarter.
REQUESTS = 40_000
REQUESTS_PER_SECOND = 1_000
PIPELINE = 10
QUICK_DIVISOR = 10
# The numbers of the keys that are requested only once begin here.
ONCE = 1_000_000
ZIPF_SUMS = list(itertools.accumulate(1 / rank for rank in range(1, 10 * KEYS + 1)))

# Returns the key for the request with a number, or None for a key that is requested only once.
Load = Callable[[int, random.Random], Optional[int]]


def hot_fifth(number: int, prng: random.Random) -> Optional[int]:
    return prng.randrange(KEYS // 5) if number % 4 else None


def zipf(_: int, prng: random.Random) -> Optional[int]:
    return prng.choices(range(len(ZIPF_SUMS)), cum_weights=ZIPF_SUMS)[0]


def scans(number: int, prng: random.Random) -> Optional[int]:
    is_scanning = number % (5 * KEYS) >= 3 * KEYS and number % 4 > 0
    return None if is_scanning else prng.randrange(KEYS // 2)


def moving(number: int, prng: random.Random) -> Optional[int]:
    return number // 8 + prng.randrange(KEYS // 2)


def jumping(number: int, prng: random.Random) -> Optional[int]:
    return number // (4 * KEYS) * KEYS + prng.randrange(KEYS * 3 // 4)


LOADS: Dict[str, Load] = {
    "a hot fifth": hot_fifth, "Zipf": zipf, "a hot half with scans": scans,
    "a moving hot half": moving, "a hot set that is replaced": jumping}


def name(key: int) -> bytes:
    return b"%010d" % key


class Cache:
    """A server with room for `KEYS` keys, and its client."""

    def __init__(self, connection: Connection, policy: str):
        self._connection = connection
        self.missed = self.counted = 0
        # A server also counts the buffers of the connection, so they must have their final size.
        self._write(range(2 * ONCE, 2 * ONCE + PIPELINE))
        connection.ask("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", policy)
        for first in range(2 * ONCE, 2 * ONCE + KEYS, PIPELINE):
            self._write(range(first + PIPELINE, first + 2 * PIPELINE))
        self._limit = int(connection.info()["used_memory"])
        connection.ask("CONFIG", "SET", "maxmemory", self._limit)

    def _write(self, keys: Sequence[int]) -> None:
        for key in keys:
            self._connection.send("SET", name(key), VALUE)
        for reply in [self._connection.receive() for _ in keys]:
            if isinstance(reply, ReplyError):
                raise reply

    def keys(self) -> int:
        return int(self._connection.ask("DBSIZE"))

    def adjust(self) -> None:
        """Corrects the limit, because the memory that Valkey needs beside the keys varies."""
        is_full = int(self._connection.info()["used_memory"]) + 4 * len(VALUE) > self._limit
        if is_full or self.keys() > KEYS:
            self._limit += (KEYS - self.keys()) * len(VALUE)
            self._connection.ask("CONFIG", "SET", "maxmemory", self._limit)

    def request(self, keys: List[int], counts: bool) -> None:
        """Reads keys and writes the missing ones. Keys that are requested once never count."""
        values = self._connection.ask("MGET", *map(name, keys))
        missing = list(dict.fromkeys(key for key, value in zip(keys, values) if value is None))
        self._write(missing)
        if counts:
            self.counted += sum(key < ONCE for key in keys)
            self.missed += sum(key < ONCE for key in missing)


def drive(caches: List[Cache], load: Load, requests: int) -> None:
    prng, began = random.Random(1), time.monotonic()
    for first in range(0, requests, PIPELINE):
        time.sleep(max(0.0, began + first / REQUESTS_PER_SECOND - time.monotonic()))
        drawn = [(number, load(number, prng)) for number in range(first, first + PIPELINE)]
        keys = [ONCE + number if key is None else key for number, key in drawn]
        for cache in caches:
            cache.request(keys, first >= requests // 4)
            if first % REQUESTS_PER_SECOND == 0:
                cache.adjust()


def compare(home: str, options: List[str], load: Load, requests: int) -> List[Tuple[float, int]]:
    """For each policy and server: the percentage of misses, and the number of keys at the end."""
    caches = []
    with ExitStack() as stack:
        for policy in POLICIES:
            folder = os.path.join(home, policy)
            systems: Tuple[System, System] = (
                Quorate(folder, build.BINARY, options=options, nodes=1),
                Redis(os.path.join(folder, "valkey"), "valkey", False, servers.program(*VALKEY)))
            for system in systems:
                address = stack.enter_context(system).endpoints(Route.TCP)[0].address
                caches.append(Cache(stack.enter_context(Connection(address, 60.0)), policy))
        drive(caches, load, requests)
        return [(100 * cache.missed / cache.counted, cache.keys()) for cache in caches]


def run(home: str, options: List[str], is_quick: bool, progress: Progress) -> Tuple[Table, str]:
    """Returns the table, and a sentence about the numbers of keys."""
    reason = servers.install(*VALKEY)
    if reason:
        raise UsageError(f"cannot install Valkey: {reason}")
    valkey = "Valkey " + VALKEY[1]
    table = Table("misses, %", "LRU: quorate", valkey, "LFU: quorate", valkey)
    sizes: List[int] = []
    for title, load in LOADS.items():
        progress.say(title)
        results = compare(os.path.join(home, load.__name__), options, load,
                          REQUESTS // (QUICK_DIVISOR if is_quick else 1))
        table.add(title, *(figure(percent, 1) for percent, _ in results))
        sizes += [keys for _, keys in results]
    return table, f"At the end, the servers had {min(sizes):,} to {max(sizes):,} keys."
