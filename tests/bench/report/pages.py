"""The short tables for docs/measurements, and the sentence about their method."""

import argparse
from typing import Any, Dict, List, Optional, Sequence

from ..loads import GET, GET_64, GET_ONE, SET, SET_64, SET_ONE, Load
from ..results import Results
from ..rounds import Pace
from ..systems.system import Route
from ..variants import BY_NAME, OTHER_BUILD
from . import documents
from .comparison import SPREAD_NOTE, disturbances
from .table import Table, figure, mebibytes, rate, spread


def method(machine: Dict[str, Any], pace: Optional[Pace], node_options: Sequence[str]) -> str:
    """Describes a run. `machine` is from `usage.Machine`."""
    text = f"{machine['cpu']}, cores: {machine['cores']}; "
    if pace is None:
        text += "one run."
    elif pace.rounds == 1:
        text += f"one round of {pace.seconds:g} s."
    else:
        text += f"medians of {pace.rounds} alternating rounds of {pace.seconds:g} s. {SPREAD_NOTE}"
    if node_options:
        text += f" The nodes had the options {' '.join(node_options)}."
    return " ".join([text, *disturbances(machine)])


def versions(results: Results) -> str:
    return ", ".join(dict.fromkeys(found.version for found in results.footprints.values())) + "."


def show(tables: List[Table], notes: Sequence[str] = ()) -> None:
    """Prints tables and notes, without changing a page."""
    for text in [*(table.text() for table in tables), *notes]:
        print("\n" + text)


def publish(part: str, tables: List[Table], notes: List[str], options: argparse.Namespace) -> None:
    """Prints tables and notes. With --write-docs, they also replace this part of their page."""
    show(tables, notes)
    if options.write_docs:
        documents.put(part, "\n\n".join([*(table.markdown() for table in tables), *notes]))


def comparison(results: Results) -> List[Table]:
    """Throughput, latency and memory, each with a row for each system."""
    def cell(load: Load, variant: str) -> str:
        found = results.cells.get((load.name, variant))
        if found is None:
            return "-"
        if found.failure is not None:
            return "failed"
        if load.is_alone:
            return figure(found.median("p50")) + spread(found.values("p50"))
        return rate(found.median("rate")) + spread(found.values("rate"))

    speed = Table("50 clients, per second", "SET", "GET", "SET, pipeline 64", "GET, pipeline 64")
    latency = Table("latency, ms", "one client: median SET", "median GET")
    memory = Table("memory of a server, MiB", "100,000 keys", "peak", "peak of a restart")
    for name, variant in BY_NAME.items():
        if variant == OTHER_BUILD or variant.route == Route.UNIX_SOCKET:
            continue
        speed.add(variant.title, *(cell(load, name) for load in (SET, GET, SET_64, GET_64)))
        latency.add(variant.title, cell(SET_ONE, name), cell(GET_ONE, name))
        used = results.footprints.get(name)
        if used is not None and cell(GET, name) != "failed":
            memory.add(variant.title, *(mebibytes(max(sizes, default=None)) for sizes in (
                used.loaded_bytes, used.peak_bytes, used.restart_peak_bytes)))
    for table in (speed, latency):
        table.rows = [row for row in table.rows if set(row[1:]) != {"-"}]
    return [table for table in (speed, latency, memory) if table.rows]
