"""Runs simulations in separate processes, several at a time, and collects their results.

Optionally, each simulation runs a second time in parallel, with a program that replies immediately
and does not replicate. Its median latencies are the *floor*: the minimum that is possible on this
machine at that time.
"""

import copy
import json
import selectors
import socket
import subprocess
import sys
from collections import deque
from dataclasses import dataclass
from typing import Any, Callable, Deque, Dict, List, Optional, Sequence

from developer import interruption

from . import places

END_TIMEOUT = 10.0
RETRIES_MAX = 2
RANDOM_CHECK = "get-generation"


@dataclass
class Run:
    """A simulation to run. `about` is a description for the output."""

    label: str
    name: str
    document: Dict[str, Any]
    dialect: str
    replica: str
    seed: int
    silence: bool
    floor: Optional[str] = None
    retry: bool = True
    about: str = ""
    is_graded: bool = True
    scenario: Optional[str] = None
    passed_scenarios: Sequence[str] = ()
    # Only tests whether the program connects, and whether it gets a long time for that.
    is_probe: bool = False
    is_patient: bool = False
    # The file for the picture, which is written if the run fails or loses credit, or always.
    picture: Optional[str] = None
    always_draws: bool = False

    def parameters(self, replica: str, progress: bool, silence: bool,
                   phase: Any = None) -> Dict[str, Any]:
        """The parameters for the process of the simulation."""
        return {"name": self.name, "document": self.document, "dialect": self.dialect,
                "seed": self.seed, "replica": replica, "silence": silence, "progress": progress,
                "phase": phase, "label": self.label, "is_graded": self.is_graded,
                "scenario": self.scenario, "is_probe": self.is_probe,
                "passed_scenarios": self.passed_scenarios, "is_patient": self.is_patient,
                "picture": None if phase else self.picture, "always_draws": self.always_draws}


class SimulationFailed(Exception):
    """The process of a simulation ended without a result. This is an error of the simulator."""


class ReplicaStartFailed(Exception):
    """The replicas could not be started, for this reason."""


class _Process:
    """The process of a simulation, and its unread output."""

    def __init__(self, parameters: Dict[str, Any]):
        ours, theirs = socket.socketpair()
        with theirs, interruption.deferred():
            self.process = subprocess.Popen(
                [sys.executable, "-SB", "-m", "course.simulator.single_run"], stdin=theirs,
                cwd=places.IMPORTS)
        self.socket = ours
        self.buffer = b""
        self.result: Optional[Dict[str, Any]] = None
        self.start_error: Optional[str] = None
        self.socket.sendall(json.dumps(parameters).encode() + b"\n")

    def fileno(self) -> int:
        return self.socket.fileno()

    def read(self) -> Optional[List[Dict[str, Any]]]:
        """The messages that have arrived, or None at the end."""
        try:
            data = self.socket.recv(1 << 16)
        except ConnectionError:
            data = b""
        if not data:
            return None
        lines = (self.buffer + data).split(b"\n")
        self.buffer = lines.pop()
        return [json.loads(line) for line in lines]

    def end(self) -> None:
        """Closes the connection, after which the simulation stops its replicas and exits."""
        self.socket.close()
        try:
            self.process.wait(END_TIMEOUT)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


class _Active:
    """A simulation in progress, and the floor measurement that starts with it."""

    def __init__(self, run: Run, attempt: int, progress: bool):
        self.run = run
        self.attempt = attempt
        self.main = _Process(run.parameters(run.replica, progress, run.silence))
        self.floor: Optional[_Process] = None
        self.open = [self.main]


class Campaign:
    """Runs all simulations, up to `jobs` at the same time."""

    def __init__(self, jobs: int, progress: bool,
                 on_start: Callable[[Run], None] = lambda run: None,
                 on_progress: Callable[[Run, Dict[str, Any]], None] = lambda run, state: None,
                 on_finish: Callable[[Run, Dict[str, Any]], None] = lambda run, result: None,
                 on_retry: Callable[[Run], None] = lambda run: None):
        self.jobs = jobs
        self.progress = progress
        self.on_start = on_start
        self.on_progress = on_progress
        self.on_finish = on_finish
        self.on_retry = on_retry
        self._active: List[_Active] = []
        self._selector = selectors.DefaultSelector()

    def run(self, runs: List[Run]) -> List[Dict[str, Any]]:
        """Runs all simulations. The results have the order of `runs`."""
        waiting: Deque[Any] = deque((place, run, 0) for place, run in enumerate(runs))
        results: Dict[int, Dict[str, Any]] = {}
        places: Dict[int, int] = {}
        try:
            while waiting or self._active:
                while waiting and len(self._active) < self.jobs:
                    place, run, attempt = waiting.popleft()
                    places[id(self._start(run, attempt))] = place
                for active in self._poll_messages():
                    place = places.pop(id(active))
                    result = self._collect(active)
                    if self._failed_by_chance(active, result):
                        again = copy.copy(active.run)
                        again.seed += 1
                        self.on_retry(active.run)
                        waiting.appendleft((place, again, active.attempt + 1))
                        continue
                    results[place] = result
                    self.on_finish(active.run, result)
        finally:
            with interruption.deferred():
                self._end_all()
        return [results[place] for place in sorted(results)]

    def _start(self, run: Run, attempt: int) -> _Active:
        with interruption.deferred():
            active = _Active(run, attempt, self.progress)
            self._active.append(active)
        self._selector.register(active.main, selectors.EVENT_READ, active)
        self.on_start(run)
        return active

    def _poll_messages(self) -> List[_Active]:
        """Handles the messages of the simulations. Returns those that are complete."""
        over = []
        for key, _ in self._selector.select():
            active, process = key.data, key.fileobj
            messages = process.read()
            if messages is None:
                self._selector.unregister(process)
                active.open.remove(process)
                if not active.open:
                    over.append(active)
                continue
            for message in messages:
                self._handle(active, process, message)
        return over

    def _handle(self, active: _Active, process: _Process, message: Dict[str, Any]) -> None:
        if "result" in message:
            process.result = message["result"]
            if process is active.main and active.floor and process.result["stopped"]:
                active.floor.process.terminate()
        elif "start_error" in message:
            process.start_error = message["start_error"]
        elif "progress" in message and process is active.main:
            self.on_progress(active.run, message["progress"])
        elif "started" in message and process is active.main and active.run.floor:
            moment, spacing = message["started"]
            parameters = active.run.parameters(
                active.run.floor, False, True, [moment + spacing / 2, spacing])
            with interruption.deferred():
                active.floor = _Process(parameters)
                active.open.append(active.floor)
            self._selector.register(active.floor, selectors.EVENT_READ, active)

    def _collect(self, active: _Active) -> Dict[str, Any]:
        for process in (active.main, active.floor):
            if process is not None:
                process.end()
        self._active.remove(active)
        if active.main.start_error:
            raise ReplicaStartFailed(active.main.start_error)
        result = active.main.result
        if result is None:
            raise SimulationFailed(
                "the simulation %s (seed %d) exited without a result" % (
                    active.run.label, active.run.seed))
        result["label"] = active.run.label
        result["attempt"] = active.attempt
        result["shared_with"] = self.jobs
        result["floor"] = _floor_figures(active, result)
        return result

    def _failed_by_chance(self, active: _Active, result: Dict[str, Any]) -> bool:
        """Whether the run only failed because the random load had too few gets. This does not
        depend on the replicas, so the run is repeated with another seed.
        """
        failed = [check["name"] for check in result["checks"] if not check["passed"]]
        return failed == [RANDOM_CHECK] and active.run.retry and active.attempt < RETRIES_MAX

    def _end_all(self) -> None:
        for active in self._active:
            for process in (active.main, active.floor):
                if process is not None and process.process.poll() is None:
                    process.process.terminate()
        for active in self._active:
            for process in (active.main, active.floor):
                if process is not None:
                    process.end()
        self._selector.close()


def _floor_figures(active: _Active, result: Dict[str, Any]) -> Optional[Dict[str, Any]]:
    """The medians of the floor, and the ratios of the replicas' medians to them."""
    floor = active.floor.result if active.floor else None
    if floor is None:
        return None
    found: Dict[str, Any] = {}
    for kind in ("put", "get"):
        ours, least = result["ok_" + kind]["median"], floor["ok_" + kind]["median"]
        found[kind] = least
        found[kind + "_ratio"] = ours / least if ours and least else None
    return found
