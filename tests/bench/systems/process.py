"""A server process and its log."""

import os
import signal
import subprocess
import time
from typing import List, Optional

from developer import interruption

END_TIMEOUT = 5.0
LAST_LINES = 8


class StartFailed(Exception):
    """A server did not become ready, for this reason."""


class ServerProcess:
    """A server process. If it has its own session, Ctrl-C only reaches `run.py`.

    Create it within `interruption.deferred()`. Otherwise an interruption between the start of the
    process and the assignment would leave it running.
    """

    def __init__(self, command: List[str], home: str, name: str, has_own_session: bool = True):
        self.name = name
        self.command = command
        self.log_path = os.path.join(home, name + ".log")
        os.makedirs(home, exist_ok=True)
        with open(self.log_path, "wb") as log:
            self._process = subprocess.Popen(
                command, cwd=home, stdin=subprocess.DEVNULL, stdout=log,
                stderr=subprocess.STDOUT, start_new_session=has_own_session)

    @property
    def pid(self) -> int:
        return self._process.pid

    def ended(self) -> Optional[str]:
        """The exit status, or None while it is running."""
        code = self._process.poll()
        if code is None:
            return None
        return "was killed by signal %d" % -code if code < 0 else "exited with status %d" % code

    def report(self, why: str) -> str:
        """Describes what happened, with the end of the log."""
        with open(self.log_path, "rb") as log:
            lines = log.read().decode("utf-8", "replace").splitlines()[-LAST_LINES:]
        return "\n".join(["%s %s; its log ends with:" % (self.name, why)]
                         + ["  | " + line[:200] for line in lines])

    def signal(self, number: int) -> None:
        if self._process.poll() is None:
            self._process.send_signal(number)

    def kill_with_children(self) -> None:
        """Sends SIGKILL to the process group. The server must have its own session."""
        if self._process.poll() is None:
            os.killpg(self.pid, signal.SIGKILL)
        self._process.wait()

    def end(self) -> None:
        """Sends SIGTERM, and SIGKILL if that is not enough. Resumes a stopped process first."""
        with interruption.deferred():
            self.signal(signal.SIGTERM)
            self.signal(signal.SIGCONT)
            try:
                self._process.wait(END_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()


def wait_until(is_ready, servers: List[ServerProcess], timeout: float = 20.0,
               failure: str = "was not ready") -> None:
    """Waits for a condition. Raises an error if the server exits or it takes too long."""
    deadline = time.monotonic() + timeout
    while not is_ready():
        for server in servers:
            ended = server.ended()
            if ended is not None:
                raise StartFailed(server.report(ended))
        if time.monotonic() > deadline:
            raise StartFailed(servers[0].report("%s after %d seconds" % (failure, timeout)))
        time.sleep(0.02)
