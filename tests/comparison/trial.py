"""One run of a plan with one program: fill, one round of work for each event, and a check."""

import concurrent.futures
import contextlib
import functools
import resource
import shutil
import signal
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Optional

from developer import build

from . import progress
from .client import Site
from .connections import Route, SharedConnection
from .distance import Distance
from .loads import LOADS
from .machine import Skipped
from .nodes import Node, NodeFailed, Nodes, PreviousFailed, Program
from .observer import REFUSED_WRITE, Observer
from .outcome import Outcome
from .plan import FREEZES, Disk, Event, Plan
from .verdict import ETCD, VALKEY

# Not TMPDIR: files in memory would count for the control groups.
FOLDER = Path(build.REPOSITORY, "target", "comparison")
# A disk is thawed when the round is done, or after far more than ten failovers.
FROZEN_SECONDS_MAX = 60.0
# A single server can only wait for its disk.
FROZEN_ALONE_SECONDS = 1.0
VERSION_SECONDS_MAX = 10.0
# At a distance, the loads begin each round from afar. Their thousands of round trips would take
# many minutes, so they continue from near after this time.
FAR_SECONDS = 3.0

Task = Callable[[], None]


class StartFailed(Exception):
    """A program has failed before any load."""


def run(program: Program, plan: Plan, logs: Optional[Path] = None) -> Outcome:
    """Copies the logs of the nodes to the folder `logs`."""
    _allow_connections(plan)
    try:
        return _run(program, plan, logs)
    except PreviousFailed as error:
        print(f"  {program.name} restarts in place of an upgrade. The release before it: {error}")
        return _run(program._replace(previous=program.path), plan, logs)


def _run(program: Program, plan: Plan, logs: Optional[Path]) -> Outcome:
    FOLDER.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as cleanup:
        distance = Distance(plan.distance_ms / 1000, cleanup) if plan.distance_ms else None
        site = Site(route=Route(distance))
        cleanup.enter_context(progress.reported(program.name, site.recorder))
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=FOLDER)))
        nodes = Nodes(program, plan, folder, cleanup)
        try:
            nodes.start()
        except (NodeFailed, OSError) as error:
            raise StartFailed(f"cannot start {program.name}: {error}") from error
        outcome = Trial(nodes, plan, site).run()
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
            for node in nodes.all:
                shutil.copy(node.log, logs)
        return outcome


def _allow_connections(plan: Plan) -> None:
    needed = 500 + sum(load.parameters.get(name, 0)
                       for load in plan.loads for name in ("clients", "readers", "idle"))
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit < needed:
        raise Skipped(f"{needed} open files: 'ulimit -Hn' is {limit}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))


class Trial:
    def __init__(self, nodes: Nodes, plan: Plan, site: Site) -> None:
        self._nodes = nodes
        self._plan = plan
        self._site = site
        self._recorder = self._site.recorder
        self._was_previous_full = False
        name = nodes.program.name
        self._observer = None if name == ETCD else Observer(self._site, plan.maxmemory)
        self._loads = [LOADS[load.name](load, plan, self._site) for load in plan.loads
                       if name != (VALKEY if load.name == "etcd" else ETCD)]

    def run(self) -> Outcome:
        try:
            self._phase("fill", self._by_role()[0], [load.fill for load in self._loads])
            if Event.UPGRADE in self._plan.events:
                self._disregard_previous()
            for node in self._nodes.all:
                if node.disk and self._plan.disk is Disk.SHARED:
                    node.disk.leave(self._plan.disk_left)
            for number, event in enumerate(self._plan.events):
                self._round(event, [functools.partial(load.work, number) for load in self._loads])
            self._phase("check", self._by_role()[0], [load.check for load in self._loads])
        except NodeFailed as error:
            self._recorder.died(str(error))
        finally:
            for load in self._loads:
                load.client.close()
        return self._recorder.outcome

    def _disregard_previous(self) -> None:
        """The previous release has stored the data. Keys that it has dropped would count later."""
        program, broken = self._nodes.program, self._recorder.outcome.broken_guarantees
        if program.previous != program.path:
            if broken:
                raise PreviousFailed(str(broken[0]))
            self._was_previous_full = self._recorder.outcome.amount_like(REFUSED_WRITE) > 0
            self._recorder.discard_phase()

    def _by_role(self) -> list[Node]:
        """All nodes, beginning with the one that the clients use."""
        leader = self._nodes.leader()
        return sorted(self._nodes.all, key=lambda node: (node is leader) == self._plan.at_follower)

    def _round(self, event: Event, work: Sequence[Task]) -> None:
        self._recorder.begin(event.value)
        if event in FREEZES:
            self._freeze(event, work)
        elif event in (Event.RESTART, Event.CRASH):
            # Clients cannot keep their connections to a node that restarts, so theirs goes first.
            number = signal.SIGTERM if event is Event.RESTART else signal.SIGKILL
            own, *others = self._by_role()
            self._nodes.restart(own, number)
            with self._working(event, own, work):
                for node in others:
                    self._nodes.restart(node, number)
        else:
            if event is Event.UPGRADE:
                self._upgrade()
            with self._working(event, self._by_role()[0], work):
                if event is Event.SNAPSHOT:
                    self._nodes.begin_snapshots()

    def _upgrade(self) -> None:
        """The loads pause: until the version increases, they would find the old faults."""
        leader, program = self._nodes.leader(), self._nodes.program
        is_new = program.previous != program.path
        version = leader.info()["cluster_version"] if is_new else ""
        first, *others = sorted(self._nodes.all, key=lambda node: node is leader)
        self._nodes.restart(first, signal.SIGTERM)
        with self._running("mixed releases", first, []):
            for node in others:
                self._nodes.restart(node, signal.SIGTERM)
            if is_new:
                # Not every build has a new version, and a full cluster postpones it.
                self._nodes.wait_until(lambda: first.info()["cluster_version"] != version,
                                       VERSION_SECONDS_MAX)
        if self._was_previous_full:
            # Its capacity holds until its last node has stopped.
            self._recorder.outcome.discard_like(REFUSED_WRITE)

    def _freeze(self, event: Event, work: Sequence[Task]) -> None:
        nodes, leader = self._by_role(), self._nodes.leader()
        followers = [node for node in nodes if node is not leader]
        frozen = followers[-1] if followers and event is Event.FROZEN_FOLLOWER else leader
        # A node must write its journal before it replies, so the clients use another one.
        own = next((node for node in nodes if node is not frozen), frozen)
        assert frozen.disk, "the plan asks for file systems"
        frozen.disk.set_frozen(True)
        with self._working(event, own, work) as is_done:
            try:
                seconds = FROZEN_SECONDS_MAX if followers else FROZEN_ALONE_SECONDS
                self._nodes.wait_until(is_done, seconds)
            finally:
                frozen.disk.set_frozen(False)
        self._nodes.await_ready(frozen)

    def _phase(self, name: str, node: Node, tasks: Sequence[Task]) -> None:
        with self._running(name, node, tasks):
            pass

    @contextlib.contextmanager
    def _working(self, event: Event, node: Node,
                 work: Sequence[Task]) -> Iterator[Callable[[], bool]]:
        """Runs a round. Only rounds have the distance and the shared connection."""
        site = self._site
        if self._plan.excess:
            # Valkey lacks these limits, and would do all that is asked.
            excess = None if self._nodes.program.name == VALKEY else self._plan.excess
            site.shared = SharedConnection(node.port, site.route, excess)
        site.route.stay_far(FAR_SECONDS)

        try:
            with self._running(event.value, node, work) as is_done:
                yield is_done
        finally:
            site.route.stay_far(0)
            if site.shared:
                site.shared.close()
            site.shared = None

    @contextlib.contextmanager
    def _running(self, name: str, node: Node,
                 tasks: Sequence[Task]) -> Iterator[Callable[[], bool]]:
        """Runs the tasks beside the block, which can ask whether they are done."""
        self._recorder.begin(name)
        self._site.port, self._site.etcd_port = node.port, node.etcd_port
        has_ended, was_served = threading.Event(), threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(tasks) + 1) as pool:
            try:
                loads = [pool.submit(task) for task in tasks]
                observers = []
                if self._observer:
                    observers.append(pool.submit(self._observer.run, was_served, has_ended))
                yield lambda: was_served.is_set() and all(load.done() for load in loads)
                self._await(loads)
                has_ended.set()
                self._await(observers)
            except BaseException:
                # This ends the calls in which the threads wait.
                self._site.is_over.set()
                for each in self._nodes.all:
                    each.kill()
                raise
        for load in self._loads:
            load.client.close()

    def _await(self, futures: Sequence["concurrent.futures.Future[None]"]) -> None:
        began = time.monotonic()
        while concurrent.futures.wait(futures, 0.1).not_done:
            self._nodes.check()
            if progress.is_overdue(began, self._recorder.served_at, time.monotonic()):
                raise NodeFailed("does not finish the loads")
        self._nodes.check()
        for future in futures:
            future.result()
