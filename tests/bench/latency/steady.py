"""Two loads with a real amount of data, which last through several snapshots.

`steady` measures latencies at a fixed rate, on simulated disks with a bandwidth. `flushes` counts
how often ext4 flushes its device for a sync. Each system runs alone, and starts with empty disks.
"""

import argparse
import json
import os
import shutil
import signal
import tempfile
import time
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any, Dict, Iterator, List

from cluster.ports import HOST
from cluster.resp import ReplyError
from developer import build

from .. import loop_disk
from ..drivers.outcome import TIMEOUT, LoadFailed, run_all
from ..loop_disk import LoopDisk
from ..progress import Progress
from ..rounds import FAILURES
from . import measure, steady_plan
from .hardware import Profile
from .plan import Contender
from .results import LatencyResults, Sample
from .steady_plan import FLUSHES, MEGABYTE, STEADY, Setup
from .systems import DelayedSystem

# At a fixed rate, a request that finds no free connection has to wait for one.
STEADY_CLIENTS = 200
# The time for the work that the first writes leave behind, such as a snapshot.
SETTLE_SECONDS_MAX = 8.0
SNAPSHOTS_BEFORE_COUNTING = 2
# No system takes longer for these snapshots, in intervals between two snapshots of quorate.
INTERVALS_MAX = 6
NO_DELAYS = Profile("", 0, 0)


class Servers:
    """A system with its data. The followers that must be down have been killed."""

    def __init__(self, system: DelayedSystem, contender: Contender, setup: Setup):
        self.system = system
        self._contender = contender
        self._setup = setup
        self._leader = system.leader()
        self.running = [(self._leader + role) % setup.nodes
                        for role in range(setup.nodes - setup.down)]

        # The shortest measurement follows.
        self.write("--fill", "--requests=1")
        system.pause()
        for server in set(range(setup.nodes)) - set(self.running):
            system.servers[server].signal(signal.SIGKILL)

    def write(self, *flags: str, seconds: float = 0.0) -> Dict[str, Any]:
        """Runs `quorate bench`, and returns its report. Every request must succeed."""
        command = [build.BINARY, "bench", f"tcp:{HOST}:{self.system.ports[self._leader]}",
                   "--json", f"--keys={self._setup.keys}", f"--value={self._setup.value}", *flags,
                   *["--wait-aof=1"] * self._contender.has_wait_aof]
        # A disk of 1 MB/s would still write an interval between snapshots in this time.
        timeout = TIMEOUT + seconds + 2 * self._setup.megabytes
        report: Dict[str, Any] = json.loads(
            run_all([command], has_own_session=False, timeout=timeout)[0])

        if report["unfilled"]:
            raise LoadFailed(f"{report['unfilled']} keys were not written")
        if report["unsent"]:
            raise LoadFailed(f"overloaded at {report['throughput']:.0f} writes per second")
        if report["answered"] < report["sent"]:
            raise LoadFailed("{answered} of {sent} requests succeeded {errors}".format(**report))
        return report

    def snapshots(self) -> List[int]:
        """How many each running server has written. This fails if one of them has ended."""
        return [int(self.system.info(server)["aof_rewrites"]) for server in self.running]

    def snapshots_since(self, before: List[int]) -> int:
        """The number of the server that has written the fewest."""
        return min(now - then for now, then in zip(self.snapshots(), before))


def file_bytes(setup: Setup) -> int:
    """The disk size: two snapshots, the log, and enough that no server runs low on space."""
    return 8 * setup.megabytes * MEGABYTE + (1 << 30)


def need_room(home: str, size: int) -> None:
    if shutil.disk_usage(home).free < size:
        raise OSError(f"{os.path.dirname(home)} needs {size / 1e9:.1f} GB; --dir names a folder")


@contextmanager
def created(contender: Contender, profile: Profile, setup: Setup, options: argparse.Namespace,
            home: str) -> Iterator[DelayedSystem]:
    """A system that is not started yet. Its files are deleted afterwards."""
    if not contender.is_quorate:
        # Random values cannot be compressed, and the attempt would only cost CPU time.
        contender = replace(contender, options=(*contender.options, "--rdbcompression", "no"))
    with tempfile.TemporaryDirectory(dir=home) as folder:
        system = measure.create(profile, contender, options, folder)
        system.size = setup.nodes
        yield system


def steady(servers: Servers, setup: Setup, seconds: float) -> Sample:
    """Returns latencies in milliseconds, the snapshots, and the MB/s of the busiest disk."""
    disks = [servers.system.disks[server].state for server in servers.running]
    time.sleep(min(SETTLE_SECONDS_MAX, seconds / 10))
    snapshots = servers.snapshots()
    before = [disk.bytes for disk in disks]

    report = servers.write(f"--rate={setup.rate}", f"--clients={STEADY_CLIENTS}",
                           f"--seconds={seconds}", seconds=seconds)
    if disks[0].bytes < setup.keys * setup.value:
        raise LoadFailed("the simulated disk has not seen all writes: the program must call write, "
                         "writev, pwrite64, pwritev64 or fwrite of a dynamically linked C library")

    written = max(disk.bytes - count for disk, count in zip(disks, before))
    return {**{name: time_us / 1e3 for name, time_us in report["latency_us"].items()},
            "rate": report["throughput"], "snapshots": servers.snapshots_since(snapshots),
            "megabytes_per_second": written / MEGABYTE / report["seconds"]}


def flushes(servers: Servers, setup: Setup, devices: List[LoopDisk]) -> Sample:
    """Counts the syncs and flushes of all servers, for an interval between two snapshots."""
    before = servers.snapshots()
    parts = 8
    for part in range(INTERVALS_MAX * parts):
        if servers.snapshots_since(before) >= SNAPSHOTS_BEFORE_COUNTING:
            break
        servers.write(f"--requests={setup.interval_requests // parts + 1}", f"--seed={part}")
    else:
        raise LoadFailed("a server has written too few snapshots")

    def counts() -> List[int]:
        return [sum(servers.system.disks[server].state.syncs for server in servers.running),
                sum(devices[server].flushes() for server in servers.running)]

    first = counts()
    servers.write(f"--requests={setup.interval_requests}")
    syncs, flushed = (now - then for now, then in zip(counts(), first))
    if not syncs:
        raise LoadFailed("no sync was counted")
    return {"syncs": syncs, "flushes": flushed, "flushes_per_sync": flushed / syncs}


def sample(load: str, contender: Contender, options: argparse.Namespace, home: str,
           results: LatencyResults) -> Sample:
    setup = steady_plan.setup_of(options)
    seconds = steady_plan.pace_of(options, setup).seconds
    profile = steady_plan.profile_of(options, setup) if load == STEADY else NO_DELAYS
    if load == FLUSHES:
        need_room(home, setup.nodes * file_bytes(setup))
    else:
        # Without snapshots, all writes stay in the log.
        logged = setup.megabytes * MEGABYTE + int(seconds * setup.rate * setup.value)
        is_kept = contender == steady_plan.NO_SNAPSHOTS
        need_room(home, setup.nodes * (logged if is_kept else 4 * setup.megabytes * MEGABYTE))

    with created(contender, profile, setup, options, home) as system, ExitStack() as stack:
        devices = [stack.enter_context(LoopDisk(system.data(server), file_bytes(setup)))
                   for server in range(setup.nodes if load == FLUSHES else 0)]
        stack.enter_context(system)
        results.versions = list(dict.fromkeys([*results.versions, system.version()]))
        servers = Servers(system, contender, setup)
        if load == STEADY:
            return steady(servers, setup, seconds)
        return flushes(servers, setup, devices)


def obstacle(load: str) -> str:
    """Why a load cannot run here, or ""."""
    return loop_disk.obstacle() if load == FLUSHES else ""


def run(load: str, options: argparse.Namespace, home: str, progress: Progress) -> LatencyResults:
    """The samples have the names of the systems. Every other round has them in reverse order."""
    contenders = steady_plan.contenders(options, load)
    rounds = steady_plan.pace_of(options, steady_plan.setup_of(options)).rounds
    results = LatencyResults()
    progress.expect(rounds * len(contenders))

    for number in range(1, rounds + 1):
        for contender in contenders[::1 if number % 2 else -1]:
            progress.step(f"{load}, round {number} of {rounds}, {contender.title}", "running")
            if contender.name in results.failures:
                continue
            try:
                found = sample(load, contender, options, home, results)
            except (*FAILURES, ReplyError) as error:
                results.fail(contender, str(error))
            else:
                results.samples.setdefault(contender.name, []).append(found)
    return results
