"""The systems, and what is measured with each."""

import argparse
from dataclasses import dataclass, replace
from typing import Dict, List

from developer.command_options import UsageError

from ..latency.hardware import CLOUD, MIDWAY, PROFILES, ZONES
from ..latency.loads import SET_ONE, MixedLoad
from ..latency.plan import Cell, Contender
from ..latency.systems import SERVERS


@dataclass(frozen=True)
class Place(MixedLoad):
    """Pages and jobs, on the machine of the server or one round trip away."""

    is_far: bool = False


FAR = [Place(f"far-{name.replace(' ', '-')}", f"far from {name}", server=server, is_far=True)
       for server, name in enumerate(("leader", "follower 1", "follower 2"))]
FAR_SERVER = Place("far", "far", is_far=True)
AT_FOLLOWER = Place("at-follower", "at a follower", server=1)
AT_LEARNER = Place("at-learner", "at the learner", server=SERVERS)
ZIPF_LEADER = MixedLoad("zipf-leader", "at the leader", distribution="zipf")
ZIPF_FOLLOWER = replace(ZIPF_LEADER, name="zipf-follower", title="at a follower", server=1)
ZIPF_LEARNER = replace(ZIPF_LEADER, name="zipf-learner", title="at the learner", server=SERVERS)
ZIPF = (ZIPF_LEADER, ZIPF_FOLLOWER, ZIPF_LEARNER)
# The frozen follower gets its next lease only much later, so the other one is killed.
FROZEN = MixedLoad("frozen", "a follower is frozen", server=1)
KILLED = MixedLoad("killed", "a follower is killed", server=2)
FAULTS = (FROZEN, KILLED)

HOLDER_FLAG = "--local-reads"
VALKEY = Contender("valkey", "one Valkey", "valkey-server", ("--appendfsync", "everysec"))
DEFAULTS = Contender("quorate", "defaults", "quorate")
HOLDERS = Contender("holders", "three holders", "quorate", (HOLDER_FLAG,))
LEARNER = Contender("learner", "a learner as holder", "quorate", ("--leases",))
LOADS: Dict[Contender, List[MixedLoad]] = {
    VALKEY: [FAR_SERVER],
    DEFAULTS: [*FAR[:2], AT_FOLLOWER, SET_ONE],
    HOLDERS: [SET_ONE, *FAR, AT_FOLLOWER, ZIPF_LEADER, ZIPF_FOLLOWER, *FAULTS],
    LEARNER: [AT_LEARNER, ZIPF_LEARNER],
}
NAMES = [contender.name for contender in LOADS]


def cells(options: argparse.Namespace) -> List[Cell]:
    if unknown := set(options.only) - set(NAMES):
        raise UsageError(f"--only: is {min(unknown)}, must be a system ({', '.join(NAMES)})")
    if options.against or options.picture:
        raise UsageError("application takes no --against and --picture")
    profiles = [PROFILES[name] for name in dict.fromkeys(options.profile)]
    return [Cell(profile, load, contender) for profile in profiles or (CLOUD, MIDWAY, ZONES)
            for contender, loads in LOADS.items() if contender.name in (options.only or NAMES)
            for load in loads]
