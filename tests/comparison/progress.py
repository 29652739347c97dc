"""Reports a run that takes long, and decides when a phase is given up."""

import contextlib
import threading
import time
from collections.abc import Iterator

from .connections import TIMEOUT_SECONDS
from .outcome import Recorder

REPORT_SECONDS = 30.0
PHASE_SECONDS_MAX = 600.0
# A single request that hangs must end as a timeout.
IDLE_SECONDS_MAX = TIMEOUT_SECONDS + 10


def is_overdue(began: float, served_at: float, now: float) -> bool:
    """`began` is after the event of the phase, so the time with a frozen disk does not count."""
    return now - began > PHASE_SECONDS_MAX or now - max(began, served_at) > IDLE_SECONDS_MAX


@contextlib.contextmanager
def reported(program: str, recorder: Recorder) -> Iterator[None]:
    began, has_ended = time.monotonic(), threading.Event()

    def report() -> None:
        while not has_ended.wait(REPORT_SECONDS):
            now = time.monotonic()
            print(f"  {program} has run for {now - began:.0f} s: {recorder.phase}, "
                  f"last progress {now - recorder.served_at:.0f} s ago", flush=True)

    thread = threading.Thread(target=report, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
