"""The replica processes. Each has its own session and is always stopped."""

import os
import signal
import subprocess
import sys
import time
from typing import IO, Callable, List, Optional

from developer import interruption
from .error_output import ErrorOutput
from .wire import Poller

OUTPUT_CHUNK = 1500
END_TIMEOUT = 7.0


class ReplicaProcess:
    """A replica process and, in some dialects, its output."""

    def __init__(self, replica: str, poller: Poller):
        self.replica = replica
        self.poller = poller
        self.process: Optional[subprocess.Popen] = None
        self.ended = False
        self.errors = ErrorOutput()
        self.printed = ErrorOutput()

    def start(self, command: List[str], output: str) -> None:
        """Starts the process. `output` is "inherit", "silence" or "pipe"."""
        target = errors = subprocess.PIPE if output == "pipe" else None
        if output == "silence":
            target, errors = self.printed.open_file(), self.errors.open_file()
        with interruption.deferred():
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=target, stderr=errors,
                start_new_session=True)
        if output == "pipe":
            self._watch(self.process.stdout)
            self._watch(self.process.stderr)

    def read_files(self) -> None:
        self.errors.read_file()
        self.printed.read_file()

    def _watch(self, pipe) -> None:
        os.set_blocking(pipe.fileno(), False)
        self.poller.watch(pipe.fileno(), lambda: self._read_output(pipe))

    def _read_output(self, pipe) -> None:
        """Reads and prints a part of the output."""
        try:
            chunk = os.read(pipe.fileno(), OUTPUT_CHUNK)
        except BlockingIOError:
            return
        if chunk:
            self._on_output(pipe, chunk)
            return
        self.poller.forget(pipe.fileno())
        if not self.ended:
            self._print("crashed (closed its output)")

    def _on_output(self, pipe: IO[bytes], chunk: bytes) -> None:
        (self.errors if pipe is self.process.stderr else self.printed).add(chunk)
        self._print(chunk.decode("utf-8", "replace"))

    def _print(self, text: str) -> None:
        for line in text.splitlines():
            sys.stdout.write("[%s] %s\n" % (self.replica, line))
        sys.stdout.flush()

    def exit_text(self, timeout: float = 0.0) -> Optional[str]:
        """Describes how the process exited, or returns None if it runs for longer than `timeout`.
        """
        if self.process is None:
            return None
        deadline = time.monotonic() + timeout
        while self.process.poll() is None and time.monotonic() < deadline:
            time.sleep(0.002)
        code = self.process.poll()
        if code is None:
            return None
        if code < 0:
            return "killed by signal %d" % -code
        return "exited with status %d" % code

    def kill(self) -> bool:
        """Sends SIGTERM to the process group and waits. Returns False if SIGKILL was necessary."""
        self.ended = True
        self._signal(signal.SIGTERM)
        return self.wait_for_end(time.monotonic() + END_TIMEOUT)

    def terminate(self) -> None:
        """Sends SIGTERM without waiting, so that several processes can end at the same time."""
        self.ended = True
        self._signal(signal.SIGTERM)

    def wait_for_end(self, deadline: float) -> bool:
        """Waits until the process has ended. Sends SIGKILL at the deadline."""
        if self.process is None:
            return True
        willing = True
        pause = 0.0002
        while self.process.poll() is None:
            if time.monotonic() >= deadline:
                willing = False
                self._signal(signal.SIGKILL)
                self.process.wait()
                break
            time.sleep(pause)
            pause = min(pause * 2, 0.01)
        self._signal(signal.SIGKILL)  # other processes in the group, if a launcher started them
        self._close_pipes()
        self.errors.close()
        self.printed.close()
        return willing

    def _signal(self, number: int) -> None:
        try:
            if self.process is not None:
                os.killpg(self.process.pid, number)
        except (ProcessLookupError, PermissionError):
            pass

    def _close_pipes(self) -> None:
        for pipe in (self.process.stdout, self.process.stderr):
            if pipe is not None and not pipe.closed:
                self._drain(pipe)
                self.poller.forget(pipe.fileno())
                pipe.close()

    def _drain(self, pipe) -> None:
        """Prints the remaining output, which often contains the reason for an exit."""
        try:
            chunk = os.read(pipe.fileno(), 65536)
        except OSError:
            return
        if chunk:
            self._on_output(pipe, chunk)


def end_all(processes: List[ReplicaProcess], before_wait: Callable[[], None]) -> List[str]:
    """Ends all processes. Returns those that needed SIGKILL."""
    for process in processes:
        if not process.ended:
            process.terminate()
    before_wait()
    deadline = time.monotonic() + END_TIMEOUT
    return [process.replica for process in processes if not process.wait_for_end(deadline)]
