"""The process of one simulation: `python3 -m course.simulator.single_run`.

`campaign` starts it with a socket as its standard input. The process reads the parameters as a line
of JSON, and sends lines of JSON: when the simulation starts, its progress (if requested), and the
result. It stops the replicas and exits when the socket is closed, even if `run.py` was killed with
SIGKILL.
"""

import gc
import json
import os
import shutil
import socket
import sys
import tempfile
import time
from typing import Any, Dict

from developer import interruption

from . import config, picture
from .dialect import DIALECTS, supported
from .results import summarise
from .scenarios import SCENARIOS
from .scripted import ScriptedRun
from .simulation import Simulation

PROGRESS_SECONDS = 0.5


class StartFailed(Exception):
    """The replicas or their sockets could not be created."""


class Parent:
    """The connection to the parent process."""

    def __init__(self) -> None:
        self._socket = socket.socket(fileno=os.dup(0))
        self._lines = self._socket.makefile("r", encoding="utf-8")

    def receive_parameters(self) -> Dict[str, Any]:
        line = self._lines.readline()
        if not line:
            raise interruption.Interrupted("no parameters")
        return json.loads(line)

    def send(self, kind: str, content: Any) -> None:
        try:
            self._socket.sendall(json.dumps({kind: content}).encode() + b"\n")
        except OSError as error:
            raise interruption.Interrupted("run.py has exited") from error

    def fileno(self) -> int:
        return self._socket.fileno()

    def gone(self) -> None:
        raise interruption.Interrupted("run.py has exited")


def wait_for_phase(phase: Any) -> None:
    """Waits until the time is `phase[0]` plus a multiple of `phase[1]`.

    So two parallel simulations send their requests alternately and not at the same time.
    """
    if phase:
        time.sleep((phase[0] - time.monotonic()) % phase[1])


def new_simulation(parameters: Dict[str, Any]) -> Simulation:
    arguments = (config.parse(parameters["name"], parameters["document"]),
                 DIALECTS[parameters["dialect"]], parameters["replica"], parameters["seed"],
                 parameters["silence"], parameters["is_graded"])
    if parameters["scenario"] is None:
        return Simulation(*arguments)
    scenario = SCENARIOS[parameters["scenario"]]
    run = ScriptedRun(scenario.play, parameters["passed_scenarios"], *arguments)
    run.starts_in_turn = scenario.starts_in_turn
    return run


def conclude(simulation: Simulation, parameters: Dict[str, Any]) -> Dict[str, Any]:
    """Grades a simulation, and writes its picture if one is wanted."""
    record, explanation = summarise(simulation)
    path = parameters["picture"]
    if path and (explanation or parameters["always_draws"]):
        try:
            picture.write(path, picture.data_of(simulation, parameters["label"], explanation))
            record["picture"] = path
        except OSError as error:
            record["picture_error"] = "%s: %s" % (path, error.strerror)
    return record


def run_simulation(parameters: Dict[str, Any], parent: Parent) -> Dict[str, Any]:
    """Starts, runs and grades a simulation in the current directory."""
    if parameters["dialect"] not in supported():
        raise StartFailed("this system lacks the sockets of the dialect " + parameters["dialect"])
    simulation = new_simulation(parameters)
    simulation.poller.watch(parent.fileno(), parent.gone)
    next_report = [0.0]
    if simulation.is_scenario:
        # So the lines that a replica in Python prints have their times in the picture.
        os.environ["PYTHONUNBUFFERED"] = "1"

    def send_progress(now: float) -> None:
        if now >= next_report[0]:
            next_report[0] = now + PROGRESS_SECONDS
            parent.send("progress", simulation.progress(now))

    if parameters["progress"]:
        simulation.on_check = send_progress
    try:
        try:
            simulation.launch(1 if parameters["is_probe"] else None)
        except OSError as error:
            raise StartFailed(str(error)) from error
        if parameters["is_probe"]:
            return {"connected": simulation.probe(parameters["is_patient"]),
                    "stopped": simulation.finished, "checks": []}
        wait_for_phase(parameters["phase"])
        parent.send("started", [time.monotonic(), simulation.schedule.spacing])
        gc.collect()
        gc.freeze()
        gc.disable()
        simulation.run()
        gc.enable()
    finally:
        with interruption.deferred():
            simulation.end()
    return conclude(simulation, parameters)


def main() -> int:
    """Runs the simulation that the parent requests. The exit status says whether there is a
    result.
    """
    interruption.install()
    parent = Parent()
    home = os.getcwd()
    directory = tempfile.mkdtemp(prefix="course-run-")
    try:
        os.chdir(directory)
        parent.send("result", run_simulation(parent.receive_parameters(), parent))
        return 0
    except StartFailed as error:
        parent.send("start_error", str(error))
        return 1
    except interruption.Interrupted:
        return 1
    finally:
        with interruption.deferred():
            os.chdir(home)
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
