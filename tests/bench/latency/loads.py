"""Loads that mix reads and writes."""

from dataclasses import dataclass, replace
from typing import Optional

from ..loads import Load


@dataclass(frozen=True)
class MixedLoad(Load):
    """SETs and GETs. Server 0 is the leader at the start of the load; 1 and 2 are followers."""

    verb: str = "set"
    keys: int = 10_000
    distribution: str = "uniform"
    write_percent: int = 10
    # Requests per second. None: a client sends its next request when it has the reply.
    rate: Optional[int] = None
    # The server of the clients.
    server: int = 0
    # The server whose disk stalls.
    stalled: Optional[int] = None

    @property
    def mix(self) -> str:
        weights = {"set": self.write_percent, "get": 100 - self.write_percent}
        return ",".join(f"{verb}={weight}" for verb, weight in weights.items() if weight)


GET_ONE = MixedLoad("get-one", "GET, one client", connections=1, write_percent=0)
SET_ONE = MixedLoad("set-one", "SET, one client", connections=1, write_percent=100)
QUIET = MixedLoad("quiet", "300 per second", connections=20, rate=300)
MIXED = MixedLoad("mixed", "mixed", connections=200, rate=5_000)
MIXED_FOLLOWER = replace(MIXED, name="mixed-follower", title="mixed, at a follower", server=1)
MIXED_SHARED = replace(MIXED, name="mixed-shared", title="mixed, one connection", connections=1,
                       pipeline=200)
STALLS = [replace(MIXED, name="stall-" + name.replace(" ", "-"), title=name + " stalls",
                  stalled=server)
          for server, name in enumerate(("leader", "follower 1", "follower 2"))]
FULL_MIXED = MixedLoad("full-mixed", "a tenth writes")
FULL_SET = MixedLoad("full-set", "only SET", write_percent=100)
FULL_FOLLOWER = MixedLoad("full-follower", "a tenth, at a follower", server=1)
FULL_SHARED = MixedLoad("full-shared", "a tenth, one connection", connections=1, pipeline=50)

BY_NAME = {load.name: load for load in (
    GET_ONE, SET_ONE, QUIET, MIXED, MIXED_FOLLOWER, MIXED_SHARED, *STALLS, FULL_MIXED, FULL_SET,
    FULL_FOLLOWER, FULL_SHARED)}
