"""Records call stacks of processes with perf."""

import os
import shutil
import signal
import subprocess
from collections import Counter
from typing import Any, Dict, List

from developer import interruption

from . import stacks
from .stacks import Thread

# A prime frequency, so that samples do not coincide with periodic events.
SAMPLES_A_SECOND = 997
PARANOID = "/proc/sys/kernel/perf_event_paranoid"
END_TIMEOUT = 30.0


class NotPermitted(Exception):
    """perf is missing or not permitted. The text says what to do."""


class Recorder:
    """Records while the block runs.

    Samples are triggered by a timer, because most virtual machines have no hardware counters. Call
    stacks are read with frame pointers, which is cheap.
    """

    def __init__(self, pids: List[int], home: str):
        if shutil.which("perf") is None:
            raise NotPermitted("perf is not installed (apt-get install linux-perf)")
        self._data = os.path.join(home, "perf.data")
        self._log = os.path.join(home, "perf.log")
        self._command = ["perf", "record", "--quiet", "-e", "cpu-clock", "-F",
                         str(SAMPLES_A_SECOND), "--call-graph", "fp", "-o", self._data, "-p",
                         ",".join(map(str, pids))]
        self._perf = None

    def __enter__(self) -> "Recorder":
        # perf also exits when the recorded processes have exited.
        with open(self._log, "wb") as log:
            self._perf = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log,
                                          stderr=log, start_new_session=True)
        return self

    def __exit__(self, *_: Any) -> None:
        with interruption.deferred():
            if self._perf.poll() is None:
                self._perf.send_signal(signal.SIGINT)
            try:
                self._perf.wait(END_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._perf.kill()
                self._perf.wait()

    def read(self) -> Dict[Thread, Counter]:
        """The recorded samples. Raises an error if there are none."""
        if not os.path.exists(self._data) or not os.path.getsize(self._data):
            raise NotPermitted(self._why_not())
        script = subprocess.Popen(
            ["perf", "script", "-i", self._data, "--no-inline", "-F", "comm,pid,tid,period,ip,sym"],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
            text=True, errors="replace")
        with script:
            found = stacks.read(script.stdout)
        if not found:
            raise NotPermitted("perf recorded no samples; a busy machine needs more --seconds")
        return found

    def _why_not(self) -> str:
        with open(self._log, encoding="utf-8", errors="replace") as log:
            said = " ".join(log.read().split())[:200] or "no output"
        try:
            with open(PARANOID, encoding="ascii") as level:
                paranoid = level.read().strip()
        except OSError:
            return "perf recorded no samples (%s); this kernel may not support perf" % said
        return ("perf recorded no samples (%s); kernel.perf_event_paranoid is %s: run this as "
                "root, or set 'sysctl kernel.perf_event_paranoid=1'" % (
                    said, paranoid))
