"""What a request costs in this build, beside the other build."""

import statistics
from typing import List, Optional, Sequence

from ..loads import Load
from ..results import Results
from ..variants import OTHER_BUILD, QUORATE
from .table import Table, figure, spread, within_spread

# The title and the decimal places of each figure.
COSTS = {"cpu": ("CPU µs", 1), "instructions": ("instructions", 0),
         "system_calls": ("system calls", 2), "switches": ("thread switches", 3)}
MISSING = {
    "instructions": "Instructions were not counted: that needs perf and hardware counters. "
                    "`./run.py bench instructions` uses valgrind instead.",
    "system_calls": "System calls were not counted: that needs perf, and access to tracepoints.",
}


def cost(results: Results, load: Load, variant: str, name: str) -> Optional[float]:
    cell = results.cells.get((load.name, variant))
    if not cell:
        return None
    return cell.counts.get(name) if name in MISSING else cell.median(name)


def speedup(results: Results, load: Load) -> Optional[float]:
    """The throughput of this build, divided by that of the other one."""
    ours, other = (cost(results, load, variant.name, "rate") for variant in (QUORATE, OTHER_BUILD))
    return ours / other if ours and other else None


def cpu_ratio(results: Results, load: Load) -> str:
    """The CPU time of this build, divided by that of the other one in the same round."""
    ours, other = (results.values(load.name, variant.name, "cpu")
                   for variant in (QUORATE, OTHER_BUILD))
    rounds = [over / under for over, under in zip(ours, other) if under]
    return within_spread(statistics.median(rounds), rounds) + spread(rounds) if rounds else "-"


def _counted(results: Results, loads: Sequence[Load]) -> List[str]:
    return [name for name in COSTS
            if any(cost(results, load, QUORATE.name, name) is not None for load in loads)]


def table(results: Results, loads: Sequence[Load]) -> Table:
    names, has_other = _counted(results, loads), any(speedup(results, load) for load in loads)

    def cell(load: Load, name: str) -> str:
        ours, other = (figure(cost(results, load, variant.name, name), COSTS[name][1])
                       for variant in (QUORATE, OTHER_BUILD))
        return f"{ours} ({other})" if has_other else ours

    made = Table("all nodes, per request" + " (other build)" * has_other,
                 *(COSTS[name][0] for name in names),
                 *["CPU / other", "throughput / other"] * has_other)
    for load in loads:
        if results.cells.get((load.name, QUORATE.name)):
            made.add(load.title, *(cell(load, name) for name in names),
                     *[cpu_ratio(results, load), figure(speedup(results, load))] * has_other)
    return made


def notes(results: Results, loads: Sequence[Load]) -> List[str]:
    """Names the other build, and what could not be counted."""
    names, other = _counted(results, loads), results.settings.get("other_build")
    return [*([other] if other else []),
            *(text for name, text in MISSING.items() if names and name not in names)]
