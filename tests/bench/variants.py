"""The systems and connection types that are compared: the rows for each load."""

from dataclasses import dataclass
from typing import Dict, List, Sequence, Tuple

from .loads import LOADS, Load
from .systems.system import Route


@dataclass(frozen=True)
class Variant:
    """A system, and how clients connect to it."""

    name: str
    title: str
    system: str
    route: Route = Route.TCP


QUORATE = Variant("quorate", "quorate, 3 nodes", "quorate")
# Another build of quorate, to compare it with the current one.
OTHER_BUILD = Variant("other-build", "quorate, other build", "other-build")
QUORATE_LEASES = Variant("quorate-leases", "quorate, leases", "quorate-leases")
QUORATE_ALL = Variant("quorate-all", "quorate, clients on all nodes", "quorate", Route.ALL_NODES)
QUORATE_FOLLOWER = Variant("quorate-follower", "quorate, clients on one follower", "quorate",
                           Route.FOLLOWER)
QUORATE_WAIT = Variant("quorate-wait", "quorate, WAIT 1", "quorate", Route.WAIT)
QUORATE_TLS = Variant("quorate-tls", "quorate, TLS", "quorate", Route.TLS)
QUORATE_SOCKET = Variant("quorate-unix", "quorate, Unix socket", "quorate", Route.UNIX_SOCKET)
REDIS_ALWAYS = Variant("redis-always", "Redis, appendfsync always", "redis-always")
REDIS_ALWAYS_SOCKET = Variant("redis-always-unix", "Redis, appendfsync always, Unix socket",
                              "redis-always", Route.UNIX_SOCKET)
REDIS_ALWAYS_TLS = Variant("redis-always-tls", "Redis, appendfsync always, TLS", "redis-always",
                           Route.TLS)
REDIS_REPLICAS = Variant("redis-replicas", "Redis, appendfsync always, 2 replicas",
                         "redis-replicas")
VALKEY_REPLICAS = Variant("valkey-replicas", "Valkey, appendfsync always, 2 replicas",
                          "valkey-replicas")
REDIS_WAIT = Variant("redis-wait", "Redis, appendfsync always, 2 replicas, WAIT 1",
                     "redis-replicas", Route.WAIT)
REDIS = Variant("redis", "Redis, nothing durable", "redis")
REDIS_SOCKET = Variant("redis-unix", "Redis, nothing durable, Unix socket", "redis",
                       Route.UNIX_SOCKET)
ETCD = Variant("etcd", "etcd, 3 nodes", "etcd")

MAIN: Sequence[Variant] = (QUORATE, OTHER_BUILD, QUORATE_LEASES, REDIS_ALWAYS, REDIS_REPLICAS,
                           REDIS, ETCD)
MORE: Sequence[Variant] = (QUORATE_WAIT, REDIS_WAIT, QUORATE_ALL, QUORATE_FOLLOWER,
                           QUORATE_SOCKET, REDIS_ALWAYS_SOCKET, REDIS_SOCKET, QUORATE_TLS,
                           REDIS_ALWAYS_TLS)
# Valkey is never installed for the comparison. It is measured with --quick, or if it is named.
QUICK: Sequence[Variant] = (*MAIN, VALKEY_REPLICAS)
BY_NAME: Dict[str, Variant] = {variant.name: variant for variant in (*QUICK, *MORE)}

Cell = Tuple[Load, Variant]


def is_measured(variant: Variant, load: Load) -> bool:
    """Whether to measure a load with this variant."""
    if variant in (QUORATE_LEASES, QUORATE_FOLLOWER):
        return load.is_read
    if variant.route is Route.WAIT:
        return not load.is_read
    if variant.route is Route.TLS:
        # Each measurement opens new connections. With many clients, it would measure handshakes.
        return load.is_alone
    if variant is QUORATE_ALL:
        return not load.is_alone
    return True


def cells(variants: Sequence[Variant]) -> List[Cell]:
    """All combinations, ordered by load, so that comparable ones are measured one after the other.
    """
    return [(load, variant) for load in LOADS for variant in variants if is_measured(variant, load)]
