"""The tables of the loads `steady` and `flushes`."""

import argparse
from typing import List

from ..report import pages
from ..report.table import Table, figure, rate, ratio, spread
from . import plan, steady_plan
from .plan import Contender
from .report import number
from .results import LatencyResults
from .steady_plan import CONTENDERS, NO_SNAPSHOTS, STEADY, Setup

PERCENTILES = {"p50": "median, ms", "p90": "p90", "p99": "p99", "p999": "p99.9", "max": "longest"}


def measured(results: LatencyResults) -> List[Contender]:
    return [contender for name, contender in CONTENDERS.items() if name in results.samples]


def steady_table(results: LatencyResults) -> Table:
    table = Table("", *PERCENTILES.values(), "SET per second", "snapshots", "disk, MB/s")
    for contender in measured(results):
        times = [number(results.median(contender, name)) + spread(results.values(contender, name))
                 for name in PERCENTILES]
        table.add(contender.title, *times, rate(results.median(contender, "rate")),
                  *(figure(results.median(contender, name), 0)
                    for name in ("snapshots", "megabytes_per_second")))
    return table


def p99_ratios(results: LatencyResults) -> List[str]:
    ours = results.median(plan.QUORATE, "p99")
    found = [f"{ratio(ours, results.median(contender, 'p99'))} of {title}"
             for contender, title in ((NO_SNAPSHOTS, "that without snapshots"),
                                      (plan.OTHER_BUILD, "the other build's"),
                                      (plan.VALKEY, "Valkey's"))
             if ours and contender.name in results.samples]
    return [f"The p99 of quorate is {', '.join(found)}."] if found else []


def flushes_table(results: LatencyResults) -> Table:
    table = Table("", "syncs", "device flushes", "flushes for each sync")
    for contender in measured(results):
        table.add(contender.title,
                  *(figure(results.median(contender, name), 0) for name in ("syncs", "flushes")),
                  figure(results.median(contender, "flushes_per_sync"))
                  + spread(results.values(contender, "flushes_per_sync")))
    return table


def conditions(load: str, setup: Setup, options: argparse.Namespace) -> str:
    text = f"{setup.nodes} servers" + (f", {setup.down} of them down," if setup.down else "")
    text += f" with {setup.megabytes:,} MB in values of {setup.value:,} bytes."
    if load != STEADY:
        return text

    profile = steady_plan.profile_of(options, setup)
    text += f" Simulated disks of {setup.bandwidth:,} MB/s that sync in {profile.sync_ms:g} ms"
    return text + (f", and a round trip of {profile.round_trip_ms:g} ms."
                   if profile.round_trip_ms else ".")


def publish(load: str, results: LatencyResults, options: argparse.Namespace) -> bool:
    """Prints the results. Returns whether everything was measured."""
    setup = steady_plan.setup_of(options)
    failures = [f"Not measured: {name}: {reason}" for name, reason in results.failures.items()]
    if failures:
        pages.show([(steady_table if load == STEADY else flushes_table)(results)], failures)
        return False

    pace = steady_plan.pace_of(options, setup)
    how = pages.method(options.machine.describe(), pace if load == STEADY else None,
                       options.options)
    if load != STEADY and pace.rounds > 1:
        how = how.replace("one run", f"medians of {pace.rounds} alternating runs")
    notes = [f"{conditions(load, setup, options)} {', '.join(results.versions)}. {how}"]
    if load == STEADY:
        pages.publish(load, [steady_table(results)], p99_ratios(results) + notes, options)
    else:
        pages.publish(load, [flushes_table(results)], notes, options)
    return True
