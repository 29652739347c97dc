"""The results of load generators, and how to run these programs."""

import os
import subprocess
import time
from dataclasses import dataclass
from typing import List, Sequence

from developer import interruption

# Much longer than the timeout of any server.
TIMEOUT = 120.0


class LoadFailed(Exception):
    """A load generator has failed, for this reason."""


@dataclass(frozen=True)
class Outcome:
    """The result of a load generator. Latencies are in milliseconds."""

    requests: int
    rate: float
    p50: float
    p99: float
    p999: float


def merged(outcomes: Sequence[Outcome]) -> Outcome:
    """Combines the results of parallel generators: the sum of their requests during the longest
    duration, and the highest latencies.
    """
    requests = sum(outcome.requests for outcome in outcomes)
    seconds = max(outcome.requests / outcome.rate for outcome in outcomes)
    return Outcome(requests, requests / seconds, max(outcome.p50 for outcome in outcomes),
                   max(outcome.p99 for outcome in outcomes),
                   max(outcome.p999 for outcome in outcomes))


def run_all(commands: Sequence[List[str]], has_own_session: bool = True,
            timeout: float = TIMEOUT) -> List[str]:
    """Runs programs at the same time and returns their output. Raises an error if one fails."""
    running: List[subprocess.Popen] = []
    try:
        with interruption.deferred():
            for command in commands:
                running.append(subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE, start_new_session=has_own_session))
        return [_output(process, command, timeout) for process, command in zip(running, commands)]
    finally:
        for process in running:
            process.kill()
            process.wait()


def _output(process: subprocess.Popen, command: List[str], timeout: float) -> str:
    began, name = time.monotonic(), os.path.basename(command[0])
    try:
        output, errors = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired as error:
        raise LoadFailed("%s did not finish within %d seconds" % (
            name, time.monotonic() - began)) from error
    error_lines = errors.decode("utf-8", "replace").strip().splitlines()
    if process.returncode != 0 or any(line.startswith("Error") for line in error_lines):
        raise LoadFailed("%s exited with status %d: %s" % (
            name, process.returncode, error_lines[-1] if error_lines else "no reason given"))
    return output.decode("utf-8", "replace")
