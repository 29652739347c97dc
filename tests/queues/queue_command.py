"""`run.py queue`: compares what quorate and Valkey with Sentinel lose when their leaders fail."""

import argparse
import os
import shutil
import subprocess
import tempfile
import time
from contextlib import ExitStack
from typing import List

from bench import usage
from bench.report import documents, pages
from bench.systems.process import StartFailed
from clients.install import NotAvailable, redis_py
from clients.one_address import Learner
from developer import build, servers
from developer.command_options import (
    EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError, at_least,
)
from developer.test_command import folder_for_data

from . import machines, report
from .faults import FAULTS, Fault
from .quorate import Quorate
from .report import Result
from .sentinel import PACKAGE, SafestValkey, Valkey, ValkeyAlways, ValkeyEverysec
from .servers import NAMES
from .trial import Trial, TrialFailed

DESCRIPTION = """\
Runs the same writer, producers and consumers with three quorate nodes and with three Valkey servers
and three Sentinels, while their leaders fail. Then it counts the writes and jobs that were
acknowledged and lost, the errors that reached the clients, and the longest pause. Quorate runs with
clients at a learner and in Sentinel mode. Valkey runs with its defaults, with appendfsync everysec
and always, and in its safest setting: always, min-replicas-to-write and WAITAOF.

faults:
  crash        the leader is killed
  cut-off      the leader's machine loses the other machines, but clients still reach it
  power-loss   the leader's machine loses power, with what it has not synced, and with what it
               sent to the other machines in the last 50 ms

The last two need root, for network namespaces and loop files, so the default for other users is
crash. With Valkey, each failure takes about half a minute. Missing programs are installed: Valkey
with micromamba, redis-py in target/clients. The logs of the last run are in target/queue.
"""
EPILOG = """\
The variable QUORATE_BINARIES names a folder with another program quorate to test.

exit status: 0 quorate lost nothing and duplicated no job without a reason, 1 it did or a trial
could not run, 64 invalid arguments
"""
LOGS = os.path.join(build.REPOSITORY, "target", "queue")
STEP = 0.2
FAILURES = 3
SYSTEMS = {"quorate-learner": Learner, "quorate-sentinel": Quorate, "valkey-defaults": Valkey,
           "valkey-everysec": ValkeyEverysec, "valkey-always": ValkeyAlways,
           "valkey-safest": SafestValkey}


def say(line: str) -> None:
    print(line, flush=True)


def run(trials: List[Trial], fault: Fault, failures: int) -> None:
    """Runs all systems at the same time. A trial that fails does not end the others."""
    running = [trial.steps(fault, failures) for trial in trials]
    while running:
        for steps in list(running):
            try:
                next(steps)
            except StopIteration:
                running.remove(steps)
            except (StartFailed, TrialFailed) as error:
                say(str(error))
                running.remove(steps)
        time.sleep(STEP)


def start(name: str, fault: Fault, folder: str, python: str, stack: ExitStack) -> Trial:
    """Starts the servers of a system. `stack` stops them."""
    placed = {}
    if fault.needs_machines:
        network = len(SYSTEMS) * list(FAULTS).index(fault.name) + list(SYSTEMS).index(name)
        placed = machines.emulate(NAMES, os.path.join(folder, name + "-machines"), network, stack)
        placed[Learner.survivor] = machines.beside_the_clients(network)

    logs = os.path.join(LOGS, fault.name, name)
    system = stack.enter_context(SYSTEMS[name](logs, os.path.join(folder, name), placed))
    system.start_all()
    return stack.enter_context(Trial(system, python, logs, say))


def compare(fault: Fault, options: argparse.Namespace, python: str) -> List[Result]:
    with tempfile.TemporaryDirectory(prefix="quorate-", dir=folder_for_data()) as folder, \
            ExitStack() as stack:
        trials = [start(name, fault, folder, python, stack) for name in options.systems]
        run(trials, fault, options.failures)
    return [Result(fault.title, trial.servers.name, isinstance(trial.servers, Quorate),
                   trial.accounts) for trial in trials]


def parse(arguments: List[str]) -> argparse.Namespace:
    parser = Parser(prog="run.py queue", description=DESCRIPTION, epilog=EPILOG,
                    formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", metavar="NAME", action="append", default=[],
                        choices=[*FAULTS, *SYSTEMS],
                        help="only this fault or system (%s); can be repeated" % ", ".join(SYSTEMS))
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--failures", type=at_least(1), default=FAILURES, metavar="N",
                        help="how often each fault happens (default: %d)" % FAILURES)
    length.add_argument("--seconds", type=at_least(10), metavar="N",
                        help="the same as --failures N/10; only crashes, unless a fault is named")
    parser.add_argument("--write-docs", action="store_true",
                        help="update the tables in docs/measurements and the README")
    options = parser.parse_args(arguments)
    if options.write_docs and (options.only or options.seconds):
        raise UsageError("--write-docs needs all faults and systems, without --only or --seconds")

    if options.seconds:
        options.failures = options.seconds // 10
    has_only_crashes = options.seconds or (os.geteuid() != 0 and not options.write_docs)
    usual = [FAULTS["crash"]] if has_only_crashes else [*FAULTS.values()]
    options.faults = [FAULTS[name] for name in FAULTS if name in options.only] or usual
    options.systems = [name for name in SYSTEMS if name in options.only] or [*SYSTEMS]
    return options


def prepare_machines(faults: List[Fault]) -> str:
    """Returns why the faults that need machines cannot run, or "". This process then has no network
    for installations any more.
    """
    if not any(fault.needs_machines for fault in faults):
        return ""
    obstacle = machines.obstacle()
    if not obstacle:
        try:
            machines.isolate()
        except OSError as error:
            return str(error)
    return obstacle


def run_all(options: argparse.Namespace) -> int:
    python = redis_py()
    if any(issubclass(SYSTEMS[name], Valkey) for name in options.systems):
        if reason := servers.install(*PACKAGE):
            raise NotAvailable("cannot install Valkey: %s" % reason)
    say("faults: " + ", ".join(fault.name for fault in options.faults))
    obstacle = prepare_machines(options.faults)
    left_out = [fault for fault in options.faults if fault.needs_machines and obstacle]

    shutil.rmtree(LOGS, ignore_errors=True)
    machine = usage.Machine()
    results = [result for fault in options.faults if fault not in left_out
               for result in compare(fault, options, python)]

    problems = report.problems(results)
    problems += ["%s did not run: %s" % (fault.name, obstacle) for fault in left_out]
    version = subprocess.check_output([build.BINARY, "--version"], text=True).strip()
    notes = ["%s, Valkey %s. Failures of each kind: %d. %s" % (
        version, PACKAGE[1], options.failures, pages.method(machine.describe(), None, []))]
    options.write_docs = options.write_docs and not problems
    pages.publish("queue", [report.table(results)], notes, options)
    if options.write_docs:
        documents.put_in_readme(report.readme_rows(results, options.failures))

    for problem in problems:
        say("FAILED: %s; see %s" % (problem, LOGS))
    return EXIT_FAILED if problems else EXIT_PASSED


def main(arguments: List[str]) -> int:
    options = parse(arguments)
    if build.build_if_needed() != 0:
        raise BuildFailed()
    try:
        return run_all(options)
    except (NotAvailable, StartFailed, OSError) as error:
        say("run.py queue: %s" % error)
        return EXIT_FAILED
