"""Shows what `run.py test` is doing while no job ends, above all during a build."""

import re
import shutil
import sys
import time
from collections.abc import Sequence

from .jobs import Running

# With these variables, cargo writes its progress bar into a file, too.
CARGO_PROGRESS = {"CARGO_TERM_PROGRESS_WHEN": "always", "CARGO_TERM_PROGRESS_WIDTH": "120"}
CARGO_BAR = re.compile(r" *Building \[[=> ]*\] (\d+/\d+[^\r\n]*?) *\r")
ERASE_LINE = "\x1b[K"
TERMINAL_SECONDS = 1.0
LOG_SECONDS = 10.0


def without_bars(output: str) -> str:
    return CARGO_BAR.sub("", output).replace(ERASE_LINE, "")


def _describe(running: Running, now: float) -> str:
    steps = CARGO_BAR.findall(running.latest_output())
    return " ".join([running.job.name, f"({now - running.began:.0f} s)", *steps[-1:]])


class Progress:
    """A terminal has one line that changes. A log gets a line after a time without output."""

    def __init__(self) -> None:
        self.printed_at = time.monotonic()
        self.has_open_line = False

    def show(self, running: Sequence[Running]) -> None:
        now, is_terminal = time.monotonic(), sys.stdout.isatty()
        if now - self.printed_at < (TERMINAL_SECONDS if is_terminal else LOG_SECONDS):
            return
        self.clear()
        line = "running " + "; ".join(_describe(each, now) for each in running)
        if is_terminal:
            print(line[:shutil.get_terminal_size().columns - 1], end="", flush=True)
            self.has_open_line = True
        else:
            print(line, flush=True)

    def clear(self) -> None:
        """To be called before other output."""
        if self.has_open_line:
            print("\r" + ERASE_LINE, end="", flush=True)
        self.printed_at, self.has_open_line = time.monotonic(), False
