"""Keeps the end of a replica's stderr, which usually says why the replica has exited."""

import os
import re
import tempfile
from typing import Optional

TAIL_BYTES = 8192
FILE_BYTES_MAX = 1 << 20
# The main line of a stack trace in Python, Java, JavaScript, Go or Rust.
ERROR = re.compile(r"(?!\s).*(Error\b|Exception\b|panic:|panicked)")


class ErrorOutput:
    def __init__(self) -> None:
        self._tail = b""
        self._file: Optional[int] = None

    def open_file(self) -> int:
        """A place for hidden output. Unlike a pipe, it does not change the timing of the run."""
        with tempfile.NamedTemporaryFile() as named:
            self._file = os.open(named.name, os.O_RDWR | os.O_APPEND)
        return self._file

    def add(self, chunk: bytes) -> None:
        self._tail = (self._tail + chunk)[-TAIL_BYTES:]

    def trim_file(self, bytes_max: int = FILE_BYTES_MAX) -> None:
        if self._file is not None and (size := os.fstat(self._file).st_size) > bytes_max:
            self.add(os.pread(self._file, TAIL_BYTES, max(0, size - TAIL_BYTES)))
            os.ftruncate(self._file, 0)

    def close(self) -> None:
        self.trim_file(bytes_max=0)
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def last_error(self) -> str:
        """The last line that names an error, or else the last line."""
        lines = self._tail.decode("utf-8", "replace").strip().split("\n")
        return next(filter(ERROR.match, reversed(lines)), lines[-1])
