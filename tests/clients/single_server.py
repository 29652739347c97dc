"""Programs that ask what the server is, or count its clients, behind the packaged HAProxy.

Each program in `programs/` keeps running while leaders are killed, and opens more connections in
each round. Its answers must be those that it gives with one Redis. rounds.py describes its
arguments and its output.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress

from bench.systems.process import ServerProcess, StartFailed, wait_until
from cluster.ports import HOST
from cluster.resp import Connection
from developer import interruption, servers
from queues.servers import choose_ports

from .install import HERE, NotAvailable, node_modules, python_environment, system_package
from .one_address import TIMEOUT, BehindHaproxy
from .results import Results

FOLDER = os.path.join(HERE, "programs")
KILLS = 2
# The first one, and one after each kill and each restart.
ROUNDS = 1 + 2 * KILLS
ROUND_TIMEOUT = 120.0
ANSWERS_PREFIX = "answers "

# The answers of a program in one round, by their questions.
Answers = dict[str, object]


def _node(program: str) -> list[str]:
    modules = os.path.join(node_modules("programs"), "node_modules")
    return ["env", "NODE_PATH=" + modules, "node", os.path.join(FOLDER, program)]


def _python(program: str) -> list[str]:
    python = python_environment("programs_py", os.path.join(FOLDER, "requirements.txt"))
    return [python, "-B", os.path.join(FOLDER, program)]


def _rtpengine() -> list[str]:
    system_package("rtpengine-daemon", "rtpengine")
    return [sys.executable, "-B", os.path.join(FOLDER, "rtpengine_calls.py")]


# Each function installs a program, and returns the command that runs it.
PROGRAMS: dict[str, Callable[[], list[str]]] = {
    "socket.io": lambda: _node("socket_io.js"),
    "bullmq": lambda: _node("bullmq.js"),
    "valkey-glide": lambda: _python("glide_clients.py"),
    "coredis": lambda: _python("coredis_commands.py"),
    "rtpengine": _rtpengine,
}


def _redis_server() -> str:
    version = servers.VERSIONS["redis-server"]
    reason = servers.install("redis-server", version)
    if reason:
        raise NotAvailable(reason)
    return servers.program("redis-server", version)


def install() -> None:
    _redis_server()
    system_package("haproxy", "haproxy")
    for command in PROGRAMS.values():
        command()


class Program:
    """A running program. Call `end` in any case."""

    def __init__(self, command: list[str], port: int, log: str):
        self._log = log
        # Why it gives no more answers; empty as long as it does.
        self.failure = ""
        with open(log, "wb") as output:
            # Its own session, so that all of its processes can be killed.
            self._process = subprocess.Popen(
                [*command, str(port)], stdin=subprocess.PIPE, stdout=output, stderr=output,
                bufsize=0, start_new_session=True)

    def end(self) -> None:
        # If all processes have ended, there is no group.
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def answers(self) -> list[Answers]:
        """Those of each complete round."""
        return [json.loads(line.removeprefix(ANSWERS_PREFIX)) for line in self._lines()
                if line.startswith(ANSWERS_PREFIX)]

    def run_round(self) -> None:
        assert self._process.stdin is not None, "it is a pipe"
        before, deadline = len(self.answers()), time.monotonic() + ROUND_TIMEOUT
        # The loop reports that it has exited.
        with suppress(BrokenPipeError):
            self._process.stdin.write(b"\n")
        while not self.failure and len(self.answers()) == before:
            if self._process.poll() is not None:
                self.failure = f"status {self._process.returncode}: {self._last_error()}"
            elif time.monotonic() > deadline:
                self.failure = f"no answer within {ROUND_TIMEOUT} seconds: {self._last_error()}"
            time.sleep(0.05)

    def _last_error(self) -> list[str]:
        """The last line that names an error, or else the last line. Tracebacks can have a frame."""
        lines = self._lines()
        return ([line for line in lines if "Error" in line] or lines)[-1:]

    def _lines(self) -> list[str]:
        with open(self._log, encoding="utf-8", errors="replace") as file:
            return file.read().split("\n")[:-1]


class FailingCluster(BehindHaproxy):
    """Its leaders are killed."""

    # The fewest connections of the programs that a running node had when a leader was killed.
    fewest_clients = sys.maxsize

    def situations(self) -> Iterator[None]:
        """Yields before each round."""
        yield
        for _ in range(KILLS):
            self._await(lambda: self.leader() is not None)
            leader = self.leader()
            assert leader is not None, "all nodes run"
            self.fewest_clients = min(self.fewest_clients, *map(self._clients_of, self.names()))
            self.kill(leader)
            self._await_leader_without(leader)
            yield
            self.start(leader)
            self._await_all()
            yield
        self.check()

    def _clients_of(self, name: str) -> int:
        with Connection((HOST, self._ports[name]), TIMEOUT) as connection:
            info = connection.info()
        # One of them has asked.
        return int(info.get("clients_of_node", info["connected_clients"])) - 1


def _run_programs(commands: dict[str, list[str]], port: int, situations: Iterable[object],
                  folder: str) -> dict[str, Program]:
    """Runs a round of all programs in each situation. They take turns, so that HAProxy gives the
    connections of each program to all nodes.
    """
    os.makedirs(folder)
    programs = {}
    with ExitStack() as stack:
        for name, command in commands.items():
            with interruption.deferred():
                programs[name] = Program(command, port, os.path.join(folder, name))
                stack.callback(programs[name].end)
        for _ in situations:
            for program in programs.values():
                program.run_round()
    return programs


def _with_redis(commands: dict[str, list[str]], folder: str) -> dict[str, Program]:
    port = choose_ports(1)
    command = [_redis_server(), "--bind", HOST, "--port", str(port), "--save", ""]

    def replies() -> bool:
        with suppress(OSError), Connection((HOST, port)) as connection:
            return bool(connection.ask("PING") == b"PONG")
        return False
    with ExitStack() as stack:
        with interruption.deferred():
            redis = ServerProcess(command, folder, "redis")
            stack.callback(redis.end)
        wait_until(replies, [redis], TIMEOUT)
        return _run_programs(commands, port, range(ROUNDS), os.path.join(folder, "with-redis"))


def _compare(program: Program, with_redis: Program) -> dict[str, str]:
    """The first difference for each question; empty if there is none."""
    outcomes: dict[str, str] = {}
    for number, (found, wanted) in enumerate(zip(program.answers(), with_redis.answers()), 1):
        for question, answer in wanted.items():
            difference = f"round {number}: {found.get(question)}, but with Redis {answer}"
            outcomes[question] = outcomes.get(question) or (
                "" if found.get(question) == answer else difference)
    outcomes["runs through"] = program.failure
    outcomes["runs through with Redis"] = with_redis.failure
    return outcomes


def run(results: Results) -> None:
    commands = {}
    for name, command in PROGRAMS.items():
        try:
            commands[name] = command()
        except NotAvailable as error:
            results.skip(name, f"skipped: {error}")
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            with_redis = _with_redis(commands, folder)
            nodes = FailingCluster(os.path.join(folder, "logs"), os.path.join(folder, "data"))
            with nodes:
                nodes.start_all()
                programs = _run_programs(commands, nodes.address(), nodes.situations(),
                                         os.path.join(folder, "with-quorate"))
        except NotAvailable as error:
            results.skip("single-server", f"skipped: {error}")
            return
        except StartFailed as error:
            results.check("single-server", "all nodes are running", 1, [str(error)], 0.0)
            return
        seconds = (time.monotonic() - began) / max(1, len(programs))
        for name, program in programs.items():
            results.merge(name, {"haproxy": _compare(program, with_redis[name])}, seconds)
    results.check("single-server", "every node has connections", 1,
                  [] if nodes.fewest_clients > 0 else ["a node had none"], 0.0)
