"""What the Python programs of this folder share.

A program gets the client port of a node and a folder for its files. It prints `ready` when its jobs
or locks work, continues until its standard input ends, and then prints its outcomes:

    ok NAME
    FAILED NAME: WHY
"""

import atexit
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

# 0 in a worker process, which has other arguments.
PORT = int(sys.argv[1]) if sys.argv[1:2] and sys.argv[1].isdigit() else 0
URL = f"redis://127.0.0.1:{PORT}/0"
# Every fifth job is to run after this number of seconds.
DELAY = 3.0
# Clocks of the client and of the cluster can differ by this.
CLOCK_TOLERANCE = 1.0
INTERVAL = 0.05
# No more jobs are added while this number of jobs was not executed.
WAITING_MAX = 20
READY_TIMEOUT = 90.0
END_TIMEOUT = 90.0

_exceptions: list[str] = []


def stopped() -> threading.Event:
    """An event that occurs when standard input ends."""
    event = threading.Event()

    def wait() -> None:
        sys.stdin.read()
        event.set()
    threading.Thread(target=wait, daemon=True).start()
    return event


def ready() -> None:
    print("ready", flush=True)
    atexit.register(lambda: report("no exception", len(_exceptions), _exceptions[:3]))


def report(name: str, deviations: int, why: object) -> None:
    print(f"FAILED {name}: {why}" if deviations else f"ok {name}", flush=True)


def log(error: BaseException) -> None:
    _exceptions.append(f"{type(error).__name__}: {error}")
    print(_exceptions[-1], file=sys.stderr, flush=True)


def wait_for(what: str, holds: Callable[[], bool], timeout: float) -> bool:
    """Whether a condition holds before the timeout."""
    deadline = time.monotonic() + timeout
    while not holds():
        if time.monotonic() > deadline:
            log(TimeoutError("no " + what))
            return False
        time.sleep(INTERVAL)
    return True


class Worker:
    """A worker process. It is started again when it exits, as by systemd. Use it in a `with`
    statement.
    """

    def __init__(self, command: list[str], **options: Any):
        self._command, self._options = command, options
        self._stop = threading.Event()
        self._exits: list[int] = []
        self._process = self._start()
        self._thread = threading.Thread(target=self._supervise, daemon=True)

    def _start(self) -> "subprocess.Popen[bytes]":
        return subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=sys.stderr,
                                **self._options)

    def _supervise(self) -> None:
        while True:
            status = self._process.wait()
            if self._stop.wait(1.0):
                return
            self._exits.append(status)
            self._process = self._start()

    def __enter__(self) -> "Worker":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        while self._thread.is_alive():
            self._process.terminate()
            self._thread.join(10.0)
        report("no worker exits", len(self._exits), f"the exit codes are {self._exits}")


def run_job(folder: str, number: int) -> None:
    """The content of each job: adds a line to a file, also from other processes."""
    with open(os.path.join(folder, "executed"), "a", encoding="ascii") as executed:
        executed.write(f"{number} {time.monotonic()}\n")


def executed_jobs(folder: str) -> list[tuple[int, float]]:
    """The number of each executed job and when it was executed."""
    try:
        with open(os.path.join(folder, "executed"), encoding="ascii") as executed:
            lines = [line.split() for line in executed if line.endswith("\n")]
    except FileNotFoundError:
        return []
    return [(int(number), float(when)) for number, when in lines]


def run_jobs(folder: str, add: Callable[[int, float], object]) -> None:
    """Adds jobs until standard input ends, and checks which were executed. `add` gets the number of
    a job and its delay in seconds.
    """
    stop = stopped()
    added: dict[int, float] = {}

    def missing() -> list[int]:
        return sorted(set(added) - {number for number, _ in executed_jobs(folder)})
    number = 0
    is_ready = False
    deadline = time.monotonic() + READY_TIMEOUT
    while not stop.wait(INTERVAL) and (is_ready or time.monotonic() < deadline):
        if not is_ready and {1, 5} <= set(added) - set(missing()):
            is_ready = True
            ready()
        if len(missing()) >= WAITING_MAX:
            continue
        number += 1
        began = time.monotonic()
        try:
            add(number, DELAY if number % 5 == 0 else 0.0)
            added[number] = began
        except Exception as error:  # noqa: BLE001 - each library has its own
            log(error)
    wait_for("execution of all jobs", lambda: not missing(), END_TIMEOUT)
    report("all jobs run, also delayed ones", len(missing()),
           f"{len(missing())} of {len(added)} did not run: {missing()[:9]}")
    early = [job for job, when in executed_jobs(folder)
             if job % 5 == 0 and job in added and when < added[job] + DELAY - CLOCK_TOLERANCE]
    report("no delayed job runs early", len(early), early[:9])
    twice = [job for job, runs in Counter(job for job, _ in executed_jobs(folder)).items()
             if runs > 1]
    report("no job runs twice", len(twice), f"{len(twice)} of {len(added)}: {twice[:9]}")
