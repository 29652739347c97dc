"""The tables: all figures, and a summary with the goals."""

import argparse
from typing import Callable, List, Optional, Tuple

from ..latency.goals import Goal, divided
from ..latency.hardware import PROFILES, Profile
from ..latency.loads import SET_ONE, MixedLoad
from ..latency.plan import Cell, Contender
from ..latency.report import notes
from ..latency.results import LatencyResults
from ..report import pages
from ..report.table import Table, figure, spread
from . import plan
from .plan import DEFAULTS, HOLDERS, LEARNER, VALKEY

GOALS = (
    Goal("page at a holder / Valkey's", 0.4),
    Goal("page far from any of three holders / Valkey's", 1.35),
    Goal("median SET with three holders / without", 1.15),
    Goal("Zipf: reads that neither wait nor send, %", 60, is_floor=True),
    Goal("pause of writes after a holder fails, election timeouts", 1.5),
    Goal("number of such pauses", 1),
)
HEADINGS = {"page": "page, ms", "job": "job, ms", "set_p50": "median at the leader, ms",
            "local_reads": "Zipf: reads that neither wait nor send, %",
            "pause": "pause of writes, election timeouts"}


def figures(results: LatencyResults, profile: Profile) -> List[Optional[float]]:
    """The worst value for each of `GOALS`; None if a part of it was not measured."""
    def value(contender: Contender, load: MixedLoad, name: str) -> Optional[float]:
        return results.median(Cell(profile, load, contender), name)

    def of_holders(worst: Callable[[List[float]], float], name: str,
                   *loads: MixedLoad) -> Optional[float]:
        values = [value(HOLDERS if load in plan.LOADS[HOLDERS] else LEARNER, load, name)
                  for load in loads]
        known = [each for each in values if each is not None]
        return worst(known) if known == values else None

    valkey = value(VALKEY, plan.FAR_SERVER, "page")
    return [divided(of_holders(max, "page", plan.AT_FOLLOWER, plan.AT_LEARNER), valkey),
            divided(of_holders(max, "page", *plan.FAR), valkey),
            divided(value(HOLDERS, SET_ONE, "set_p50"), value(DEFAULTS, SET_ONE, "set_p50")),
            of_holders(min, "local_reads", *plan.ZIPF),
            of_holders(max, "pause", *plan.FAULTS), of_holders(max, "pauses", *plan.FAULTS)]


def judge(results: LatencyResults, profiles: List[Profile]) -> Tuple[Table, bool]:
    """The table, and whether all goals are met."""
    table, verdicts = Table("worst case", "goal", *(profile.name for profile in profiles)), []
    for goal, values in zip(GOALS, zip(*(figures(results, profile) for profile in profiles))):
        verdicts += [goal.is_met(value) for value in values]
        cells = [figure(value, 0 if isinstance(goal.limit, int) else 2)
                 + ("" if value is None or goal.is_met(value) else " (missed)") for value in values]
        if set(values) != {None}:
            table.add(goal.title, goal.requirement, *cells)
    return table, bool(verdicts) and all(verdicts)


def details(results: LatencyResults, profiles: List[Profile]) -> Table:
    table = Table("servers and client", *(profile.name for profile in profiles))
    for name, heading in HEADINGS.items():
        rows = [[f"{contender.title}: {load.title}",
                 *(figure(results.median(Cell(profile, load, contender), name))
                   + spread(results.values(Cell(profile, load, contender), name))
                   for profile in profiles)]
                for contender, loads in plan.LOADS.items() for load in loads
                if name != "set_p50" or load == SET_ONE]
        if measured := [row for row in rows if set(row[1:]) != {"-"}]:
            table.heading(heading)
            table.rows += measured
    return table


def publish(results: LatencyResults, options: argparse.Namespace) -> bool:
    """Prints and saves the results. Returns whether the run has passed."""
    if options.json:
        results.write(options.json)
    profiles = [profile for name, profile in PROFILES.items() if name in results.round_trip_ms]
    summary, meets_goals = judge(results, profiles)
    pages.publish("application", [details(results, profiles)], notes(results), options)
    if summary.rows:
        pages.show([summary])
    return not results.failures and (meets_goals or not options.gate)
