"""The options of the two loads with a real amount of data: `steady` and `flushes`."""

import argparse
from dataclasses import dataclass, replace
from typing import List

from developer.command_options import UsageError, at_least

from ..rounds import Pace
from . import plan
from .hardware import PROFILES, Profile
from .plan import Contender

STEADY, FLUSHES = LOADS = ("steady", "flushes")
MEGABYTE = 1_000_000
# The default of `snapshot-bytes`.
SNAPSHOT_BYTES_MIN = 64 << 20
# The steady load lasts for this many intervals between two snapshots of quorate.
INTERVALS = 2.5
# Without a delay in the network, the latencies show only the disks.
DISKS_ONLY = Profile("disks", 1.0, 0.0)

NO_SNAPSHOTS = Contender("quorate-no-snapshots", "quorate, no snapshots", "quorate",
                         ("--snapshot-bytes", "1024g"))
CONTENDERS = {plan.QUORATE.name: plan.QUORATE, NO_SNAPSHOTS.name: NO_SNAPSHOTS, **plan.CONTENDERS}
USUAL = (plan.QUORATE, NO_SNAPSHOTS, plan.OTHER_BUILD, plan.VALKEY)


@dataclass(frozen=True)
class Setup:
    """Each field is an option."""

    megabytes: int = 300
    value: int = 4_000
    rate: int = 2_500
    bandwidth: int = 125
    nodes: int = 3
    down: int = 0

    @property
    def keys(self) -> int:
        return self.megabytes * MEGABYTE // self.value

    @property
    def interval_requests(self) -> int:
        """About the number of writes between two snapshots of quorate."""
        return max(2 * self.megabytes * MEGABYTE, SNAPSHOT_BYTES_MIN) // self.value


HELP = {"megabytes": "the size of the data", "value": "the bytes of a value",
        "rate": "steady: writes per second", "bandwidth": "steady: MB per second of each disk",
        "nodes": "the number of servers", "down": "followers that are killed before the load"}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of latency --only steady and --only flushes")
    for name, text in HELP.items():
        default = getattr(Setup(), name)
        group.add_argument("--" + name, metavar="N", type=at_least(min(default, 1)),
                           help=f"{text} (default {default})")


def is_named(options: argparse.Namespace) -> bool:
    """Whether --only selects these loads, instead of the short ones."""
    return options.section == "latency" and any(name in options.only for name in LOADS)


def loads(options: argparse.Namespace) -> List[str]:
    """A complete run of the section latency has both."""
    if is_named(options):
        return [name for name in LOADS if name in options.only]
    is_partial = options.only or options.profile or options.quick or options.source
    return list(LOADS) if options.section == "latency" and not is_partial else []


def setup_of(options: argparse.Namespace) -> Setup:
    given = {name: getattr(options, name) for name in HELP if getattr(options, name) is not None}
    if given and not loads(options):
        raise UsageError(f"--{min(given)} needs latency --only steady or --only flushes")

    setup = Setup(**given)
    if setup.nodes not in (3, 5, 7):
        raise UsageError(f"--nodes: is {setup.nodes}, must be 3, 5 or 7")
    if setup.down > setup.nodes // 2:
        raise UsageError(f"--down: is {setup.down}, must be at most {setup.nodes // 2}")
    if setup.value > MEGABYTE:
        raise UsageError(f"--value: is {setup.value}, must be at most {MEGABYTE}")
    return setup


def check(options: argparse.Namespace) -> None:
    """Rejects what cannot be combined with --only steady or --only flushes."""
    unknown = set(options.only) - set(LOADS) - set(CONTENDERS)
    if unknown:
        raise UsageError(f"--only: is {min(unknown)}, must be {', '.join(LOADS)} or a system "
                         f"({', '.join(CONTENDERS)})")
    if plan.OTHER_BUILD.name in options.only and not options.against:
        raise UsageError("--only other-build needs --against")
    if options.source or options.json or options.picture or options.gate or options.quick:
        raise UsageError("steady and flushes take no --from, --json, --picture, --gate and --quick")
    if len(options.profile) > 1:
        raise UsageError("steady and flushes take only one --profile")
    if not all(contenders(options, load) for load in loads(options)):
        raise UsageError("--only: there is no measurement for this load and system")


def contenders(options: argparse.Namespace, load: str) -> List[Contender]:
    named = [contender for name, contender in CONTENDERS.items() if name in options.only]
    return [contender for contender in named or USUAL
            if (contender != plan.OTHER_BUILD or options.against)
            # Flushes are counted after the second snapshot.
            and (contender != NO_SNAPSHOTS or load == STEADY)]


def profile_of(options: argparse.Namespace, setup: Setup) -> Profile:
    delays = PROFILES[options.profile[0]] if options.profile else DISKS_ONLY
    return replace(delays, megabytes_per_second=setup.bandwidth)


def pace_of(options: argparse.Namespace, setup: Setup) -> Pace:
    """In a complete run, --rounds and --seconds are for the short loads."""
    usual = Pace(1, max(1, round(INTERVALS * setup.interval_requests / setup.rate)))
    if not is_named(options):
        return usual
    return Pace(options.rounds or usual.rounds, options.seconds or usual.seconds)
