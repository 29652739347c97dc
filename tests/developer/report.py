"""Prints the results of `run.py test` as they arrive, and counts them."""

import re
import shlex
from collections import Counter

from .jobs import Result
from .progress import Progress, without_bars
from .totals import SKIPPED, Totals, count

# No package has these files, so their tests may be skipped at every level.
OPTIONAL = "REDIS_FILES is not set"
PANIC = re.compile(r"panicked at (\S+)\n(.*)")


class Report:
    def __init__(self, may_skip: bool) -> None:
        self.may_skip = may_skip
        self.totals = Totals()
        self.failed: list[str] = []
        self.panics: list[str] = []
        self.skipped: list[str] = []
        self.left_out: Counter[str] = Counter()
        self.progress = Progress()
        self.durations: list[tuple[float, float, str]] = []

    def add(self, result: Result) -> None:
        job, failure = result.job, result.failure
        self.progress.clear()
        if job.left_out:
            self.totals += Totals(skipped=1)
            self.left_out[job.left_out] += 1
            print(f"skipped {job.name}: {job.left_out}", flush=True)
            return
        counted = count(result.output)
        reasons = "; ".join(sorted(set(SKIPPED.findall(result.output))))
        if counted.skipped and not self.may_skip and reasons != OPTIONAL:
            failure = failure or f"it cannot run: {reasons}"
            counted = Totals(counted.passed, counted.failed + counted.skipped)
        # A job without counted tests, such as clippy or a program that crashed, is one failure.
        self.totals += counted + Totals(failed=int(bool(failure) and not counted.failed))
        self.durations.append((result.cpu_seconds, result.seconds, job.name))
        if failure:
            self.failed.append(job.name)
            if panic := PANIC.search(result.output):
                self.panics.append(f"{job.name} panicked at {panic[1]} {panic[2]:.300}")
            variables = [f"{name}={value}" for name, value in job.environment.items()]
            lines = [line for line in without_bars(result.output).splitlines()
                     if not line.startswith('{"reason"')]
            print(f"FAILED  {job.name}: {failure}", "$ " + shlex.join([*variables, *job.command]),
                  *lines, sep="\n", flush=True)
        elif counted.skipped:
            self.skipped.append(job.name)
            print(f"skipped {job.name}: {reasons}", flush=True)
        else:
            print(f"ok      {job.name} ({result.seconds:.1f} s)", flush=True)

    def summary(self) -> list[str]:
        """Everything that has not passed."""
        skipped = self.left_out + Counter({"cannot run here": len(self.skipped)})
        return [*(f"skipped: {reason} ({number})" for reason, number in skipped.items()),
                *self.panics, *(f"FAILED: {name}" for name in self.failed)]

    def times(self) -> list[str]:
        """A table of all jobs, the most expensive first."""
        rows = sorted(self.durations, reverse=True)
        return ["  CPU s  real s", *(f"{cpu:7.1f} {real:7.1f}  {name}" for cpu, real, name in rows)]
