"""The loads: the sections of the table."""

from dataclasses import dataclass, replace
from typing import Dict, Sequence, Tuple

KEYS = 100_000
VALUE_BYTES = 32
CONNECTIONS = 50
PIPELINE = 64
# etcd has no pipelines, so it gets this number of requests in flight on all connections.
ETCD_IN_FLIGHT = 800


@dataclass(frozen=True)
class Load:
    """Requests of one kind, with `pipeline` requests in flight on each connection."""

    name: str
    title: str
    verb: str
    connections: int = CONNECTIONS
    pipeline: int = 1
    keys: int = KEYS
    value_bytes: int = VALUE_BYTES
    # The command for redis-benchmark, if it is not the one that `verb` names.
    words: Tuple[str, ...] = ()
    # A measurement has at least this many requests, however short it is.
    requests_min: int = 0

    @property
    def is_read(self) -> bool:
        return self.verb == "get"

    @property
    def is_alone(self) -> bool:
        """Whether there is one client with one request in flight, so that its latency matters."""
        return self.connections == 1

    @property
    def in_flight(self) -> int:
        return self.connections * self.pipeline


SET = Load("set", "SET, 50 connections", "set")
SET_64 = replace(SET, name="set-64", title="SET, 50 connections, pipeline 64", pipeline=PIPELINE)
SET_ONE = replace(SET, name="set-one", title="SET, one client", connections=1)
GET = Load("get", "GET, 50 connections", "get")
GET_64 = replace(GET, name="get-64", title="GET, 50 connections, pipeline 64", pipeline=PIPELINE)
GET_ONE = replace(GET, name="get-one", title="GET, one client", connections=1)

LOADS: Sequence[Load] = (SET, SET_64, GET, GET_64, SET_ONE, GET_ONE)
BY_NAME: Dict[str, Load] = {load.name: load for load in LOADS}
