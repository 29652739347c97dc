"""The tables and the chart. Each has the physical limit beside the systems."""

import argparse
from pathlib import Path
from typing import Dict, List, Optional, Tuple

from ..report import documents, pages, picture
from ..report.table import Table, figure, rate, spread
from . import goals, loads
from .hardware import CLOUD, PROFILES, Profile
from .loads import MixedLoad
from .plan import CONTENDERS, README_COLUMNS, Cell
from .results import LatencyResults

LIMIT = "physical limit"
MEDIANS = "median GET / SET, ms"
THROUGHPUT = "50 clients, per second"
# Below this share of a fixed rate, a queue grows, and latencies only show the length of the run.
RATE_SHARE_MIN = 0.8

# The figures in one cell of a table, each with its load.
Column = List[Tuple[MixedLoad, str]]


def get_and_set(load: MixedLoad, percentile: str) -> Column:
    return [(load, "get_" + percentile), (load, "set_" + percentile)]


TABLES: Dict[str, Dict[str, Column]] = {
    MEDIANS: {
        "one client": [(loads.GET_ONE, "get_p50"), (loads.SET_ONE, "set_p50")],
        **{load.title: get_and_set(load, "p50")
           for load in (loads.MIXED, loads.MIXED_FOLLOWER, loads.MIXED_SHARED)}},
    "p99 of GET / SET, ms": {
        load.title: get_and_set(load, "p99") for load in (loads.MIXED, *loads.STALLS)},
    THROUGHPUT: {
        load.title: [(load, "rate")]
        for load in (loads.FULL_SET, loads.FULL_MIXED, loads.FULL_FOLLOWER, loads.FULL_SHARED)},
    "cost": {
        "300 per second: CPU µs per request": [(loads.QUIET, "cpu_us")],
        "one client: syncs per SET": [(loads.SET_ONE, "syncs_per_write")],
        "mixed: syncs per second": [(loads.MIXED, "syncs_per_second")],
        "only SET: syncs per second": [(loads.FULL_SET, "syncs_per_second")]},
}
PANELS = (
    ("50 clients, a tenth writes: requests per second, more is better", loads.FULL_MIXED, "rate"),
    ("50 clients, only SET: requests per second, more is better", loads.FULL_SET, "rate"),
    ("GET at 5,000 requests per second: median in ms, less is better", loads.MIXED, "get_p50"),
    ("SET at 5,000 requests per second: median in ms, less is better", loads.MIXED, "set_p50"),
    ("SET while the leader's disk stalls: p99 in ms, less is better", loads.STALLS[0], "set_p99"),
    ("300 requests per second: CPU µs per request, less is better", loads.QUIET, "cpu_us"),
)
README_ROWS = (
    ("`SET` per second, 50 clients", loads.FULL_SET, "rate"),
    ("requests per second, a tenth of them writes", loads.FULL_MIXED, "rate"),
    ("p99 of `SET` while the leader's disk stalls, ms", loads.STALLS[0], "set_p99"),
    ("median `GET` of one client on the leader's machine, ms", loads.GET_ONE, "get_p50"),
)


def limit(profile: Profile, load: MixedLoad, name: str) -> Optional[float]:
    """The best possible value of a figure, if a majority confirms each request."""
    if name == "rate":
        return 1e3 * load.in_flight / profile.limit_ms(load.write_percent / 100)
    if name == "syncs_per_write":
        return 2 / load.in_flight
    return {"get": profile.limit_ms(0), "set": profile.limit_ms(1)}.get(name.partition("_")[0])


def number(value: Optional[float]) -> str:
    return rate(value) if value is None or value >= 100 else figure(value, 2 if value < 10 else 1)


def shown(results: LatencyResults, cell: Cell, name: str) -> str:
    if cell.name in results.failures:
        return "failed"
    reached = results.median(cell, "rate")
    if cell.load.rate and reached and reached < RATE_SHARE_MIN * cell.load.rate:
        return "overloaded"
    return number(results.median(cell, name)) + spread(results.values(cell, name))


def joined(parts: List[str]) -> str:
    is_one_word = len(set(parts)) == 1 and not parts[0][0].isdigit()
    return parts[0] if is_one_word else " / ".join(parts)


def tables(results: LatencyResults, profiles: List[Profile]) -> List[Table]:
    """The tables that have results, with a section for each profile."""
    found = []
    for title, columns in TABLES.items():
        table = Table(title, *columns)
        for profile in profiles:
            rows = [[contender.title, *(
                joined([shown(results, Cell(profile, load, contender), name)
                        for load, name in column]) for column in columns.values())]
                    for contender in CONTENDERS.values()]
            rows = [row for row in rows if set(row[1:]) != {"-"}]
            if rows:
                table.heading(profile.name)
                table.rows += rows
                table.add(LIMIT, *(joined([number(limit(profile, *part)) for part in column])
                                   for column in columns.values()))
        found.append(table)
    return [table for table in found if table.rows]


def readme_rows(results: LatencyResults) -> Table:
    """The figures of the profile cloud, without their spread."""
    table = Table("", *(contender.title for contender in README_COLUMNS))
    for title, load, name in README_ROWS:
        table.add(title, *(shown(results, Cell(CLOUD, load, contender), name).partition(" ±")[0]
                           for contender in README_COLUMNS))
    return table


def chart(results: LatencyResults, profile: Profile) -> str:
    panels = []
    for title, load, name in PANELS:
        cells = [Cell(profile, load, contender) for contender in CONTENDERS.values()]
        bars = [picture.Bar(cell.contender.title, value, shown(results, cell, name),
                            "ours" if cell.contender.is_quorate else "theirs")
                for cell in cells if (value := results.median(cell, name))]
        best = limit(profile, load, name)
        if bars and best:
            bars.append(picture.Bar(LIMIT, best, number(best), "limit"))
        panels.append((title, bars))
    return picture.draw_panels(f"Three servers in the simulated profile {profile.name}", panels)


def notes(results: LatencyResults) -> List[str]:
    round_trips = ", ".join(f"{time:.2f} ms in {name}"
                            for name, time in results.round_trip_ms.items())
    failed: Dict[str, List[str]] = {}
    for name, reason in results.failures.items():
        failed.setdefault(reason, []).append(name)
    return [f"{', '.join(results.versions)}. {results.method}",
            f"The delays are simulated. An idle link had a round trip of {round_trips}.",
            *(f"Not measured: {', '.join(names)}: {reason}" for reason, names in failed.items())]


def publish(results: LatencyResults, options: argparse.Namespace) -> bool:
    """Prints and saves the results. Returns whether the run has passed."""
    if options.json:
        results.write(options.json)
    profiles = [profile for name, profile in PROFILES.items() if name in results.round_trip_ms]
    summary, meets_goals = goals.judge(results)
    others = [profile for profile in profiles if profile != CLOUD]
    pages.publish("cloud", tables(results, [CLOUD]), [], options)
    other_tables = tables(results, others)
    main_tables = [table for table in other_tables if table.head[0] in (MEDIANS, THROUGHPUT)]
    pages.show(main_tables)
    pages.show([*(table for table in other_tables if table not in main_tables), summary])
    pages.publish("conditions", [], notes(results), options)
    if options.picture:
        Path(options.picture).write_text(chart(results, profiles[0]), encoding="utf-8")
    if options.write_docs:
        Path(documents.PICTURE).write_text(chart(results, CLOUD), encoding="utf-8")
        documents.put_in_readme(readme_rows(results))
    if options.write_docs and others:
        # The profile cloud can be measured again without these.
        documents.put("profiles", "\n\n".join(
            [*(table.markdown() for table in main_tables), *notes(results)]))
    return not results.failures and (meets_goals or not options.gate)
