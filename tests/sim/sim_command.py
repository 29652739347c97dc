"""`run.py sim`: runs the simulator on all cores, for some minutes or a number of seeds."""

import argparse
import os
import subprocess
import sys
import time
from typing import Any, Callable, Dict, Iterator, List, Optional

from developer import build, command_options
from developer.command_options import (
    EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError, at_least,
)

from . import failures
from .share import Share, Worker
from .totals import Totals

DESCRIPTION = """\
Runs 'quorate-sim' with many seeds on all cores: each seed simulates a cluster with random faults
and checks that it stays consistent. Failures are stored in a file with the command that reproduces
them, and are run again first the next time. Every hundredth seed is run twice, to check that runs
are deterministic.
"""

EPILOG = """\
Options after -- are passed to each 'quorate-sim': ./run.py sim -- --nodes 5 --faults crash
To simulate shards between which slots move: ./run.py sim -- --shards 2-5

exit status: 0 all seeds passed, 1 a seed failed, 64 invalid arguments
"""

# Number of seeds per process: enough to make its start negligible, but few enough to end in time.
SHARE = 100
PAUSE = 0.02


def parser() -> Parser:
    made = Parser(prog="run.py sim", description=DESCRIPTION, epilog=EPILOG,
                  formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("--minutes", metavar="M", type=float, default=None,
                      help="duration in minutes (default: 1, unless --seeds is given)")
    made.add_argument("--seeds", metavar="N", type=at_least(1), default=None,
                      help="number of seeds (default: no limit)")
    made.add_argument("--first", metavar="S", type=at_least(0), default=None,
                      help="first seed (default: random; it is printed)")
    made.add_argument("--jobs", metavar="N", type=at_least(1), default=os.cpu_count() or 1,
                      help="number of parallel processes (default: one per core)")
    made.add_argument("--failures", metavar="FILE", default=None,
                      help="file for the failures (default: %s)" % failures.DEFAULT)
    made.add_argument("--json", metavar="FILE", type=command_options.writable, default=None,
                      help="write the totals to FILE as JSON")
    made.add_argument("options", nargs="*", metavar="OPTION", help=argparse.SUPPRESS)
    return made


def shares(first: int, seeds: Optional[int], options: List[str]) -> Iterator[Share]:
    """An unlimited number of ranges, or those for the selected seeds."""
    done = 0
    while seeds is None or done < seeds:
        count = SHARE if seeds is None else min(SHARE, seeds - done)
        yield Share(first + done, count, options)
        done += count


def version() -> str:
    """The current commit, with a mark if there are uncommitted changes."""
    try:
        out = subprocess.run(["git", "describe", "--always", "--dirty"], cwd=build.REPOSITORY,
                             capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return "unknown"
    return out.stdout.strip()


class Pool:
    """Processes that run at the same time. When one ends, the next one starts."""

    def __init__(self, program: str, jobs: int, until: Optional[float],
                 finished: Callable[[Share, Dict[str, Any]], None], ticked: Callable[[], None]):
        self.program, self.jobs, self.until = program, jobs, until
        self.finished, self.ticked = finished, ticked
        self.workers: List[Worker] = []

    def run(self, work: Iterator[Share]) -> None:
        """Runs all ranges, or until the time limit."""
        waiting: List[Share] = []
        more = True
        try:
            while more or self.workers:
                more = more and not self.is_over()
                while more and len(self.workers) < self.jobs:
                    share = waiting.pop() if waiting else next(work, None)
                    if share is None:
                        more = False
                    else:
                        self.workers.append(Worker(self.program, share))
                waiting += self.collect()
                more = more or bool(waiting and not self.is_over())
                self.ticked()
                time.sleep(PAUSE)
        finally:
            for worker in self.workers:
                worker.stop()

    def is_over(self) -> bool:
        return self.until is not None and time.monotonic() >= self.until

    def collect(self) -> List[Share]:
        """Handles the results of completed processes. Returns the remaining seeds of those that
        failed.
        """
        left = []
        for worker in [worker for worker in self.workers if worker.is_done()]:
            self.workers.remove(worker)
            report = worker.report()
            self.finished(worker.share, report)
            failure = report.get("failure")
            rest = worker.share.rest_after(failure["seed"]) if failure else None
            left += [rest] if rest else []
        return left


class Session:
    """One run of the command."""

    def __init__(self, options: argparse.Namespace):
        self.path = options.failures or os.path.join(build.REPOSITORY, failures.DEFAULT)
        self.totals = Totals()
        self.version = version()
        self.began = time.monotonic()
        self.is_live = sys.stderr.isatty()
        self.shown = 0.0

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def tick(self) -> None:
        """Prints the progress twice per second."""
        if self.is_live and self.seconds() >= self.shown + 0.5:
            self.shown = self.seconds()
            print("\r\x1b[K" + self.totals.line(self.shown), end="", file=sys.stderr, flush=True)

    def print_line(self, text: str) -> None:
        if self.is_live:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
        print(text, flush=True)

    def finished(self, share: Share, report: Dict[str, Any]) -> None:
        self.totals.add(report)
        failure = report.get("failure")
        if failure:
            kept = {name: failure[name] for name in ("seed", "id", "detail", "command")}
            is_new = failures.add(self.path, dict(kept, version=self.version))
            self.print_line("%s: seed %d violates %s: %s\n    %s\n    %s" % (
                "new failure" if is_new else "still fails", failure["seed"], failure["id"],
                failure["sentence"], failure["detail"], failure["command"]))
        elif share.is_earlier:
            self.print_line("passes now: quorate-sim --seed %d %s" % (
                share.first, " ".join(share.options)))


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
    if options.minutes is not None and not options.minutes > 0:
        raise UsageError("--minutes: must be more than 0")
    if build.build_if_needed([build.SIMULATOR]) != 0:
        raise BuildFailed()
    session = Session(options)
    try:
        known = failures.read(session.path)
    except failures.FailuresError as error:
        raise UsageError("--failures: %s" % error) from error
    first = command_options.new_seed() if options.first is None else options.first
    minutes = 1.0 if options.minutes is None and options.seeds is None else options.minutes
    until = None if minutes is None else session.began + 60 * minutes
    earlier = [Share(failure["seed"], 1, failures.options_of(failure), True) for failure in known]
    if earlier:
        print("repeating %d earlier failures" % len(earlier), flush=True)
    Pool(build.SIMULATOR, options.jobs, None, session.finished, session.tick).run(iter(earlier))
    print("first seed %d, version %s" % (first, session.version), flush=True)
    Pool(build.SIMULATOR, options.jobs, until, session.finished, session.tick).run(
        shares(first, options.seeds, options.options))
    seconds = session.seconds()
    session.print_line("\n" + session.totals.table(seconds, options.jobs))
    if session.totals.failures:
        print("\n%d failures, stored in %s" % (
            len(session.totals.failures), os.path.relpath(session.path)))
    command_options.write_json(options.json, dict(
        session.totals.sums, seconds=seconds, sometimes=session.totals.sometimes,
        failures=session.totals.failures, excuses=session.totals.coverage.excuses))
    return EXIT_FAILED if session.totals.failures else EXIT_PASSED
