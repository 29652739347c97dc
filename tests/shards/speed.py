"""How long a move takes, and what a request costs with eight shards."""

import itertools
import random
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Callable, Dict, List, Tuple

from .router import Router, fill, slot_of
from .systems import SLOTS, Quorate, Shards, wait_for

MOVED_KEYS = 1_000_000
MOVES = 4
# How long the waits are measured without a move, in seconds.
QUIET = 3.0
# With five, the results of two runs differed by a fifth.
ROUNDS = 15
# The requests of a round for each shard, by command and length of the pipeline.
LOADS = {("SET", 1): 10_000, ("GET", 1): 20_000, ("SET", 16): 60_000, ("GET", 16): 150_000}


@dataclass
class Move:
    """All times are in seconds."""

    duration: float
    longest_wait: float
    longest_wait_before: float


def _longest_wait(port: int, during: Callable[[], None]) -> float:
    """The longest wait of a client that writes and reads random keys."""
    with ThreadPoolExecutor(1) as pool, Router(port) as router:
        work, longest = pool.submit(during), 0.0
        while not work.done():
            key = "key:%08d" % random.randrange(2 * MOVED_KEYS)
            for words in (("SET", key, "x" * 20), ("GET", key)):
                began = time.monotonic()
                router.ask(*words)
                longest = max(longest, time.monotonic() - began)
            time.sleep(0.001)
        work.result()
    return longest


def _move(shards: Shards, source: int, target: int) -> Move:
    slots, durations = (0, SLOTS // 2 - 1), []
    total = sum(shards.ask(shards.master(shard), "DBSIZE") for shard in (0, 1))

    def move() -> None:
        began = time.monotonic()
        shards.begin_move(slots, source, target)
        shards.end_move(slots, source, target)
        durations.append(time.monotonic() - began)
        wait_for("the old keys are deleted", lambda: total == sum(
            shards.ask(shards.master(shard), "DBSIZE") for shard in (0, 1)))

    before = _longest_wait(shards.master(0), lambda: time.sleep(QUIET))
    longest = _longest_wait(shards.master(0), move)
    return Move(durations[0], longest, before)


def moves(shards: Shards) -> List[Move]:
    """Moves half of the keys back and forth between two shards."""
    shards.join(0)
    fill(shards.master(0), 2 * MOVED_KEYS)
    shards.join(1)
    time.sleep(QUIET)
    return [_move(shards, number % 2, 1 - number % 2) for number in range(MOVES)]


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
