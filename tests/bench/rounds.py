"""Measures all cells (combinations of load and system) in several rounds.

Each round measures all systems with one load before the next load, so compared values were
measured within seconds. All systems are running, but only one is under load at a time. A warm-up
before the first round determines how many requests each cell needs per round.
"""

import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Callable, Dict, List, Optional, Sequence

from . import counters, traffic, usage
from .bare_disk import BareDisk, p50_of_three
from .drivers.outcome import LoadFailed, Outcome
from .loads import SET_ONE
from .measurement import Measurement, Sample
from .progress import Progress
from .results import Footprint, Results
from .systems.process import StartFailed
from .systems.system import System
from .variants import OTHER_BUILD, QUORATE, Cell

# Errors after which the other systems can still be measured.
FAILURES = (LoadFailed, StartFailed, OSError)
# The first estimate of the throughput, in pipelines per second. Every system is faster.
RATE_FLOOR = 500.0


@dataclass(frozen=True)
class Pace:
    """The number and duration of measurements of each cell."""

    rounds: int
    seconds: float

    @property
    def warm_up_seconds(self) -> float:
        return min(0.5, self.seconds / 2)

    @property
    def idle_seconds(self) -> float:
        """CPU time is counted in units of 10 ms, so idle systems must be observed for some time.
        """
        return min(2.0, 5.0 * self.seconds)

    @property
    def bare_seconds(self) -> float:
        return min(0.5, self.seconds)


class Rounds:
    """Measures all cells. The systems must be running."""

    def __init__(self, systems: Dict[str, System], cells: Sequence[Cell], pace: Pace,
                 results: Results, progress: Progress, home: str, counts_messages: bool = False):
        self.systems = systems
        self.cells = cells
        self.pace = pace
        self.results = results
        self.progress = progress
        self._home = home
        self._counts_messages = counts_messages
        self._rates: Dict[Cell, float] = {}
        self._bare_disk: Optional[BareDisk] = None

    def run(self) -> None:
        """Runs the whole measurement."""
        counted = [cell for cell in self.cells if self._is_counted(cell)]
        self.progress.expect(len(self.cells) * (self.pace.rounds + 1) + len(counted))
        self._measure_idle()
        self._fill()
        with BareDisk(self._home) as self._bare_disk:
            self.measure()
        self.count(counted, list(counters.EVENTS))
        for name, system in self.systems.items():
            self.results.footprints[name].after_bytes = usage.resident_bytes(system.pids())
            self.results.footprints[name].peak_bytes = usage.peak_bytes(system.pids())

    def measure(self) -> None:
        """Runs the warm-up and the rounds."""
        self._for_each_cell("warm-up", self.cells, self._warm_up)
        for number in range(1, self.pace.rounds + 1):
            part = "round %d of %d" % (number, self.pace.rounds)
            self._for_each_cell(part, self.cells, self._measure)

    def count(self, cells: Sequence[Cell], names: List[str]) -> None:
        """Counts those of these `counters` that the machine has, in one more run of each cell."""
        available = list(filter(counters.is_available, names))

        def work(cell: Cell, found: Measurement) -> None:
            with counters.counting(self.systems[cell[1].system].pids(), available) as counts:
                outcome = self._run_load(cell, self.pace.warm_up_seconds)
            found.counts = {name: count / outcome.requests for name, count in counts.items()}

        if available:
            self._for_each_cell("counting", cells, work)

    def restart(self) -> None:
        """Measures the time for a restart with all data. This comes last."""
        for name, system in self.systems.items():
            if not system.can_restart:
                continue
            found = self.results.footprints[name]
            system.stop()
            began = time.monotonic()
            try:
                system.start()
                found.restart_seconds = time.monotonic() - began
                found.restart_peak_bytes = usage.peak_bytes(system.pids())
            except FAILURES as error:
                found.restart_failure = str(error)
                self.progress.say("%s: %s" % (name, error))

    def _is_counted(self, cell: Cell) -> bool:
        load, variant = cell
        return variant in (QUORATE, OTHER_BUILD) or (
            not load.is_read and self.systems[variant.system].is_durable)

    def _measure_idle(self) -> None:
        """Measures the resources of idle servers, all at the same time."""
        before = {name: usage.cpu_seconds(system.pids()) for name, system in self.systems.items()}
        time.sleep(self.pace.idle_seconds)
        for name, system in self.systems.items():
            spent = usage.cpu_seconds(system.pids()) - before[name]
            found = self.results.footprints[name]
            found.idle_cpu_percent = 100.0 * spent / self.pace.idle_seconds
            found.idle_bytes = usage.resident_bytes(system.pids())
            system.pause()

    def _fill(self) -> None:
        """Writes the keys of the first load of each system."""
        for name, system in self.systems.items():
            load = next(load for load, variant in self.cells if variant.system == name)
            self.progress.say("filling %s with %d keys" % (name, load.keys))
            try:
                system.resume()
                system.fill(load)
            except FAILURES as error:
                self._mark_failed(name, "\n".join([str(error)] + system.exits()))
            self.results.footprints[name].loaded_bytes = usage.resident_bytes(system.pids())
            system.pause()

    def _mark_failed(self, name: str, why: str) -> None:
        """Marks all cells of a system as failed."""
        self.progress.say("%s: %s" % (name, why))
        for load, variant in self.cells:
            if variant.system == name:
                self._measurement((load, variant)).failure = why

    def _measurement(self, cell: Cell) -> Measurement:
        load, variant = cell
        return self.results.cells.setdefault((load.name, variant.name), Measurement())

    def _for_each_cell(self, part: str, cells: Sequence[Cell],
                       work: Callable[[Cell, Measurement], None]) -> None:
        """Calls a function for each cell that has not failed. An error only affects this cell."""
        for cell in cells:
            load, variant = cell
            found = self._measurement(cell)
            self.progress.step(part, "%s, %s" % (load.title, variant.title))
            if found.failure is not None:
                continue
            system = self.systems[variant.system]
            try:
                system.resume()
                work(cell, found)
                # A cluster continues without one node, but such results are not used.
                found.failure = "\n".join(system.exits()) or None
            except FAILURES as error:
                found.failure = "\n".join([str(error)] + system.exits())
            finally:
                system.pause()
            if found.failure is not None:
                self.progress.say("%s, %s: %s" % (load.title, variant.title, found.failure))

    def _run_load(self, cell: Cell, seconds: float) -> Outcome:
        load, variant = cell
        system = self.systems[variant.system]
        rate = self._rates.get(cell, RATE_FLOOR * load.pipeline)
        outcome = system.run_load(variant.route, load, seconds, rate)
        self._rates[cell] = outcome.rate
        return outcome

    def _warm_up(self, cell: Cell, _: Measurement) -> None:
        self._run_load(cell, self.pace.warm_up_seconds / 2)
        self._run_load(cell, self.pace.warm_up_seconds)

    def _measure(self, cell: Cell, found: Measurement) -> None:
        if cell == (SET_ONE, QUORATE) and self._bare_disk is not None:
            self.results.bare_disk.append(self._bare_disk.p50(self.pace.bare_seconds))
            self.results.bare_disk_three.append(p50_of_three(self._home, self.pace.bare_seconds))
        system = self.systems[cell[1].system]
        pids, leader = system.pids(), [system.leader_pid()]
        sent_before = traffic.read(system) if self._counts_messages else None
        cpu, disk = usage.cpu_seconds(pids), usage.disk_written_bytes(self._home)
        leader_cpu, before = usage.cpu_seconds(leader), usage.thread_seconds(leader[0])
        switched = usage.thread_switches(pids)
        outcome = self._run_load(cell, self.pace.seconds)
        switches = sum(max(0, count - switched.get(thread, 0))
                       for thread, count in usage.thread_switches(pids).items())
        threads = {thread: 1e6 * (seconds - before.get(thread, 0.0)) / outcome.requests
                   for thread, seconds in usage.thread_seconds(leader[0]).items()}
        cpu = usage.cpu_seconds(pids) - cpu
        leader_cpu = usage.cpu_seconds(leader) - leader_cpu
        written = None if disk is None else usage.disk_written_bytes(self._home) - disk
        messages, append_entries = None, None
        if sent_before is not None and (sent := traffic.read(system)) is not None:
            count, append_entries = traffic.between(sent_before, sent, leader[0], len(pids) - 1)
            messages = count * outcome.rate / outcome.requests
        found.samples.append(Sample(
            outcome.rate, outcome.p50, outcome.p99, outcome.p999, 1e6 * cpu / outcome.requests,
            None if written is None else written / outcome.requests,
            1e6 * leader_cpu / outcome.requests, max(threads.values(), default=None),
            threads.get(leader[0]), switches / outcome.requests, messages, append_entries))


def start(systems: List[System], results: Results, progress: Progress,
          stack: ExitStack) -> Dict[str, System]:
    """Starts systems, which `stack` stops. Systems that do not start are omitted."""
    started = {}
    for system in systems:
        progress.say("starting %s" % system.name)
        stack.callback(system.stop)
        began = time.monotonic()
        try:
            system.start()
        except (StartFailed, OSError) as error:
            results.left_out.append("%s: %s" % (system.name, error))
            progress.say("left out %s" % results.left_out[-1])
            continue
        started[system.name] = system
        results.footprints[system.name] = Footprint(
            version=system.version(), start_seconds=time.monotonic() - began)
    return started

