"""Real clients, while a cluster grows from one shard to four and shrinks to two."""

import json
import os
import subprocess
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Dict, List, Tuple

from bench.systems.process import StartFailed
from clients import install

from .history import Call, Verdict, check
from .router import Router, fill
from .systems import TIMEOUT, Quorate, Shards, Slots, wait_for

LOAD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "load")
COUNTERS = 200
KEYS = 100_000
# How long a killed server stays down, and how long the next move then waits, in seconds.
DOWN, REST = 3.0, 1.0

# The slots, their owner, and their next owner. After each move, the shards have equal shares or
# are on the way to that.
MOVES: List[Tuple[Slots, int, int]] = [
    ((8192, 12287), 0, 1), ((12288, 16383), 0, 1),
    ((5461, 8191), 0, 2), ((13653, 16383), 1, 2),
    ((4096, 5460), 0, 3), ((12288, 13652), 1, 3), ((15018, 16383), 2, 3),
    ((4096, 5460), 3, 0), ((12288, 13652), 3, 1), ((15018, 16383), 3, 2),
    ((5461, 8191), 2, 0), ((13653, 16383), 2, 1),
]
# The shards that join before, and leave after, the move with this number.
JOINS, LEAVES = {0: 1, 2: 2, 4: 3}, {9: 3, 11: 2}
# For each move: the step of quorate in which a leader is killed, and whether it is the sender's.
KILLS = [(step, is_sender) for step in ("depart", "begin", "store", "seal", "adopt", "release")
         for is_sender in (False, True)]


@dataclass
class Result:
    counters: Verdict
    # The acknowledged writes of each library.
    writes: Dict[str, int]
    jobs: int
    jobs_lost: int
    jobs_run_twice: int
    keys_missing: int

    @property
    def is_correct(self) -> bool:
        has_worked = self.jobs > 0 and all(self.writes.values())
        return has_worked and self.counters.is_correct and self.jobs_lost == self.keys_missing == 0


def _programs() -> Dict[str, Tuple[List[str], str]]:
    """The command of each client without the ports, and the folder with its packages."""
    script = os.path.join(LOAD, "counters.js")
    return {
        "redis-py": ([install.redis_py(), os.path.join(LOAD, "counters.py"), str(COUNTERS)], ""),
        "ioredis": (["node", script, "ioredis", str(COUNTERS)], install.ioredis()),
        "node-redis": (["node", script, "node-redis", str(COUNTERS)], install.node_redis()),
        "BullMQ": (["node", os.path.join(LOAD, "jobs.js")], install.ioredis()),
    }


def _move_with_kill(shards: Shards, number: int) -> None:
    (slots, source, target), (step, is_sender) = MOVES[number], KILLS[number]
    victim = str(shards.master(source if is_sender else target))
    if isinstance(shards, Quorate):
        reached = os.path.join(shards.steps, "reached")
        with open(os.path.join(shards.steps, step), "wb"):
            pass
        shards.begin_move(slots, source, target)
        wait_for("a leader is in the step " + step, lambda: os.path.exists(reached), 0.001)
        shards.kill(victim)
        os.remove(reached)
    else:
        # Its steps cannot be stopped, so the kills come at different times of the move.
        shards.begin_move(slots, source, target)
        time.sleep(0.02 * (number // 2))
        shards.kill(victim)
    time.sleep(DOWN)
    shards.start(victim)
    wait_for("the server has restarted", lambda: shards.info(int(victim)).get("loading") == "0")
    time.sleep(REST)
    shards.end_move(slots, source, target)
    shards.check()


def _lines(path: str) -> List[Any]:
    with open(path, encoding="utf-8") as file:
        return [json.loads(line) for line in file]


def _end(name: str, client: "subprocess.Popen[bytes]") -> None:
    try:
        client.communicate(timeout=TIMEOUT)
    except subprocess.TimeoutExpired as error:
        raise StartFailed("%s does not end" % name) from error
    if client.returncode != 0:
        raise StartFailed("%s has failed with status %d" % (name, client.returncode))


def run(shards: Shards, logs: str) -> Result:
    """The servers of four shards must be running."""
    shards.join(0)
    fill(shards.master(0), KEYS)
    paths = {name: os.path.join(logs, name + ".jsonl") for name in _programs()}
    with ExitStack() as stack:
        clients = {}
        for name, (command, packages) in _programs().items():
            clients[name] = subprocess.Popen(
                [*command, *map(str, shards.ports(0))], stdin=subprocess.PIPE,
                stdout=stack.enter_context(open(paths[name], "wb")),
                env=dict(os.environ, NODE_PATH=os.path.join(packages, "node_modules")))
            stack.callback(clients[name].kill)
        time.sleep(DOWN)
        for number in range(len(MOVES)):
            if number in JOINS:
                shards.join(JOINS[number])
            _move_with_kill(shards, number)
            if number in LEAVES:
                shards.leave(LEAVES[number])
        time.sleep(DOWN)
        for name, client in clients.items():
            _end(name, client)
    jobs, jobs_lost, jobs_run_twice = _lines(paths.pop("BullMQ"))[0]
    calls = {name: [Call(*line[:5]) for line in _lines(path)] for name, path in paths.items()}
    with Router(shards.master(0)) as router:
        keys = ["counter:%d" % number for number in range(COUNTERS)]
        last_values = {key: int(router.ask("GET", key) or 0) for key in keys}
        missing = sum(router.ask("GET", "key:%08d" % number) != b"%020d" % number
                      for number in range(0, KEYS, 10))
    writes = {name: sum(call.is_write and call.value is not None for call in own)
              for name, own in calls.items()}
    verdict = check((call for own in calls.values() for call in own), last_values)
    return Result(verdict, writes, jobs, jobs_lost, jobs_run_twice, missing)
