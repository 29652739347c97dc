"""Measures one profile after the other: alternating rounds, and then each fault once."""

import argparse
import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack
from typing import Dict, List

from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import build, interruption

from .. import rounds
from ..drivers.outcome import LoadFailed
from ..latency import hardware
from ..latency import measure as latency
from ..latency.loads import MixedLoad
from ..latency.plan import FULL, QUICK, Cell, Contender
from ..latency.results import LatencyResults, Sample
from ..latency.systems import SERVERS, TIMEOUT, DelayedQuorate, DelayedSystem, SingleRedis
from ..progress import Progress
from ..report.pages import method
from ..systems.process import wait_until
from . import client, plan

FAILURES = (*rounds.FAILURES, ReplyError)
OTHER_WRITES = ["--mix=set", "--rate=300", "--clients=10", "--keys=10000", "--seconds=600"]
READS = ("local_reads", "remote_reads")
# In election timeouts: how long writes are observed after a fault, and what counts as a pause.
FAULT_DURATION = 3.0
PAUSE_MIN = 0.25


def start(cell: Cell, node_options: List[str], home: str, stack: ExitStack) -> DelayedSystem:
    profile, _, contender = cell
    home = os.path.join(home, contender.name)
    system = (DelayedQuorate(home, build.BINARY, profile, [*node_options, *contender.options])
              if contender.is_quorate
              else SingleRedis(home, latency.installed(contender), profile, contender.options))
    stack.enter_context(system)
    if isinstance(system, DelayedQuorate) and contender == plan.LEARNER:
        system.add_learner(plan.HOLDER_FLAG)
    latency.prepare(system, contender)
    with system.connect(system.leader()) as connection:
        client.fill(connection)
    return system


def wait_for_leases(system: DelayedSystem, cell: Cell) -> None:
    holders = {plan.HOLDERS: list(range(SERVERS)), plan.LEARNER: [SERVERS]}.get(cell.contender, [])
    if cell.load in plan.FAULTS:
        holders = [system.server_of(cell.load.server)]
    for holder in holders:
        wait_until(lambda server=holder: system.info(server).get("read_lease") == "1",
                   [system.servers[holder]], TIMEOUT, "had no read lease")


def pages_and_jobs(system: DelayedSystem, place: plan.Place, seconds: float) -> Sample:
    port, leader = system.ports[system.server_of(place.server)], system.ports[system.leader()]
    with ExitStack() as stack:
        with interruption.deferred():
            others = stack.enter_context(subprocess.Popen(
                [build.BINARY, "bench", f"tcp:{HOST}:{leader}", *OTHER_WRITES],
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(others.kill)
        if place.is_far:
            port = hardware.link(port, system.profile, stack)
        connection = stack.enter_context(Connection((HOST, port), TIMEOUT))
        client.median_ms(client.page, connection, latency.WARM_UP_SECONDS)
        found = {"page": client.median_ms(client.page, connection, seconds),
                 "job": client.median_ms(client.job, connection, seconds / 2)}
        if others.poll() is not None:
            raise LoadFailed(f"the other clients have exited with status {others.returncode}")
    return found


def read_shares(system: DelayedSystem, load: MixedLoad, seconds: float) -> Sample:
    """The percentage for each of `READS`."""
    server = system.server_of(load.server)
    before = system.info(server)
    found = latency.sample(system, load, seconds, build.BINARY)
    after = system.info(server)
    counts = {name: int(after[name]) - int(before[name]) for name in READS}
    if not any(counts.values()):
        raise LoadFailed("INFO has counted no reads")
    return found | {name: 100 * count / sum(counts.values()) for name, count in counts.items()}


def pauses(system: DelayedSystem, load: MixedLoad) -> Sample:
    """The longest pause of writes at the leader in election timeouts, and the number of pauses."""
    holder = system.servers[system.server_of(load.server)]
    settings = subprocess.check_output([*holder.command, "--check-config"], text=True)
    timeout = int(re.findall(r"(?m)^election-timeout = (\d+)", settings)[0]) / 1e3
    with system.connect(system.leader()) as connection:
        holder.signal(signal.SIGSTOP if load == plan.FROZEN else signal.SIGKILL)
        try:
            gaps = client.write_gaps(connection, FAULT_DURATION * timeout)
        finally:
            holder.signal(signal.SIGCONT)
        if load == plan.FROZEN:
            gaps += client.write_gaps(connection, timeout)
    return {"pause": max(gaps) / timeout, "pauses": sum(gap > PAUSE_MIN * timeout for gap in gaps)}


def sample(system: DelayedSystem, cell: Cell, seconds: float) -> Sample:
    # This also fails if a server has exited.
    system.pause()
    wait_for_leases(system, cell)
    if isinstance(cell.load, plan.Place):
        return pages_and_jobs(system, cell.load, seconds)
    if cell.load in plan.FAULTS:
        return pauses(system, cell.load)
    if cell.load in plan.ZIPF:
        return read_shares(system, cell.load, seconds)
    return latency.sample(system, cell.load, seconds, build.BINARY)


def order(cells: List[Cell], count: int) -> List[Cell]:
    repeated = [cell for cell in cells if cell.load not in plan.FAULTS]
    return [*(cell for number in range(count) for cell in repeated[::-1 if number % 2 else 1]),
            *(cell for cell in cells if cell.load in plan.FAULTS)]


def measure(options: argparse.Namespace, home: str, progress: Progress) -> LatencyResults:
    cells, usual = plan.cells(options), QUICK if options.quick else FULL
    pace = rounds.Pace(options.rounds or usual.rounds, options.seconds or usual.seconds)
    results = LatencyResults()
    progress.expect(len(order(cells, pace.rounds)))
    for profile in dict.fromkeys(cell.profile for cell in cells):
        results.round_trip_ms[profile.name] = hardware.measure_round_trip_ms(profile)
        folder = os.path.join(home, profile.name)
        os.makedirs(folder)
        selected = [cell for cell in cells if cell.profile == profile]
        systems: Dict[Contender, DelayedSystem] = {}
        with ExitStack() as stack:
            for cell in order(selected, pace.rounds):
                progress.step(profile.name, cell.name)
                if cell.name in results.failures:
                    continue
                try:
                    if cell.contender not in systems:
                        systems[cell.contender] = start(cell, options.options, folder, stack)
                    found = sample(systems[cell.contender], cell, pace.seconds)
                    results.samples.setdefault(cell.name, []).append(found)
                except FAILURES as error:
                    # When the faults begin, the other figures of a system are complete.
                    is_fault = cell.load in plan.FAULTS
                    for load in [cell.load] if is_fault else plan.LOADS[cell.contender]:
                        results.fail(cell._replace(load=load), str(error))
        versions = [system.version() for system in systems.values()]
        results.versions = list(dict.fromkeys([*results.versions, *versions]))
        shutil.rmtree(folder)
    results.method = method(options.machine.describe(), pace, options.options)
    return results
