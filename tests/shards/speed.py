"""How long a move takes, and what a request costs with eight shards."""

import itertools
import os
import random
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Callable, Dict, List, Tuple

from .router import SET_STRING, Router, repeat, slot_of
from .systems import SLOTS, Quorate, Shards, wait_for

MOVED_KEYS = int(os.environ.get("MOVED_KEYS", "1000000"))
MOVES = 4
# How long the waits are measured without a move, in seconds.
QUIET = 3.0
# With five, the results of two runs differed by a fifth.
ROUNDS = 15
# The requests of a round for each shard, by command and length of the pipeline.
LOADS = {("SET", 1): 10_000, ("GET", 1): 20_000, ("SET", 16): 60_000, ("GET", 16): 150_000}


@dataclass
class Data:
    """What moves: how often the first command creates it, and what clients repeat meanwhile."""

    count: int
    commands: List[str]


STRINGS = Data(2 * MOVED_KEYS, [SET_STRING, "GET key:{0:08}"])
# The slot of the key b moves.
COLLECTIONS = {
    "list": Data(MOVED_KEYS, ["RPUSH b {0:0100}", "LPOP b"]),
    "stream": Data(MOVED_KEYS, ["XADD b * field {0:0100}", "XLEN b"]),
    "hash with expiry times": Data(MOVED_KEYS, ["HSETEX b EX 9000 FIELDS 1 {0} {0:020}", "HLEN b"]),
}
# A key of the second shard that does not move, so that the waits in a receiver count, too.
OTHER_KEY = "a"


@dataclass
class Move:
    """All times are in seconds."""

    duration: float
    longest_wait: float
    longest_wait_before: float


def _longest_wait(port: int, data: Data, during: Callable[[], None]) -> float:
    """The longest wait of a client that writes and reads the data, and reads another key."""
    with ThreadPoolExecutor(1) as pool, Router(port) as router:
        work, longest = pool.submit(during), 0.0
        while not work.done():
            number = random.randrange(data.count)
            for line in [*data.commands, "GET " + OTHER_KEY]:
                began = time.monotonic()
                router.ask(*line.format(number).split())
                longest = max(longest, time.monotonic() - began)
            time.sleep(0.001)
        work.result()
    return longest


def _keys(shards: Shards) -> int:
    return sum(int(shards.ask(shards.master(shard), "DBSIZE")) for shard in (0, 1))


def _move(shards: Shards, data: Data, source: int, target: int) -> Move:
    slots, durations = (0, SLOTS // 2 - 1), []
    total = _keys(shards)

    def move() -> None:
        began = time.monotonic()
        shards.begin_move(slots, source, target)
        shards.end_move(slots, source, target)
        durations.append(time.monotonic() - began)
        wait_for("the old keys are deleted", lambda: _keys(shards) == total)

    before = _longest_wait(shards.master(0), data, lambda: time.sleep(QUIET))
    longest = _longest_wait(shards.master(0), data, move)
    return Move(durations[0], longest, before)


def moves(shards: Shards, data: Data) -> List[Move]:
    """Moves half of the slots back and forth between two shards."""
    shards.join(0)
    repeat(shards.master(0), data.commands[0], data.count)
    total, other = shards.ask(shards.master(0), "DBSIZE"), slot_of(OTHER_KEY)
    shards.join(1)
    shards.begin_move((other, other), 0, 1)
    shards.end_move((other, other), 0, 1)
    wait_for("the old keys are deleted", lambda: _keys(shards) == total)
    time.sleep(QUIET)
    return [_move(shards, data, number % 2, 1 - number % 2) for number in range(MOVES)]


def spread(shards: Shards) -> None:
    """Joins all shards, and gives them equal shares."""
    share = SLOTS // shards.count
    for shard in range(shards.count):
        shards.join(shard)
        if shard > 0:
            slots = (shard * share, (shard + 1) * share - 1)
            shards.begin_move(slots, 0, shard)
            shards.end_move(slots, 0, shard)


def _cost(shards: Shards, benchmark: str, command: str, pipeline: int) -> float:
    """The CPU time of all nodes for a request, while each cluster gets the same requests."""
    count, commands = LOADS[command, pipeline], []
    for shard in range(shards.count):
        tag = next(tag for tag in map(str, itertools.count())
                   if slot_of(tag) * shards.count // SLOTS == shard)
        words = [command, "{%s}__rand_int__" % tag] + ["x" * 20] * (command == "SET")
        commands.append([benchmark, "-q", "-p", str(shards.master(shard)), "-c", "10",
                         "-r", "10000", "-n", str(count), "-P", str(pipeline), *words])
    before = shards.cpu_seconds()
    with ThreadPoolExecutor(shards.count) as pool:
        list(pool.map(lambda words: subprocess.run(words, capture_output=True, check=True),
                      commands))
    return (shards.cpu_seconds() - before) / (count * shards.count)


def costs(sharded: Quorate, separate: Quorate, benchmark: str) -> Dict[str, Tuple[float, float]]:
    """For each load: the median cost without shards, and the median ratio with them."""
    found = {}
    for command, pipeline in LOADS:
        pairs = [[_cost(shards, benchmark, command, pipeline) for shards in (separate, sharded)]
                 for _ in range(ROUNDS)]
        found["%s, pipeline %d" % (command, pipeline)] = (
            statistics.median(without for without, _ in pairs),
            statistics.median(cost / without for without, cost in pairs))
    return found
