"""`run.py bench scaling`: the cost of a write with more keys, connections, data and nodes.

Each of these dimensions is measured separately, in several steps. Each step has its own cluster
(except for connections, which share one). All clusters are running, and the steps are measured
alternately. The cost is the CPU time of all nodes, because other programs affect it least. It may
be at most 15 % higher than in the first step, or 80 % for five nodes.
"""

import contextlib
import os
from dataclasses import dataclass, replace
from typing import Callable, Dict, List, Sequence, Tuple

from . import rounds
from .compare import prepare_generator
from .loads import SET_64, Load
from .progress import Progress
from .report.table import Table, figure, mebibytes, milliseconds, rate, spread, within_spread
from .results import Results
from .systems.quorate import NODES, Quorate
from .systems.system import System
from .variants import Cell, Variant

KEY_BYTES = 16
GROWTH_MAX = 1.15
FIVE_NODES_MAX = 1.8

# The cost of a step, calculated from CPU seconds per million operations.
Cost = Callable[[float, Load], float]


def per_operation(cpu: float, _: Load) -> float:
    return cpu


def per_byte(cpu: float, load: Load) -> float:
    """The cost per million kibibytes of keys and values."""
    return cpu * 1024.0 / (KEY_BYTES + load.value_bytes)


@dataclass(frozen=True)
class Step:
    """A load, and the name of the cluster that gets it. Steps can share a cluster."""

    title: str
    load: Load
    system: str
    nodes: int = NODES

    @property
    def cell(self) -> Cell:
        return self.load, Variant(self.system, self.title, self.system)


@dataclass(frozen=True)
class Dimension:
    """Steps whose costs are compared with that of the first one."""

    name: str
    steps: Tuple[Step, ...]
    cost: Cost = per_operation
    growth_max: float = GROWTH_MAX


def _step(title: str, system: str, nodes: int = NODES, **changes: int) -> Step:
    name = "-".join([SET_64.name, *("%s-%d" % change for change in changes.items())])
    return Step(title, replace(SET_64, name=name, **changes), system, nodes)


def dimensions(is_quick: bool) -> Sequence[Dimension]:
    """All dimensions. A short run has fewer keys."""
    keys = (10_000, 100_000, 1_000_000) if is_quick else (10_000, 100_000, 1_000_000, 5_000_000)
    return (
        Dimension("keys", tuple(
            _step("{:,} keys".format(count), "keys-%d" % count, keys=count) for count in keys)),
        Dimension("connections", tuple(
            _step("%d connections" % count, "connections", connections=count, pipeline=16)
            for count in (10, 50, 200, 1_000))),
        Dimension("values", tuple(
            _step("%d bytes" % count, "values-%d" % count, value_bytes=count, keys=20_000)
            for count in (16, 256, 1_024, 4_096)), per_byte),
        Dimension("nodes", (_step("3 nodes", "nodes-3"), _step("5 nodes", "nodes-5", nodes=5)),
                  growth_max=FIVE_NODES_MAX),
    )


def run(program: str, dimension: Dimension, pace: rounds.Pace, home: str, options: List[str],
        progress: Progress) -> Results:
    """Starts the clusters of a dimension, measures them, and stops them."""
    results, clusters = Results(), {step.system: step.nodes for step in dimension.steps}
    prepare_generator(results)
    with contextlib.ExitStack() as stack:
        systems: List[System] = [
            Quorate(os.path.join(home, name), program, name, options, nodes)
            for name, nodes in clusters.items()]
        started: Dict[str, System] = rounds.start(systems, results, progress, stack)
        cells = [step.cell for step in dimension.steps if step.system in started]
        rounds.Rounds(started, cells, pace, results, progress, home).run()
    return results


def show(dimension: Dimension, results: Results) -> "tuple[Table, List[str]]":
    """Returns a table with a row for each step, and the steps that are too expensive or failed."""
    unit = "byte" if dimension.cost is per_byte else "SET"
    table = Table(dimension.name, "per second", "p99 ms", "CPU µs per SET",
                  "per %s / first row" % unit, "MiB per node")
    first, too_much = None, []
    first_rounds: List[float] = []
    for step in dimension.steps:
        cell = results.cells.get((step.load.name, step.system))
        if not cell:
            table.add(step.title, "failed", *["-"] * 4)
            too_much.append("%s: not measured" % step.title)
            continue
        cpu = cell.median("cpu")
        cost = dimension.cost(cpu, step.load)
        if first is None:
            first = cost
            first_rounds = cell.values("cpu")
        if cost > dimension.growth_max * first:
            too_much.append("%s: costs %.2f times as much as the first row, over its limit" % (
                step.title, cost / first))
        memory = results.footprints[step.system].loaded_bytes
        table.add(step.title, rate(cell.median("rate")) + spread(cell.values("rate")),
                  milliseconds(cell.median("p99")) + spread(cell.values("p99")),
                  figure(cpu) + spread(cell.values("cpu")),
                  within_spread(cost / first, cell.values("cpu"), first_rounds),
                  mebibytes(max(memory)))
    return table, too_much
