"""Many commands, compared with the faster of Redis and Valkey, each with two replicas."""

import argparse
import contextlib
import hashlib
import os
import shutil
import statistics
from dataclasses import replace
from typing import List, Optional, Sequence, Tuple

from cluster.resp import Connection
from developer import build, servers
from developer.command_options import UsageError

from . import rounds
from .drivers.outcome import LoadFailed
from .loads import GET, VALUE_BYTES, Load
from .progress import Progress
from .report import costs
from .report.table import Table, figure, rate, ratio_of_rounds, spread
from .results import Results
from .systems.quorate import Quorate
from .systems.redis import PROGRAM, Redis
from .systems.system import Route, System
from .values import letters
from .variants import OTHER_BUILD, QUORATE, Variant

PACE = rounds.Pace(rounds=3, seconds=0.5)
BUILDS = (QUORATE.name, OTHER_BUILD.name)
PIPELINES = (1, 16)
KEY = "key:__rand_int__"
MEMBER = "member:__rand_int__"
VALUE = letters(VALUE_BYTES)
LARGE_VALUE = letters(4_000)
# Neighbours in a list or stream are compressed together, so they must differ. redis-benchmark
# replaces each placeholder by 12 digits.
ELEMENT = "__rand_int__" * 2 + letters(VALUE_BYTES - 24)
# With this many numbers to choose from, redis-benchmark hardly ever repeats one.
DISTINCT = 2_000_000_000
LIMITER = ("local count = redis.call('INCR', KEYS[1]) "
           "if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return count")
# The list for RPOP has this many elements for each second of load.
POPS_PER_SECOND_MAX = 1_500_000
ELEMENTS_PER_PUSH = 10_000


def command(name: str, title: str, *words: str) -> Load:
    return Load(name, title, name, words=words)


COMMANDS = (
    command("set", "SET", "SET", KEY, VALUE),
    command("get", "GET", "GET", KEY),
    command("incr", "INCR", "INCR", KEY),
    command("hset", "HSET", "HSET", "hash", MEMBER, VALUE),
    replace(command("sadd", "SADD, new members", "SADD", "set", MEMBER), keys=DISTINCT),
    command("sadd-existing", "SADD, existing members", "SADD", "set", MEMBER),
    command("zadd", "ZADD", "ZADD", "ranking", "__rand_int__", MEMBER),
    replace(command("lpush", "LPUSH", "LPUSH", "list", ELEMENT), keys=DISTINCT),
    replace(command("xadd", "XADD", "XADD", "stream", "*", "field", ELEMENT), keys=DISTINCT),
    command("limiter", "rate limiter script", "EVALSHA",
            hashlib.sha1(LIMITER.encode()).hexdigest(), "1", KEY, "60"),
    replace(command("set-4k", "SET of 4 kB", "SET", KEY, LARGE_VALUE), keys=10_000),
    command("rpop", "RPOP", "RPOP", "list"),
    command("mset", "MSET of 10 keys", "MSET", *[KEY, VALUE] * 10),
    command("lrange", "LRANGE of 100 elements", "LRANGE", "list", "0", "99"),
)
BY_NAME = {load.name: load for load in COMMANDS}


def with_equal_values(load: Load) -> Load:
    return replace(load, words=tuple(
        "x" * len(word) if word in (VALUE, LARGE_VALUE, ELEMENT) else word for word in load.words))


def selected(options: argparse.Namespace) -> List[Load]:
    loads = [load for load in COMMANDS if load.name in options.only] or list(COMMANDS)
    return list(map(with_equal_values, loads)) if options.equal_values else loads


def with_pipeline(load: Load, pipeline: int) -> Load:
    return replace(load, name="%s-%d" % (load.name, pipeline), pipeline=pipeline)


ROWS = [replace(with_pipeline(load, pipeline),
                title=load.title + (", pipeline %d" % pipeline if pipeline > 1 else ""))
        for pipeline in PIPELINES for load in COMMANDS]


def peers(home: str, results: Results) -> List[System]:
    """The servers that `developer.servers` has installed, or else that of the distribution."""
    programs = [servers.program(*package) for package in servers.VERSIONS.items()]
    if not any(map(shutil.which, programs)):
        programs.append(PROGRAM)
    found: List[System] = []
    for number, program in enumerate(programs):
        if shutil.which(program) is None:
            results.left_out.append("%s is not installed" % program)
        else:
            peer = Redis(os.path.join(home, "peer%d" % number), "", True, program, replicas=2)
            peer.name = peer.version()
            found.append(peer)
    return found


def connect(system: System) -> Connection:
    return Connection(system.endpoints(Route.TCP)[0].address, timeout=60.0)


def prepare(system: System, load: Load, pace: rounds.Pace) -> None:
    """Replaces all data by what this command needs."""
    pushes = 0
    if load.name == "rpop":
        # The warm-up and the run with counters last 1.25 rounds.
        seconds = (pace.rounds + 1.25) * pace.seconds * len(PIPELINES)
        pushes = int(POPS_PER_SECOND_MAX * seconds) // ELEMENTS_PER_PUSH + 1
    with connect(system) as connection:
        connection.ask("FLUSHALL")
        connection.ask("SCRIPT", "LOAD", LIMITER)
        for _ in range(pushes):
            connection.ask("RPUSH", "list", *["x"] * ELEMENTS_PER_PUSH)
        if load.name == "lrange":
            connection.ask("RPUSH", "list", *[VALUE] * 100)
        for first in range(0, load.keys if load.name == "sadd-existing" else 0, ELEMENTS_PER_PUSH):
            numbers = range(first, min(first + ELEMENTS_PER_PUSH, load.keys))
            connection.ask("SADD", "set", *(f"member:{number:012}" for number in numbers))
    if load.is_read:
        system.fill(GET)
    system.pause()


def check_list(system: System) -> None:
    """RPOP of an empty list writes nothing, so it would be too fast."""
    with connect(system) as connection:
        if connection.ask("LLEN", "list") == 0:
            raise LoadFailed("%s has emptied the list for RPOP" % system.name)


def pace_of(options: argparse.Namespace) -> rounds.Pace:
    return rounds.Pace(options.rounds or PACE.rounds, options.seconds or PACE.seconds)


def measure(options: argparse.Namespace, home: str, progress: Progress) -> Results:
    """Measures one command after the other, each in alternating rounds."""
    if shutil.which("redis-benchmark") is None:
        raise UsageError("redis-benchmark is not installed (apt-get install redis-tools)")
    pace = pace_of(options)
    results = Results(settings={"other_build": options.other_build})
    loads = selected(options)
    ours = [Quorate(os.path.join(home, name), program, name, options.options)
            for name, program in zip(BUILDS, (build.BINARY, options.against)) if program]
    with contextlib.ExitStack() as stack:
        others = [] if options.no_peers else peers(home, results)
        systems = rounds.start([*ours, *others], results, progress, stack)
        runs = len(systems) * (pace.rounds + 1) + len(ours)
        progress.expect(len(loads) * len(PIPELINES) * runs)
        for load in loads:
            for system in systems.values():
                prepare(system, load, pace)
            cells = [(with_pipeline(load, pipeline), Variant(name, name, name))
                     for pipeline in PIPELINES for name in systems]
            run = rounds.Rounds(systems, cells, pace, results, progress, home)
            run.measure()
            run.count([cell for cell in cells if cell[1].name in BUILDS],
                      ["system_calls", "instructions"])
            for system in systems.values() if load.name == "rpop" else ():
                check_list(system)
    return results


def fastest_peer(results: Results, load: Load) -> Optional[str]:
    rates = {name: cell.median("rate") or 0.0 for (measured, name), cell in results.cells.items()
             if measured == load.name and name not in BUILDS and cell}
    return max(rates, key=lambda name: rates[name], default=None)


def speedup(results: Results, load: Load) -> Optional[float]:
    """The throughput of quorate, divided by that of the fastest peer."""
    ours = results.median(load.name, QUORATE.name, "rate")
    theirs = results.median(load.name, fastest_peer(results, load) or "", "rate")
    return ours / theirs if ours and theirs else None


def shown_speedup(results: Results, load: Load) -> str:
    both = (QUORATE.name, fastest_peer(results, load) or "")
    return ratio_of_rounds(*(results.values(load.name, name, "rate") for name in both))


def row(results: Results, load: Load) -> Sequence[str]:
    peer = fastest_peer(results, load) or "-"
    both = (QUORATE.name, peer)
    return [load.title, rate(results.median(load.name, QUORATE.name, "rate")), peer,
            shown_speedup(results, load),
            *(figure(results.median(load.name, name, "thread_cpu")) for name in both)]


def summary(results: Results) -> Table:
    """One row for each command."""
    table = Table("command", "per second", "quorate / peer", "with a pipeline of 16",
                  "quorate / peer")
    for load in COMMANDS:
        both = [with_pipeline(load, pipeline) for pipeline in PIPELINES]
        if (both[0].name, QUORATE.name) in results.cells:
            table.add(load.title, *(cell for each in both for cell in (
                rate(results.median(each.name, QUORATE.name, "rate"))
                + spread(results.values(each.name, QUORATE.name, "rate")),
                shown_speedup(results, each))))
    return table


def report(results: Results) -> Tuple[Table, List[str]]:
    """The table, and notes with the geometric mean."""
    table = Table("command", "per second", "fastest peer", "quorate / peer",
                  "busiest thread: CPU s/million", "of the peer")
    for pipeline in PIPELINES:
        table.heading("no pipeline" if pipeline == 1 else "pipeline %d" % pipeline)
        for load in (with_pipeline(load, pipeline) for load in BY_NAME.values()):
            if (load.name, QUORATE.name) in results.cells:
                table.add(*row(results, load))
    found = [speedup(results, with_pipeline(load, pipeline))
             for load in COMMANDS for pipeline in PIPELINES]
    known = [ratio for ratio in found if ratio is not None]
    notes = ["Left out: %s." % reason for reason in results.left_out]
    if len(known) == len(found):
        notes.append("Geometric mean of all rows: %.1f. Worst row: %.1f." % (
            statistics.geometric_mean(known), min(known)))
    return table, notes


def cost_notes(results: Results) -> List[str]:
    """The comparison with the other build, and what could not be counted."""
    notes = []
    beside_other = [ratio for load in ROWS if (ratio := costs.speedup(results, load))]
    if len(beside_other) == len(ROWS):
        notes.append("Divided by the other build: geometric mean %.2f, worst row %.2f." % (
            statistics.geometric_mean(beside_other), min(beside_other)))
    return notes + costs.notes(results, ROWS)
