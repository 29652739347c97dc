"""Selects the combinations of profile, load and system, and how long each is measured."""

import argparse
import math
from dataclasses import dataclass
from typing import List, NamedTuple, Tuple

from developer.command_options import UsageError

from ..rounds import Pace
from . import loads
from .hardware import CLOUD, MIDWAY, PROFILES, STALL_INTERVAL_SECONDS, ZONES, Profile
from .loads import MixedLoad

FULL = Pace(rounds=3, seconds=1.0)
QUICK = Pace(rounds=3, seconds=0.4)


@dataclass(frozen=True)
class Contender:
    """A row of the tables. Contenders with the same program and options share their servers."""

    name: str
    title: str
    # "quorate", "other-build", or a package of `developer.servers`.
    program: str
    options: Tuple[str, ...] = ()
    has_wait_aof: bool = False

    @property
    def is_quorate(self) -> bool:
        return not self.program.endswith("-server")


def peers(title: str) -> List[Contender]:
    name = title.lower()
    program, always = name + "-server", ("--appendfsync", "always")
    return [
        Contender(name + "-waitaof", title + ", always, WAITAOF", program, always, True),
        Contender(name + "-always", title + ", always", program, always),
        Contender(name + "-everysec", title + ", everysec", program, ("--appendfsync", "everysec"))]


QUORATE = Contender("quorate", "quorate", "quorate")
OTHER_BUILD = Contender("other-build", "quorate, other build", "other-build")
CONTENDERS = {contender.name: contender for contender in (
    QUORATE, OTHER_BUILD, Contender("quorate-leases", "quorate, leases", "quorate", ("--leases",)),
    *peers("Valkey"), *peers("Redis"))}
VALKEY = CONTENDERS["valkey-always"]
README_COLUMNS = (QUORATE, CONTENDERS["valkey-waitaof"], VALKEY, CONTENDERS["valkey-everysec"])
BUILDS = (QUORATE, OTHER_BUILD)
GOAL_PROFILES = (CLOUD, ZONES)
USUAL_PROFILES = [profile for profile in PROFILES.values() if profile != MIDWAY]


class Cell(NamedTuple):
    profile: Profile
    load: MixedLoad
    contender: Contender

    @property
    def name(self) -> str:
        return f"{self.profile.name} {self.load.name} {self.contender.name}"


def is_for_goals(cell: Cell) -> bool:
    if cell.load in (loads.QUIET, loads.FULL_MIXED, loads.FULL_SET):
        return cell.contender in (*BUILDS, VALKEY)
    return cell.contender in BUILDS and cell.load in (
        loads.GET_ONE, loads.MIXED, loads.MIXED_FOLLOWER, *loads.STALLS)


def is_quick(cell: Cell) -> bool:
    """A short run has few stalls, and all peers only in the profile cloud."""
    profile, load, contender = cell
    is_compared = load.stalled == 0 and contender in README_COLUMNS
    has_stalls = profile in GOAL_PROFILES and (contender in BUILDS or is_compared)
    if load.stalled is not None and not has_stalls:
        return False
    return profile == CLOUD or contender in (*BUILDS, VALKEY)


def cells(options: argparse.Namespace) -> List[Cell]:
    """The cells, ordered by profile and load."""
    only, has_goals_only = set(options.only), options.section == "goals"
    unknown = only - set(loads.BY_NAME) - set(CONTENDERS)
    if unknown:
        raise UsageError(f"--only: is {min(unknown)}, must be a load ({', '.join(loads.BY_NAME)}) "
                         f"or a system ({', '.join(CONTENDERS)})")
    if OTHER_BUILD.name in only and not options.against:
        raise UsageError("--only other-build needs --against")
    if options.write_docs and (has_goals_only or only or options.profile not in ([], [CLOUD.name])):
        raise UsageError("--write-docs needs the section latency, with all profiles or cloud, and "
                         "no --only but steady and flushes")
    profiles = [profile for name, profile in PROFILES.items() if name in options.profile]

    def is_selected(cell: Cell) -> bool:
        return (cell.load.name in (only & set(loads.BY_NAME) or loads.BY_NAME)
                and cell.contender.name in (only & set(CONTENDERS) or CONTENDERS)
                and (cell.contender != OTHER_BUILD or options.against is not None)
                # Replicas of Redis refuse writes.
                and (cell.contender.is_quorate or cell.load.server == 0)
                and (is_for_goals(cell) if has_goals_only else is_quick(cell) or not options.quick))

    found = list(filter(is_selected, (
        Cell(profile, load, contender)
        for profile in profiles or (GOAL_PROFILES if has_goals_only else USUAL_PROFILES)
        for load in loads.BY_NAME.values() for contender in CONTENDERS.values())))
    if not found:
        raise UsageError("--only: there is no measurement for this load and system")
    return found


def duration(cell: Cell, planned: List[Cell], seconds: float) -> float:
    """A load with stalls lasts whole intervals, and so does the load that it is compared with."""
    has_stalls = any(cell._replace(load=load) in planned for load in loads.STALLS)
    if has_stalls and cell.load in (loads.MIXED, *loads.STALLS):
        return math.ceil(seconds / STALL_INTERVAL_SECONDS) * STALL_INTERVAL_SECONDS
    # This load has few requests.
    return 2 * seconds if cell.load == loads.QUIET else seconds


def order(planned: List[Cell], round_number: int) -> List[Cell]:
    """Every other round has the systems of each load in reverse order."""
    names = list(loads.BY_NAME)
    return sorted(planned[::1 if round_number % 2 else -1],
                  key=lambda cell: names.index(cell.load.name))
