"""Keeps the end of a replica's output, for the picture, and to say why the replica has exited."""

import os
import re
import tempfile
import time
from collections import deque
from typing import Deque, List, Optional, Tuple

TAIL_BYTES = 8192
FILE_BYTES_MAX = KEPT_BYTES_MAX = 1 << 20
CHUNK_OVERHEAD = 100
LINES_MAX = 10_000
LINE_BYTES_MAX = 500
SHOWN_LINES = 5
# The main line of a stack trace in Python, Java, JavaScript, Go or Rust.
ERROR = re.compile(r"(?!\s).*(Error\b|Exception\b|panic:|panicked)")


class ErrorOutput:
    def __init__(self) -> None:
        self._chunks: Deque[Tuple[float, bytes]] = deque()
        self._bytes = self._offset = 0
        self._file: Optional[int] = None

    def open_file(self) -> int:
        """A place for hidden output. Unlike a pipe, it does not change the timing of the run."""
        with tempfile.NamedTemporaryFile() as named:
            self._file = os.open(named.name, os.O_RDWR | os.O_APPEND)
        return self._file

    def add(self, chunk: bytes) -> None:
        self._chunks.append((time.monotonic(), chunk))
        self._bytes += len(chunk) + CHUNK_OVERHEAD
        while self._bytes - len(self._chunks[0][1]) > KEPT_BYTES_MAX:
            self._bytes -= len(self._chunks.popleft()[1]) + CHUNK_OVERHEAD

    def read_file(self) -> None:
        if self._file is None or (size := os.fstat(self._file).st_size) == self._offset:
            return
        # A replica that opens /dev/stderr can shorten the file.
        start = max(self._offset if size > self._offset else 0, size - KEPT_BYTES_MAX)
        self.add(os.pread(self._file, size - start, start))
        self._offset = size
        if size > FILE_BYTES_MAX:
            os.ftruncate(self._file, 0)
            self._offset = 0

    def lines(self) -> List[Tuple[float, str]]:
        """The last lines, each with the time at which its end was read."""
        found: Deque[Tuple[float, bytes]] = deque(maxlen=LINES_MAX)
        moment, rest = 0.0, b""
        for moment, chunk in self._chunks:
            *complete, rest = (rest[:LINE_BYTES_MAX] + chunk).split(b"\n")
            found.extend((moment, line) for line in complete)
        return [(at, line[:LINE_BYTES_MAX].decode("utf-8", "replace"))
                for at, line in (*found, (moment, rest)) if line.strip()]

    def close(self) -> None:
        self.read_file()
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def last_error(self) -> str:
        """The last line that names an error, or else the last line."""
        lines = self._tail()
        return next(filter(ERROR.match, reversed(lines)), lines[-1])

    def last_lines(self) -> List[str]:
        """The last few lines. Most languages print the error and its place before the rest of the
        stack, so these two take the place of others if they are further up.
        """
        lines = [line.rstrip().expandtabs(4) for line in self._tail() if line.strip(" \t\r^~")]
        errors = [number for number, line in enumerate(lines) if ERROR.match(line)]
        if not errors or errors[-1] >= len(lines) - SHOWN_LINES:
            return lines[-SHOWN_LINES:]

        beginning = [*lines[errors[-1]:errors[-1] + 2], "..."]
        return beginning + lines[len(beginning) - SHOWN_LINES:]

    def _tail(self) -> List[str]:
        tail = b"".join(chunk for _, chunk in self._chunks)[-TAIL_BYTES:]
        return tail.decode("utf-8", "replace").strip().split("\n")
