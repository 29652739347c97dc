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
# A frame of a stack trace in Python, and in Java, JavaScript, Go or Rust.
PYTHON_FRAME = re.compile(r'\s+File ".*", line \d+')
FRAME = re.compile(r"\s+(at .*|/.*\.go):\d+")
LIBRARY = re.compile(
    r'/lib/(python|pypy)\d|-packages/|File "<|node_modules/|node:|/rustc/|/\.cargo/|/pkg/mod/|'
    r"/go[^/]*/src/(?!github)|at (java|javax|jdk|sun|kotlin|scala|org\.json|com\.google|"
    r"com\.fasterxml)\.")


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
        stack, so these two take the place of others if they are further up. If that place is in a
        library, the program's own last line is shown too.
        """
        lines = [line.rstrip().expandtabs(4) for line in self._tail() if line.strip(" \t\r^~")]
        frames = [number for number, line in enumerate(lines) if PYTHON_FRAME.match(line)]
        own = [number for number in frames if not LIBRARY.search(lines[number])]
        if own and own[-1] < len(lines) - SHOWN_LINES <= frames[-1]:
            unindented = [line for line in lines[frames[-1]:] if not line.startswith(" ")]
            return [*lines[own[-1]:own[-1] + 2], "...", lines[frames[-1]], *unindented[:1]]

        errors = [number for number, line in enumerate(lines) if ERROR.match(line)]
        if not errors or errors[-1] >= len(lines) - SHOWN_LINES:
            return lines[-SHOWN_LINES:]

        error, place, *stack = lines[errors[-1]:]
        callers = [line for line in stack if FRAME.match(line) and not LIBRARY.search(line)]
        if callers and (LIBRARY.search(place) or not FRAME.match(place)):
            return [error, place, "...", callers[0]]
        beginning = [error, place, "..."]
        return beginning + lines[len(beginning) - SHOWN_LINES:]

    def _tail(self) -> List[str]:
        tail = b"".join(chunk for _, chunk in self._chunks)[-TAIL_BYTES:]
        return tail.decode("utf-8", "replace").strip().split("\n")
