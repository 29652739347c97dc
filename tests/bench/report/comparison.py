"""The tables of a comparison: results for each load, and resources of each system."""

from typing import Any, Dict, List, Optional

from .. import open_loop
from ..bare_disk import RECORD_BYTES
from ..loads import LOADS, Load
from ..measurement import median
from ..results import Results
from ..variants import BY_NAME, QUORATE, is_measured
from . import costs
from .table import Table, figure, mebibytes, milliseconds, rate, ratio

REASON_MAX = 150
# If other processes use more than this fraction of the cores, the results are marked.
BUSY_MAX = 0.1
# The same for other virtual machines. They stop a core for milliseconds, so less is noticeable.
STEAL_MAX = 0.02
SPREAD_NOTE = "± is the largest distance of a round from the median."


def loads(results: Results) -> Table:
    """A section for each load, and a row for each variant. The ratios are of throughputs, or of
    median latencies for loads with one client.
    """
    table = Table("load and system", "per second", "lowest to highest", "quorate / this", "p50 ms",
                  "p99 ms", "p99.9 ms", "CPU s/million", "of the leader", "busiest thread",
                  "bytes/request", "syncs/request")
    for load in LOADS:
        # Saved results can contain combinations that are not measured.
        rows = [name for wanted, name in results.cells
                if wanted == load.name and is_measured(BY_NAME[name], load)]
        if not rows:
            continue
        table.heading(load.title + (
            " (ratios of p50 latencies: below 1, quorate is faster)" if load.is_alone else ""))
        for name in sorted(rows, key=list(BY_NAME).index):
            table.add(*_row(results, load, name))
    return table


def _row(results: Results, load: Load, name: str) -> List[str]:
    cell, title = results.cells[load.name, name], BY_NAME[name].title
    if not cell:
        return [title, "failed"] + ["-"] * 10
    least, most = cell.spread("rate")
    compared = "p50" if load.is_alone else "rate"
    ours = results.median(load.name, QUORATE.name, compared)
    return [
        title, rate(cell.median("rate")), "%s to %s" % (rate(least), rate(most)),
        ratio(ours, cell.median(compared)), milliseconds(cell.median("p50")),
        milliseconds(cell.median("p99")), milliseconds(cell.median("p999")),
        figure(cell.median("cpu")), figure(cell.median("leader_cpu")),
        figure(cell.median("thread_cpu")), figure(cell.median("written"), 0),
        figure(cell.counts.get("syncs"), 3)]


def open_loops(results: Results) -> Table:
    """Latencies at 70 % of the maximum throughput of each system."""
    table = Table("open loop, SET", "maximum per second", "target", "replies", "p50 ms", "p99 ms",
                  "p99.9 ms", "lost")
    for name in results.open_loop:
        variant = BY_NAME[name]
        best, answered, p50, p99, p999, lost = (
            open_loop.figure(results, variant, figure_name)
            for figure_name in ("best", "rate", "p50", "p99", "p999", "lost"))
        asked = None if best is None else open_loop.SHARE * best
        table.add(variant.title, rate(best), rate(asked), rate(answered), milliseconds(p50),
                  milliseconds(p99), milliseconds(p999), figure(lost, 0))
    return table


def systems(results: Results) -> Table:
    """Resources. The memory is that of the largest server of each system."""
    table = Table("system, memory in MiB", "idle", "100,000 keys", "after all loads", "peak",
                  "idle CPU %", "first start s", "restart with data s", "peak after restart")
    for name, found in results.footprints.items():
        memory = [mebibytes(max(bytes_, default=None)) for bytes_ in (
            found.idle_bytes, found.loaded_bytes, found.after_bytes, found.peak_bytes,
            found.restart_peak_bytes)]
        table.add("%s (%s)" % (name, found.version), *memory[:4],
                  figure(found.idle_cpu_percent, 1), figure(found.start_seconds),
                  "failed" if found.restart_failure else figure(found.restart_seconds), memory[4])
    return table


def tables(results: Results) -> List[Table]:
    """All tables that have rows."""
    made = [loads(results), costs.table(results, LOADS), open_loops(results), systems(results)]
    return [table for table in made if table.rows]


def disturbances(machine: Dict[str, Any]) -> List[str]:
    """What makes the results of a run unreliable."""
    found = []
    if machine["busy_before"] > BUSY_MAX:
        found.append("Other programs were using the CPU just before the run.")
    # Results saved by earlier releases lack this.
    if machine.get("steal", 0.0) > STEAL_MAX:
        found.append("Other virtual machines took %.0f %% of the CPU time in this run."
                     % (100 * machine["steal"]))
    return found


def notes(results: Results) -> List[str]:
    """Notes about the conditions of the measurement."""
    machine, settings = results.machine, results.settings
    lines = ["%s, cores: %s; medians of %s interleaved rounds of %s s." % (
        machine["cpu"], machine["cores"], settings["rounds"], settings["seconds"])]
    if settings["rounds"] > 1:
        lines.append(SPREAD_NOTE)
    lines += disturbances(machine)
    bare = results.bare_disk_p50()
    if bare is not None:
        lines.append("A write of %d bytes and fdatasync on the same disk takes %.3f ms (p50), or"
                     " %.3f ms while three processes do this at the same time." % (
                         RECORD_BYTES, bare, median(results.bare_disk_three)))
    lines += ["Skipped: %s" % _in_short(what) for what in results.left_out]
    return lines + _failures(results)


def _failures(results: Results) -> List[str]:
    """A sentence for each variant or system that failed. The errors were already printed."""
    lines = []
    for name, variant in BY_NAME.items():
        cells = [(load, results.cells[load.name, name]) for load in LOADS
                 if (load.name, name) in results.cells]
        failed = [load.title for load, cell in cells if cell.failure is not None]
        if failed:
            lines.append("%s: no results, because %s failed." % (
                variant.title, "all loads" if len(failed) == len(cells) else "; ".join(failed)))
    return lines + ["%s did not restart with its data." % name
                    for name, found in results.footprints.items() if found.restart_failure]


def _in_short(why: str) -> str:
    """A shorter form of a message that was already printed."""
    return why.splitlines()[0].partition(";")[0][:REASON_MAX]
