"""`run.py queue`: compares a job queue in quorate with one in Redis and Sentinel."""

import argparse
import os
import shutil
import tempfile
import time
from contextlib import ExitStack
from typing import Callable, Dict, List, Tuple

from bench.systems.process import StartFailed
from clients.install import NotAvailable, redis_py, system_package
from clients.one_address import Learner
from developer import build
from developer.command_options import EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, at_least
from developer.test_command import folder_for_data

from .accounting import Account
from .quorate import Quorate
from .sentinel import RedisWithSentinel
from .trial import KILL_INTERVAL, Trial, TrialFailed

DESCRIPTION = """\
Runs the same producers and consumers with three quorate nodes and with three Redis servers and
three Sentinels. The queues are lists, and streams with a consumer group. Every ten seconds it kills
the leaders, and restarts them five seconds later. Then it counts the jobs that were acknowledged,
lost and duplicated, and the errors that reached the clients. Quorate runs twice: with clients at a
learner, and with clients in Sentinel mode.

Missing programs are installed: Redis and Sentinel with apt-get (as root), redis-py in
target/clients. The logs of the last run are in target/queue.
"""
LOGS = os.path.join(build.REPOSITORY, "target", "queue")
STEP = 0.05

# The account for each kind of queue.
Result = Tuple[Trial, Dict[str, Account]]

ROWS: Dict[str, Callable[[Account], str]] = {
    "jobs acknowledged": lambda found: "{:,}".format(found.acknowledged),
    "jobs lost": lambda found: "{:,}".format(len(found.lost)),
    "jobs duplicated": lambda found: "{:,}".format(len(found.duplicated)),
    "  although all results were known":
        lambda found: "{:,}".format(len(found.unexplained)),
    "errors that reached the application": lambda found: "{:,}".format(found.errors),
    "longest time in which no job was done": lambda found: "%.2f s" % found.longest_pause,
}


def say(line: str) -> None:
    print(line, flush=True)


def run(trials: List[Trial], seconds: int) -> None:
    """Runs all systems at the same time."""
    for trial in trials:
        trial.servers.start_all()
    for trial in trials:
        trial.start(seconds)
    # The clients get as much time after the last kill as after the others.
    end = time.monotonic() + seconds + KILL_INTERVAL
    while time.monotonic() < end:
        for trial in trials:
            trial.step()
        time.sleep(STEP)


def finish(trials: List[Trial]) -> List[Result]:
    """The results. Redis has none if its clients do not end, and that is not a failure."""
    results = []
    for trial in trials:
        try:
            results.append((trial, trial.finish()))
        except TrialFailed as error:
            if isinstance(trial.servers, Quorate):
                raise
            say(str(error))
    return results


def table(results: List[Result]) -> List[str]:
    rows = [
        ("", [trial.servers.name for trial, _ in results]),
        ("leaders killed", ["{:,}".format(trial.kills) for trial, _ in results]),
    ]
    for kind in results[0][1]:
        rows.append(("%ss" % kind, []))
        for title, cell in ROWS.items():
            rows.append(("  " + title, [cell(found[kind]) for _, found in results]))
    lines = ["%-40s" % title + "".join("%23s" % cell for cell in cells) for title, cells in rows]
    return [line.rstrip() for line in lines]


def compare(python: str, seconds: int) -> int:
    """Runs the test and prints its result."""
    shutil.rmtree(LOGS, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="quorate-", dir=folder_for_data()) as folder, \
            ExitStack() as stack:
        trials = []
        for kind, name in ((Learner, "learner"), (Quorate, "quorate"),
                           (RedisWithSentinel, "redis")):
            logs = os.path.join(LOGS, name)
            servers = stack.enter_context(kind(logs, os.path.join(folder, name)))
            trials.append(stack.enter_context(Trial(servers, python, logs, say)))
        run(trials, seconds)
        results = finish(trials)
    say("\n" + "\n".join(table(results)))
    ours = [found for trial, kinds in results if isinstance(trial.servers, Quorate)
            for found in kinds.values()]
    lost = [job for found in ours for job in found.lost]
    unexplained = [job for found in ours for job in found.unexplained]
    for title, jobs in (("lost", lost), ("duplicated without a reason", unexplained)):
        if jobs:
            say("FAILED: quorate: %s: %s; see %s" % (title, ", ".join(jobs[:10]), LOGS))
    return EXIT_FAILED if lost or unexplained else EXIT_PASSED


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py queue", description=DESCRIPTION,
                    epilog="exit status: 0 quorate lost no job and duplicated none without a "
                    "reason, 1 it did, 64 invalid arguments",
                    formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=at_least(10), default=300, metavar="N",
                        help="how long leaders are killed (default: 300)")
    options = parser.parse_args(arguments)
    if build.build_if_needed() != 0:
        raise BuildFailed()
    try:
        system_package("redis-server", "redis-server")
        system_package("redis-sentinel", "redis-sentinel")
        return compare(redis_py(), options.seconds)
    except (NotAvailable, StartFailed, TrialFailed) as error:
        say("run.py queue: %s" % error)
        return EXIT_FAILED
