"""Recognizes the failures that docs/internals/known-failures.md lists for the comparison."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, Optional

from developer import build

from .nodes import KILLED
from .outcome import Harm, Outcome, Symptom
from .plan import MIB, Disk, Event, LoadPlan, Plan
from .verdict import STALL_SECONDS_MIN

LIST = Path(build.REPOSITORY, "docs", "internals", "known-failures.md")


class Case(NamedTuple):
    plan: Plan
    symptom: Symptom
    outcome: Outcome

    def is_refusal(self, *texts: str) -> bool:
        return self.symptom.harm is Harm.REFUSED and any(t in self.symptom.detail for t in texts)

    def has(self, name: str, condition: Callable[[LoadPlan], bool]) -> bool:
        return any(load.name == name and condition(load) for load in self.plan.loads)

    @property
    def is_kill(self) -> bool:
        return self.symptom.harm is Harm.DIED and self.symptom.detail == KILLED

    @property
    def memory(self) -> int:
        assert self.plan.memory, "only asked with a control group"
        return self.plan.memory

    @property
    def spare(self) -> int:
        """The least memory that the shares had together; see docs/internals/memory.md."""
        return self.memory - 24 * MIB - self.outcome.used_memory_max * 9 // 8

    @property
    def batch_bytes(self) -> int:
        """How much the load with the symptom reads at once."""
        sizes = (60 * load["boards"] * load["batch"] if load.name == "leaderboards"
                 else load.value_size * load.parameters.get("batch", 1)
                 for load in self.plan.loads if load.name == self.symptom.load)
        return min(next(sizes, 0), self.plan.batch_bytes_max)

    def exceeds(self, need: int, divisor: int) -> bool:
        """Whether the need is above this fraction of the spare memory."""
        return need > max(MIB, self.spare // divisor)


def _blocked_clients(case: Case) -> bool:
    waiting = sum(load["clients" if load.name == "workers" else "readers"]
                  for load in case.plan.loads if load.name in ("workers", "streams"))
    return case.is_refusal("too many clients wait") and case.exceeds(450 * waiting, 64)


def _subscriptions(case: Case) -> bool:
    return case.is_refusal("too many subscriptions") and case.has(
        "subscribers", lambda load: 400 * load["clients"] * load["channels"] > case.spare // 16)


def _script_values(case: Case) -> bool:
    factor = 20 if case.symptom.load == "json" else 2
    return (case.is_refusal("script was stopped, because it needs more memory")
            and case.exceeds(factor * case.batch_bytes, 8))


def _worst_case(case: Case) -> bool:
    return (case.is_refusal("the request needs more memory than is left")
            and case.symptom.action in ("unite", "sort"))


def _slow_upload(case: Case) -> bool:
    """The wait is no longer than the uploads, one after the other, and an ordinary wait."""
    if case.outcome.waits_without_upload.get(case.symptom, STALL_SECONDS_MIN) >= STALL_SECONDS_MIN:
        return False
    seconds = case.outcome.amounts.get(case.symptom, 0) - STALL_SECONDS_MIN
    return case.symptom.harm is Harm.STALLED and case.batch_bytes >= 100_000 and case.has(
        "uploads", lambda load: load["size"] >= 1_000_000
        and seconds <= load["seconds"] * (load["clients"] + 1))


def _small_capacity(case: Case) -> bool:
    return (case.is_refusal("used memory > 'maxmemory'", "database space exceeded")
            and case.memory < 128 * MIB and not case.plan.maxmemory
            and case.outcome.used_memory_max >= 0.9 * 24 * MIB)


def _compacted_watch(case: Case) -> bool:
    rounds = len(case.plan.events)
    return case.symptom == Symptom(Harm.DISCONNECTED, "etcd", "watch", "compacted") and case.has(
        "etcd", lambda load: load.data // (rounds + 1) >= 3 * MIB)


def _blocked_readers(case: Case) -> bool:
    return case.is_kill and case.outcome.broadcast_at_death >= case.memory // 4


def _growing_cache(case: Case) -> bool:
    return (case.is_kill and case.plan.maxmemory > case.outcome.memory_capacity
            and case.outcome.used_memory_last > case.outcome.memory_capacity > 0)


def _is_at_disk_capacity(case: Case) -> bool:
    # In a script, the error names the wrong limit.
    texts = ("too large for the disks", "database space exceeded", "'maxmemory'. script: ")
    return case.is_refusal(*texts) and case.outcome.has_reached_disk_capacity


def _lowered_capacity(case: Case) -> bool:
    restarts = {Event.RESTART, Event.CRASH, Event.UPGRADE}.intersection(case.plan.events)
    return _is_at_disk_capacity(case) and case.plan.disk is Disk.SHARED and bool(restarts)


def _quarter_of_disk(case: Case) -> bool:
    """The file system needs a part of the disk for itself."""
    return _is_at_disk_capacity(case) and case.outcome.used_memory_max > case.plan.disk_size // 5


# These occur only in a control group.
MEMORY_RULES = {
    "share-of-blocked-clients": _blocked_clients,
    "share-of-subscriptions": _subscriptions,
    "share-of-scripts": _script_values,
    "worst-case-estimate": _worst_case,
    "wait-behind-upload": _slow_upload,
    "capacity-of-small-nodes": _small_capacity,
    "share-of-history": _compacted_watch,
    "replies-for-blocked-readers": _blocked_readers,
    "maxmemory-above-capacity": _growing_cache,
}
RULES = {**MEMORY_RULES, "disk-capacity-after-restart": _lowered_capacity,
         "share-of-disk": _quarter_of_disk}


def listed() -> list[str]:
    return re.findall(r"(?m)^\| `([^`]+)` \| `?comparison`? \|", LIST.read_text(encoding="utf-8"))


def recognize(names: list[str], plan: Plan, symptom: Symptom, outcome: Outcome) -> Optional[str]:
    """The first of these known failures that explains the symptom."""
    possible = (name for name in names if plan.memory or name not in MEMORY_RULES)
    return next((name for name in possible if RULES[name](Case(plan, symptom, outcome))), None)
