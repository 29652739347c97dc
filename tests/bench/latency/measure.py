"""Measures one profile after the other, each in alternating rounds."""

import argparse
import json
import os
import shutil
import time
from contextlib import ExitStack
from typing import Dict, List, Tuple

from developer import build, servers

from ..drivers.outcome import LoadFailed, run_all
from ..progress import Progress
from ..report.pages import method
from ..rounds import FAILURES, Pace
from ..systems.process import StartFailed
from ..systems.system import Route
from . import hardware, loads, plan
from .plan import Cell, Contender
from .results import LatencyResults, Sample
from .systems import DelayedQuorate, DelayedRedis, DelayedSystem

# Servers accept the connections in this time, and adapt to the load.
WARM_UP_SECONDS = 0.1
FIRST_STALL_SECONDS = 0.5


def cpu_seconds(pids: List[int]) -> float:
    """Reads the clocks of clock_getcpuclockid(3), because /proc counts in steps of 10 ms."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def sample(system: DelayedSystem, load: loads.MixedLoad, seconds: float, generator: str,
           has_wait_aof: bool = False) -> Sample:
    """Runs a load. Returns requests per second (`rate`), latencies in milliseconds (`get_p50` and
    so on), the CPU time of all servers for a request (`cpu_us`), the syncs of all servers for a
    write, and the syncs per second of the busiest disk.
    """
    endpoint = system.endpoints(Route.ALL_NODES)[system.server_of(load.server)]
    stalled = None if load.stalled is None else system.disks[system.server_of(load.stalled)]
    flags = {"mix": load.mix, "clients": load.connections, "pipeline": load.pipeline,
             "keys": load.keys, "value": load.value_bytes, "rate": load.rate, "seconds": seconds,
             "warmup": WARM_UP_SECONDS, "wait-aof": int(has_wait_aof),
             "distribution": load.distribution}
    command = [generator, "bench", endpoint.text, "--json",
               *(f"--{name}={value}" for name, value in flags.items() if value)]
    cpu, before = cpu_seconds(system.pids()), [disk.state.syncs for disk in system.disks]
    with ExitStack() as stack:
        if stalled is not None:
            stack.enter_context(stalled.stalling(FIRST_STALL_SECONDS))
        report = json.loads(run_all([command], has_own_session=False)[0])
    cpu = cpu_seconds(system.pids()) - cpu
    syncs = [disk.state.syncs - count for disk, count in zip(system.disks, before)]
    # An overloaded system still has requests in flight when the generator gives up.
    abandoned = report["unknown"] if report["unsent"] else 0
    if report["answered"] + abandoned < report["sent"] or not report["answered"]:
        raise LoadFailed("{answered} of {sent} requests succeeded {errors}".format(**report))
    # The costs include the warm-up, whose requests the generator does not count.
    scale = 1 + WARM_UP_SECONDS / seconds
    found = {"rate": report["throughput"], "cpu_us": 1e6 * cpu / (scale * report["answered"]),
             "syncs_per_second": max(syncs) / (report["seconds"] + WARM_UP_SECONDS)}
    for verb, operation in report["operations"].items():
        if operation["answered"]:
            for percentile in ("p50", "p99"):
                found[f"{verb}_{percentile}"] = operation["latency_us"][percentile] / 1e3
            if verb == "set":
                found["syncs_per_write"] = sum(syncs) / (scale * operation["answered"])
    return found


def create(profile: hardware.Profile, contender: Contender, options: argparse.Namespace,
           home: str) -> DelayedSystem:
    home = os.path.join(home, contender.name)
    if contender.is_quorate:
        program = options.against if contender == plan.OTHER_BUILD else build.BINARY
        return DelayedQuorate(home, program, profile, [*options.options, *contender.options])
    return DelayedRedis(home, installed(contender), profile, contender.options)


def installed(contender: Contender) -> str:
    """The program of Valkey or Redis, which is installed if it is missing."""
    package = (contender.program, servers.VERSIONS[contender.program])
    reason = servers.install(*package)
    if reason:
        raise StartFailed(f"cannot install {contender.program}: {reason}")
    return servers.program(*package)


def prepare(system: DelayedSystem, contender: Contender) -> None:
    """Writes the keys, and checks that the servers use their simulated disks for that."""
    before = sum(disk.state.syncs for disk in system.disks)
    system.fill(loads.MIXED)
    system.pause()
    after = sum(disk.state.syncs for disk in system.disks)
    if after <= (0 if "everysec" in contender.options else before):
        raise StartFailed("no sync was counted: the program must call fsync or fdatasync of a "
                          "dynamically linked C library")


def start(cells: List[Cell], options: argparse.Namespace, home: str, results: LatencyResults,
          stack: ExitStack) -> Dict[Cell, DelayedSystem]:
    """Starts the servers of these cells. `stack` stops them."""
    groups: Dict[Tuple[str, ...], List[Cell]] = {}
    for cell in cells:
        groups.setdefault((cell.contender.program, *cell.contender.options), []).append(cell)
    systems: Dict[Cell, DelayedSystem] = {}
    for group in groups.values():
        try:
            system = create(group[0].profile, group[0].contender, options, home)
            stack.enter_context(system)
            prepare(system, group[0].contender)
        except FAILURES as error:
            for cell in group:
                results.fail(cell, str(error))
        else:
            systems.update(dict.fromkeys(group, system))
            results.versions = list(dict.fromkeys([*results.versions, system.version()]))
    return systems


def run_rounds(systems: Dict[Cell, DelayedSystem], pace: Pace, results: LatencyResults,
               progress: Progress) -> None:
    cells = list(systems)
    for number in range(1, pace.rounds + 1):
        for cell in plan.order(cells, number):
            progress.step(f"{cell.profile.name}, round {number} of {pace.rounds}", cell.name)
            if cell.name in results.failures:
                continue
            system, seconds = systems[cell], plan.duration(cell, cells, pace.seconds)
            try:
                results.samples.setdefault(cell.name, []).append(
                    sample(system, cell.load, seconds, build.BINARY, cell.contender.has_wait_aof))
                # This also fails if a server has exited.
                system.pause()
            except FAILURES as error:
                results.fail(cell, "\n".join(system.exits()) or str(error))


def measure(options: argparse.Namespace, home: str, progress: Progress) -> LatencyResults:
    cells, usual = plan.cells(options), plan.QUICK if options.quick else plan.FULL
    pace = Pace(options.rounds or usual.rounds, options.seconds or usual.seconds)
    results = LatencyResults()
    progress.expect(len(cells) * pace.rounds)
    for profile in dict.fromkeys(cell.profile for cell in cells):
        results.round_trip_ms[profile.name] = hardware.measure_round_trip_ms(profile)
        folder = os.path.join(home, profile.name)
        os.makedirs(folder)
        with ExitStack() as stack:
            selected = [cell for cell in cells if cell.profile == profile]
            run_rounds(start(selected, options, folder, results, stack), pace, results, progress)
        shutil.rmtree(folder)
    results.method = method(options.machine.describe(), pace, options.options)
    return results
