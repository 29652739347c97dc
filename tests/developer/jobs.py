"""Runs commands in parallel, each once, with a time limit, and in a process group of its own."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Callable, NamedTuple

from . import build, interruption

CORES = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
LATEST_BYTES = 16384


class Queue(NamedTuple):
    """Jobs that compete for the same resource, and how many of them run at once."""

    name: str
    width: int
    # Jobs that only compute leave the cores to those whose servers and clients have timeouts.
    niceness: int = 0


@dataclass(frozen=True)
class Job:
    name: str
    command: Sequence[str]
    queue: Queue
    seconds_max: float
    environment: Mapping[str, str] = field(default_factory=dict)
    folder: str = build.REPOSITORY
    # The names of the jobs that must have succeeded before.
    needs: Sequence[str] = ()
    # Returns further jobs for the output of a success, such as the tests that were built.
    then: Callable[[str], Iterable["Job"]] = lambda output: ()
    # Why the job does not run, and counts as skipped.
    left_out: str = ""


class Result(NamedTuple):
    job: Job
    # Empty if the job has succeeded.
    failure: str
    output: str = ""
    seconds: float = 0.0
    cpu_seconds: float = 0.0


class Running:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.began = time.monotonic()
        self.is_late = False
        self.output = tempfile.TemporaryFile()  # noqa: SIM115 (closed by `finish`)
        try:
            self.process = subprocess.Popen(
                job.command, cwd=job.folder, env={**os.environ, **job.environment},
                stdin=subprocess.DEVNULL, stdout=self.output, stderr=self.output,
                preexec_fn=self._prepare_child)  # noqa: PLW1509 (there is only one thread)
        except OSError:
            self.output.close()
            raise

    def _prepare_child(self) -> None:
        os.setpgrp()
        os.nice(self.job.queue.niceness)

    def has_ended(self) -> bool:
        """Does not collect the process, so that no other one can get the id of its group."""
        flags = os.WEXITED | os.WNOHANG | os.WNOWAIT
        return os.waitid(os.P_PID, self.process.pid, flags) is not None

    def latest_output(self) -> str:
        """Does not move the position in the file, at which the job writes."""
        file = self.output.fileno()
        start = max(0, os.fstat(file).st_size - LATEST_BYTES)
        return os.pread(file, LATEST_BYTES, start).decode("utf-8", "replace")

    def stop(self) -> None:
        """Gives the job a moment to end the servers that it has started in other groups."""
        self._signal(signal.SIGTERM)
        give_up = time.monotonic() + 5
        while not self.has_ended() and time.monotonic() < give_up:
            time.sleep(0.01)

    def finish(self) -> Result:
        """Kills what is left of the job."""
        self._signal(signal.SIGKILL)
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = os.waitstatus_to_exitcode(status)
        with self.output:
            self.output.seek(0)
            text = self.output.read().decode("utf-8", "replace")
        failure = f"exit status {self.process.returncode}" if status else ""
        if self.is_late:
            failure = f"stopped at its time limit of {self.job.seconds_max:g} s"
        seconds = time.monotonic() - self.began
        return Result(self.job, failure, text, seconds, usage.ru_utime + usage.ru_stime)

    def _signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)


# Is called often while jobs run, with the oldest one first.
Watcher = Callable[[Sequence[Running]], None]


class Scheduler:
    def __init__(self, jobs: Iterable[Job]) -> None:
        self.waiting = list(jobs)
        self.running: list[Running] = []
        self.succeeded: set[str] = set()

    def start(self) -> Iterator[Result]:
        """Starts the jobs that are ready. Yields those that are left out or cannot be started."""
        used = [each.job.queue for each in self.running]
        candidates, self.waiting = self.waiting, []
        for job in candidates:
            if job.left_out:
                yield Result(job, "")
                continue
            if used.count(job.queue) >= job.queue.width or not self.succeeded.issuperset(job.needs):
                self.waiting.append(job)
                continue
            try:
                with interruption.deferred():
                    self.running.append(Running(job))
                used.append(job.queue)
            except OSError as error:
                yield Result(job, str(error))

    def wait(self, watch: Watcher) -> Result:
        """Waits until a job has ended."""
        while True:
            for each in self.running:
                if not each.has_ended():
                    if time.monotonic() - each.began < each.job.seconds_max:
                        continue
                    each.is_late = True
                    each.stop()
                self.running.remove(each)
                return each.finish()
            watch(self.running)
            time.sleep(0.01)


def run(jobs: Iterable[Job], report: Callable[[Result], None],
        watch: Watcher = lambda running: None) -> None:
    """Reports one result for every job, also for those that could not run."""
    scheduler = Scheduler(jobs)
    try:
        while True:
            for result in scheduler.start():
                report(result)
            if not scheduler.running:
                break
            result = scheduler.wait(watch)
            report(result)
            if not result.failure:
                scheduler.succeeded.add(result.job.name)
                scheduler.waiting += result.job.then(result.output)
    finally:
        for each in scheduler.running:
            each.stop()
            each.finish()
    for job in scheduler.waiting:
        missing = ", ".join(name for name in job.needs if name not in scheduler.succeeded)
        report(Result(job, f"not run, because it needs: {missing}"))
