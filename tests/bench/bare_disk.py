"""Measures the latency of the disk: a write with the size of a log record, and fdatasync."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

from .measurement import median

# A record with one entry, a key of 16 bytes and a value of 32: see docs/internals/disk-format.md.
RECORD_BYTES = 128
FILE_BYTES = 1 << 20


class BareDisk:
    """A file with allocated blocks that is written from its start to its end, like a log."""

    def __init__(self, home: str, name: str = "bare"):
        os.makedirs(home, exist_ok=True)
        self._file = os.open(os.path.join(home, name), os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
        os.write(self._file, bytes(FILE_BYTES))
        os.fsync(self._file)
        self._at = 0

    def __enter__(self) -> "BareDisk":
        return self

    def __exit__(self, *_: Any) -> None:
        os.close(self._file)

    def p50(self, seconds: float) -> float:
        """The median latency in milliseconds of consecutive writes and syncs during this time."""
        record, took = b"x" * RECORD_BYTES, []
        until = time.monotonic() + seconds
        while not took or time.monotonic() < until:
            began = time.perf_counter()
            os.pwrite(self._file, record, self._at)
            os.fdatasync(self._file)
            took.append(1_000.0 * (time.perf_counter() - began))
            self._at = (self._at + RECORD_BYTES) % FILE_BYTES
        return median(took)


def p50_of_three(home: str, seconds: float) -> float:
    """The same for three files at the same time, like three nodes with the same disk."""
    with ExitStack() as stack, ThreadPoolExecutor(3) as pool:
        disks = [stack.enter_context(BareDisk(home, "bare-%d" % number)) for number in range(3)]
        return median(list(pool.map(lambda disk: disk.p50(seconds), disks)))
