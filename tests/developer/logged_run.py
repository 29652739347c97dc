"""Runs a command with a time limit, and both shows and keeps its output."""

import subprocess
import sys
import threading

from . import build

# No step takes a quarter of this on two cores, so one that does is hanging.
SECONDS_MAX = 2400.0


def wait(process: "subprocess.Popen[bytes]") -> int:
    """Returns the exit status of a process, after killing it if it exceeds the time limit."""
    try:
        return process.wait(SECONDS_MAX)
    except subprocess.TimeoutExpired:
        print(f"run.py test: {process.args!r} has not ended in {SECONDS_MAX:.0f} s", flush=True)
        process.kill()
        return process.wait()


def run(command: list[str], environment: dict[str, str]) -> tuple[int, str]:
    """Returns the exit status and the output."""
    process = subprocess.Popen(command, cwd=build.REPOSITORY, env=environment,
                               stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    lines: list[bytes] = []

    def copy() -> None:
        assert process.stdout is not None
        with process.stdout:
            for line in process.stdout:
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
                lines.append(line)

    reader = threading.Thread(target=copy, daemon=True)
    reader.start()
    status = wait(process)
    # Processes that a killed test program has left behind keep the pipe open.
    reader.join(10)
    return status, b"".join(lines).decode("utf-8", "replace")
