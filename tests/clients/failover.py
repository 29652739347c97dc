"""Released applications with their default settings, while nodes fail.

Each application has a program in `applications/`, whose arguments and output work.py describes, and
its own cluster.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress

from bench.systems.process import StartFailed

from .install import HERE, NotAvailable, ioredis, python_environment, system_package
from .long_commands import BusyFollower, BusyLeader
from .one_address import BehindHaproxy, Follower, Learner
from .results import Results
from .scripts import parse

PROGRAMS = os.path.join(HERE, "applications")
WAYS: dict[str, type[Follower]] = {
    "follower": Follower, "learner": Learner, "haproxy": BehindHaproxy,
    "busy-follower": BusyFollower, "busy-leader": BusyLeader}
READY_TIMEOUT = 120.0
END_TIMEOUT = 300.0
# The checks that must pass even if the application loses its connections.
WITHOUT_LOSS = ("all jobs run", "no delayed job runs early", "the lock has one holder",
                "no worker exits", "runs through")


def _python(program: str) -> Callable[[], list[str]]:
    def command() -> list[str]:
        python = python_environment("applications", os.path.join(PROGRAMS, "requirements.txt"))
        return [python, "-B", os.path.join(PROGRAMS, program)]
    return command


def _node(program: str) -> Callable[[], list[str]]:
    def command() -> list[str]:
        modules = os.path.join(ioredis(), "node_modules")
        return ["env", "NODE_PATH=" + modules, "node", os.path.join(PROGRAMS, program)]
    return command


def _sidekiq() -> list[str]:
    system_package("ruby-sidekiq", "sidekiq", "ruby")
    return [sys.executable, "-B", os.path.join(PROGRAMS, "sidekiq_jobs.py")]


# Each function installs the application, and returns the command that runs it.
APPLICATIONS: dict[str, Callable[[], list[str]]] = {
    "celery": _python("celery_jobs.py"),
    "sidekiq": _sidekiq,
    "rq": _python("rq_jobs.py"),
    "huey": _python("huey_jobs.py"),
    "dramatiq": _python("dramatiq_jobs.py"),
    "taskiq": _python("taskiq_jobs.py"),
    "bullmq": _node("bullmq.js"),
    "socket.io": _node("socket_io.js"),
    "redis-py-lock": _python("redis_py_lock.py"),
    "redlock": _node("redlock.js"),
    "rate-limiter-flexible": _node("rate_limiter.js"),
    "django-redis": _python("django_counter.py"),
}


def _run_program(command: list[str], nodes: Follower, failures: int,
                 folder: str) -> dict[str, str]:
    """Runs a program, and causes the failures when it is ready."""
    paths = [os.path.join(folder, name) for name in ("output", "errors")]
    with open(paths[0], "wb") as output, open(paths[1], "wb") as errors:
        # Its own session, so that all of its processes can be killed.
        program = subprocess.Popen(
            command + [str(nodes.address()), folder], stdin=subprocess.PIPE, stdout=output,
            stderr=errors, start_new_session=True,
            env=dict(os.environ, BREAKS_CONNECTIONS="1" if nodes.breaks_connections else ""))

    def text(path: str) -> str:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    failure = ""
    try:
        deadline = time.monotonic() + READY_TIMEOUT
        while "ready\n" not in text(paths[0]):
            if program.poll() is not None or time.monotonic() > deadline:
                failure = "was not ready"
                break
            time.sleep(0.1)
        else:
            for _ in nodes.failures(failures):
                if program.poll() is not None:
                    break
        program.communicate(timeout=END_TIMEOUT)
        if program.returncode != 0:
            failure = f"status {program.returncode}"
    except subprocess.TimeoutExpired:
        failure = f"did not end within {END_TIMEOUT} seconds"
    finally:
        # If all processes have ended, there is no group.
        with suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)
        program.wait()
    nodes.check()
    outcomes = parse(text(paths[0]))
    last = text(paths[1]).strip().splitlines()[-1:]
    outcomes["runs through"] = f"{failure}: {last}" if failure else ""
    if nodes.breaks_connections:
        return {name: why for name, why in outcomes.items() if name.startswith(WITHOUT_LOSS)}
    outcomes["no error about the cluster"] = str(nodes.cluster_errors() or "")
    return outcomes


def run(results: Results, name: str, way: str, failures: int) -> None:
    """Runs one application with a new cluster."""
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            command = APPLICATIONS[name]()
            began = time.monotonic()
            nodes = WAYS[way](os.path.join(folder, "logs"), os.path.join(folder, "data"))
            with nodes:
                nodes.start_all()
                outcomes = _run_program(command, nodes, failures, folder)
        except NotAvailable as error:
            results.skip(name, f"skipped: {error}")
            return
        except StartFailed as error:
            outcomes = {"all nodes are running": str(error)}
        results.merge(name, {way: outcomes}, time.monotonic() - began)
