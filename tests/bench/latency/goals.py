"""Six ratios that summarize a profile, and their goals."""

from typing import List, NamedTuple, Optional, Tuple

from ..report.table import Table, figure
from . import loads
from .hardware import PROFILES, Profile
from .plan import BUILDS, GOAL_PROFILES, QUORATE, VALKEY, Cell, Contender
from .results import LatencyResults


class Goal(NamedTuple):
    title: str
    limit: float
    is_floor: bool = False

    @property
    def requirement(self) -> str:
        return f"at {'least' if self.is_floor else 'most'} {self.limit:g}"

    def is_met(self, value: Optional[float]) -> bool:
        return value is not None and (value >= self.limit if self.is_floor else value <= self.limit)


GOALS = (
    Goal("mixed: median GET at the leader / that of one client", 1.25),
    Goal("mixed: median SET at a follower / physical limit", 1.4),
    Goal("mixed: p99 while one disk stalls / p99 without", 2),
    Goal("50 clients, a tenth writes: throughput / Valkey's", 1.5, is_floor=True),
    Goal("50 clients, only SET: throughput / Valkey's", 0.9, is_floor=True),
    Goal("300 per second: CPU time / Valkey's", 3),
)


def divided(over: Optional[float], under: Optional[float]) -> Optional[float]:
    return over / under if over and under else None


def ratios(results: LatencyResults, profile: Profile, build: Contender) -> List[Optional[float]]:
    """The value for each of `GOALS`; None if a part of it was not measured."""
    def ours(load: loads.MixedLoad, name: str) -> Optional[float]:
        return results.median(Cell(profile, load, build), name)

    def beside_valkey(load: loads.MixedLoad, name: str) -> Optional[float]:
        return divided(ours(load, name), results.median(Cell(profile, load, VALKEY), name))

    # The writes during stalls are 0.5 % of all requests, so a common p99 would not show them.
    stalls = [divided(ours(load, name), ours(loads.MIXED, name))
              for load in loads.STALLS for name in ("get_p99", "set_p99")]
    return [divided(ours(loads.MIXED, "get_p50"), ours(loads.GET_ONE, "get_p50")),
            divided(ours(loads.MIXED_FOLLOWER, "set_p50"), profile.limit_ms(1)),
            None if None in stalls else max(filter(None, stalls)),
            beside_valkey(loads.FULL_MIXED, "rate"), beside_valkey(loads.FULL_SET, "rate"),
            beside_valkey(loads.QUIET, "cpu_us")]


def judge(results: LatencyResults) -> Tuple[Table, bool]:
    """The table, and whether this build meets all goals in the measured profiles that have goals.
    """
    columns = {(profile, build): ratios(results, profile, build)
               for name, profile in PROFILES.items() if name in results.round_trip_ms
               for build in BUILDS}
    columns = {key: values for key, values in columns.items() if key[1] == QUORATE or any(values)}
    table = Table("ratio", "goal", *(profile.name + ("" if build == QUORATE else ", other build")
                                     for profile, build in columns))
    verdicts = []
    for row, goal in enumerate(GOALS):
        cells = []
        for (profile, build), values in columns.items():
            cells.append(figure(values[row]))
            if build == QUORATE and profile in GOAL_PROFILES:
                verdicts.append(goal.is_met(values[row]))
                cells[-1] += " (missed)" if values[row] and not verdicts[-1] else ""
        table.add(goal.title, goal.requirement, *cells)
    return table, bool(verdicts) and all(verdicts)
