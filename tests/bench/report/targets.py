"""The performance limits that `./run.py bench --gate` checks.

Most are ratios of medians from the same run, so they do not depend on the machine. The others are
generous enough for any machine.
"""

from dataclasses import dataclass
from typing import Callable, List, Optional, Sequence

from .. import open_loop
from ..loads import GET, GET_64, GET_ONE, SET, SET_64, SET_ONE, Load
from ..results import Results
from ..variants import (ETCD, QUORATE, QUORATE_FOLLOWER, QUORATE_LEASES, REDIS, REDIS_ALWAYS,
                        REDIS_REPLICAS, Variant)
from .table import Table, figure

MIB = 1 << 20
MISSED = "MISSED"


@dataclass(frozen=True)
class Target:
    """A limit. `find` returns the value, or None if it was not measured.

    A value below `credible_from` is impossible, and means that other programs disturbed the
    measurement.
    """

    title: str
    limit: float
    is_floor: bool
    find: Callable[[Results], Optional[float]]
    credible_from: float = 0.0

    def is_met(self, found: float) -> bool:
        return found >= self.limit if self.is_floor else found <= self.limit


def _divided(over: Optional[float], under: Optional[float]) -> Optional[float]:
    return None if over is None or not under else over / under


def faster(load: Load, ours: Variant, theirs: Variant, limit: float) -> Target:
    """A throughput of at least this ratio."""
    return Target(
        "%s: throughput of (%s) / (%s)" % (load.title, ours.title, theirs.title), limit, True,
        lambda results: _divided(results.median(load.name, ours.name, "rate"),
                                 results.median(load.name, theirs.name, "rate")))


def cheaper(figure_name: str, what: str, load: Load, theirs: Variant, limit: float) -> Target:
    """A latency or resource usage of at most this ratio."""
    return Target(
        "%s: %s relative to %s" % (load.title, what, theirs.title), limit, False,
        lambda results: _divided(results.median(load.name, QUORATE.name, figure_name),
                                 results.median(load.name, theirs.name, figure_name)))


def follower_reads(who: str, share: Callable[[float, float], float], limit: float) -> Target:
    """CPU time for GETs on a follower of at most this ratio to Redis. `share` gets the CPU time of
    all nodes and that of the leader.
    """
    def find(results: Results) -> Optional[float]:
        total = results.median(GET.name, QUORATE_FOLLOWER.name, "cpu")
        leader = results.median(GET.name, QUORATE_FOLLOWER.name, "leader_cpu")
        ours = None if total is None or leader is None else share(total, leader)
        return _divided(ours, results.median(GET.name, REDIS_REPLICAS.name, "leader_cpu"))

    title = "%s on one follower: CPU time of %s relative to %s"
    return Target(title % (GET.title, who, REDIS_REPLICAS.title), limit, False, find)


def etcd_best(results: Results) -> Optional[float]:
    """The highest write rate of etcd with any load."""
    rates = [results.median(load.name, ETCD.name, "rate") for load in (SET, SET_64)]
    return max((rate for rate in rates if rate is not None), default=None)


def memory_relative_to_redis(results: Results) -> Optional[float]:
    """The memory of a node with data, relative to its limit: 1.5 times the data of Redis, and 16
    MiB.
    """
    ours, redis = results.footprints.get(QUORATE.system), results.footprints.get(REDIS.system)
    if ours is None or redis is None:
        return None
    data = max(redis.loaded_bytes) - max(redis.idle_bytes)
    return max(ours.loaded_bytes) / (1.5 * data + 16 * MIB)


def idle_mebibytes(results: Results) -> Optional[float]:
    ours = results.footprints.get(QUORATE.system)
    return None if ours is None else max(ours.idle_bytes) / MIB


TARGETS: Sequence[Target] = (
    faster(SET_64, QUORATE, REDIS_ALWAYS, 1.0),
    Target("%s: throughput of quorate / etcd with its best load" % SET_64.title, 20.0, True,
           lambda results: _divided(results.median(SET_64.name, QUORATE.name, "rate"),
                                    etcd_best(results))),
    faster(SET, QUORATE, REDIS_ALWAYS, 0.8),
    faster(SET, QUORATE, ETCD, 6.0),
    cheaper("leader_cpu", "CPU time of the leader", SET, REDIS_REPLICAS, 1.0),
    faster(GET, QUORATE, REDIS_REPLICAS, 0.9),
    follower_reads("the leader", lambda _, leader: leader, 0.12),
    follower_reads("the followers", lambda total, leader: total - leader, 1.1),
    faster(GET, QUORATE, REDIS, 0.7),
    faster(GET_64, QUORATE, REDIS, 0.5),
    faster(GET, QUORATE_LEASES, REDIS, 0.9),
    faster(GET_64, QUORATE_LEASES, REDIS, 0.8),
    cheaper("p50", "p50", SET_ONE, ETCD, 0.5),
    Target("%s: p50 relative to a write and fdatasync" % SET_ONE.title, 2.2, False,
           lambda results: _divided(results.median(SET_ONE.name, QUORATE.name, "p50"),
                                    results.bare_disk_p50()), credible_from=1.0),
    cheaper("p50", "p50", GET_ONE, REDIS, 2.0),
    Target("Open loop at 70 % of the maximum throughput: p99 in ms", 10.0, False,
           lambda results: open_loop.figure(results, QUORATE, "p99")),
    Target("Open loop at 70 % of the maximum throughput: requests lost", 0.0, False,
           lambda results: open_loop.figure(results, QUORATE, "lost")),
    Target("Memory of a loaded node relative to 1.5 times Redis' data plus 16 MiB", 1.0, False,
           memory_relative_to_redis),
    Target("Memory of an idle node in MiB", 10.0, False, idle_mebibytes),
    Target("Size of the stripped program in MB", 15.0, False,
           lambda results: _divided(results.binary.get("stripped"), 1e6)),
    cheaper("cpu", "CPU time of all nodes", SET_64, REDIS_ALWAYS, 3.0),
)


def judge(results: Results, targets: Sequence[Target] = TARGETS) -> "tuple[Table, List[str]]":
    """A table of all limits, and the names of those that were exceeded."""
    table, missed = Table("limit", "measured", "required", ""), []
    for target in targets:
        found = target.find(results)
        asked = "%s %g" % ("at least" if target.is_floor else "at most", target.limit)
        verdict = _verdict(target, found)
        if verdict == MISSED:
            missed.append(target.title)
        table.add(target.title, figure(found), asked, verdict)
    return table, missed


def _verdict(target: Target, found: Optional[float]) -> str:
    if found is None:
        return "not measured"
    if found < target.credible_from:
        return "not credible"
    return "ok" if target.is_met(found) else MISSED
