"""`run.py shards`: moves slots under load, and compares that with a cluster of Valkey."""

import argparse
import itertools
import os
import shutil
import statistics
import subprocess
import tempfile
from contextlib import contextmanager
from typing import Any, Iterator, List, Optional, Sequence, Type, TypeVar

from bench.systems.process import StartFailed
from clients.install import NotAvailable, redis_tools
from developer import build, servers
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError

from . import resizing, speed, waits
from .systems import PatientValkey, Quorate, Shards, Valkey

DESCRIPTION = """\
resize  redis-py, ioredis, node-redis and BullMQ work while a cluster grows from one shard to four
        and shrinks to two. In each move, the leader of one side is killed, each time in another
        step. This needs a build with debug assertions.
move    how long it takes to move a million keys, and how long a client waits meanwhile.
        The variable MOVED_KEYS sets another number.
large   the same for one list, stream or hash with that many elements, without Valkey.
wait    the longest wait in a move under half of the highest rate of writes, for values of 20 bytes
        to 4 MB and for sorted sets, with 40 and 400 MB. The variable MEGABYTES replaces 400.
cost    redis-cli --cluster check and redis-benchmark --cluster with eight shards, the keys of each
        node, and the CPU time for a request, compared with eight clusters without shards.

Each shard has three servers. Valkey is installed with micromamba, and left out without that. The
logs of the last run are in target/shards.
"""
LOGS = os.path.join(build.REPOSITORY, "target", "shards")
VALKEY = ("valkey-server", servers.VERSIONS["valkey-server"])

Kind = TypeVar("Kind", bound=Shards)


def say(title: str, *cells: Any) -> None:
    print(("%-44s" % title + "".join("%14s" % cell for cell in cells)).rstrip(), flush=True)


@contextmanager
def started(kind: Type[Kind], program: str, count: int, name: str) -> Iterator[Kind]:
    """Running servers, with their data on the disk."""
    logs = os.path.join(LOGS, name)
    shutil.rmtree(logs, ignore_errors=True)
    os.makedirs(LOGS, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=LOGS) as data:
        shards = kind(program, count, logs, os.path.join(data, "servers"))
        with shards:
            shards.start_all()
            yield shards


def each_system(program: str, valkey: Type[Valkey], count: int, part: str) -> Iterator[Any]:
    yield started(Quorate, program, count, part + "-quorate")
    reason = servers.install(*VALKEY)
    if reason:
        say("Valkey is left out: " + reason)
    else:
        yield started(valkey, servers.program(*VALKEY), count, part + "-valkey")


def resize(program: str) -> bool:
    names, results = [], []
    for system in each_system(program, Valkey, 4, "resize"):
        with system as shards:
            names.append(shards.name)
            results.append(resizing.run(shards, shards.logs))
    counters = [result.counters for result in results]
    say("", *names)
    for library in results[0].writes:
        say("acknowledged writes of " + library, *(result.writes[library] for result in results))
    say("writes lost", *(found.lost for found in counters))
    say("writes doubled", *(found.doubled for found in counters))
    say("results that are not linearizable", *(found.not_linearizable for found in counters))
    say("errors that reached the application", *(found.errors for found in counters))
    say("longest call", *("%.1f s" % found.longest_call for found in counters))
    say("missing in a sample of unchanged keys", *(result.keys_missing for result in results))
    say("jobs of BullMQ", *(result.jobs for result in results))
    say("jobs lost", *(result.jobs_lost for result in results))
    say("jobs that ran twice", *(result.jobs_run_twice for result in results))
    return results[0].is_correct


def say_moves(title: str, moves: List[speed.Move]) -> None:
    say(title, *("%.2f s" % it.duration for it in moves))
    say("  longest wait", *("%.0f ms" % (1e3 * it.longest_wait) for it in moves))
    say("  longest wait before the move",
        *("%.0f ms" % (1e3 * it.longest_wait_before) for it in moves))


def move(program: str) -> bool:
    for system in each_system(program, PatientValkey, 2, "move"):
        with system as shards:
            say_moves(f"{shards.name}: {speed.MOVED_KEYS:,} keys move in",
                      speed.moves(shards, speed.STRINGS))
    return True


def large(program: str) -> bool:
    for name, data in speed.COLLECTIONS.items():
        with started(Quorate, program, 2, "large") as shards:
            say_moves(f"a {name} moves in", speed.moves(shards, data))
    return True


def say_waits(title: str, found: waits.Waits) -> None:
    longest = [it.longest_wait for it in found.moves]
    times = [found.without_move.longest_wait, statistics.median(longest), max(longest)]
    say(title, f"{found.rate:.0f}", len(longest),
        f"{statistics.median(it.duration for it in found.moves):.1f} s",
        *(f"{1e3 * it:.0f} ms" for it in times), found.unanswered())


def wait(program: str) -> bool:
    say("", "", "", "", "longest wait", "longest wait", "longest wait")
    say("", "writes/s", "moves", "median time", "without move", "median move", "worst move",
        "unanswered")
    is_correct = True
    for (name, values), share in itertools.product(waits.VALUES.items(), (10, 1)):
        for system in each_system(program, PatientValkey, 2, "wait"):
            with system as shards:
                megabytes = waits.MEGABYTES // share
                title = f"{name}, {megabytes} MB, {shards.name}"
                try:
                    found = waits.measure(shards, values, megabytes)
                except StartFailed as error:
                    if isinstance(shards, Quorate):
                        raise
                    say(title, error)
                    continue
                say_waits(title, found)
                if isinstance(shards, Quorate) and found.unanswered():
                    is_correct = False
    return is_correct


def cost(program: str) -> bool:
    redis_tools()
    with started(Quorate, program, 8, "cost-shards") as sharded, \
            started(Quorate, program, 8, "cost-separate") as separate:
        speed.spread(sharded)
        port, works = sharded.first_port, True
        for words in (["redis-benchmark", "--cluster", "-p", str(port), "-q", "-t", "set,get",
                       "-n", "80000", "-r", "100000000"],
                      ["redis-cli", "--cluster", "check", "127.0.0.1:%d" % port]):
            done = subprocess.run(words, capture_output=True, text=True, check=False)
            say(" ".join(words[:2]), "works" if done.returncode == 0 else done.stdout + done.stderr)
            works = works and done.returncode == 0
        keys = [sharded.ask(int(name), "DBSIZE") for name in sharded.names()]
        say("keys of a node: fewest, most, all shards", min(keys), max(keys), sum(keys[::3]))
        say("CPU time of all nodes for a request", "no shards", "with shards")
        for load, (without, ratio) in speed.costs(sharded, separate, "redis-benchmark").items():
            say("  " + load, "%.1f us" % (1e6 * without), "%.2f times" % ratio)
    return works


PARTS = {"resize": resize, "move": move, "large": large, "wait": wait, "cost": cost}


def program_for(part: str) -> str:
    """Builds quorate."""
    if part == "resize":
        command = [*build.CARGO_BUILD, "--profile", "checked", "--bin", "quorate"]
        status = subprocess.call(command, cwd=build.REPOSITORY)
        program = os.path.join(build.REPOSITORY, "target", "checked", "quorate")
    else:
        status, program = build.build_if_needed(), build.BINARY
    if status != 0:
        raise BuildFailed()
    return program


def run(parts: Sequence[str], program: Optional[str]) -> bool:
    results = [PARTS[part](os.path.abspath(program or program_for(part))) for part in parts]
    return all(results)


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py shards", description=DESCRIPTION,
                    epilog="exit status: 0 quorate has worked correctly, 1 it has not, 64 invalid "
                    "arguments", formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="what to run (default: all)")
    parser.add_argument("--program", help="a build of quorate to use instead of building one")
    options = parser.parse_args(arguments)
    if not set(options.parts) <= set(PARTS):
        raise UsageError("the parts are " + ", ".join(PARTS))
    try:
        is_correct = run(options.parts or list(PARTS), options.program)
    except (NotAvailable, StartFailed) as error:
        say("run.py shards: %s; see %s" % (error, LOGS))
        is_correct = False
    return int(EXIT_PASSED if is_correct else EXIT_FAILED)
