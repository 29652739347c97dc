"""Medians and ranges over several rounds."""

from dataclasses import dataclass, fields
from typing import Any, Dict, List, Optional, Sequence

PER_REQUEST = "_per_request"


def median(numbers: Sequence[float]) -> float:
    """The middle value, or the mean of the two middle ones."""
    ordered = sorted(numbers)
    middle = len(ordered) // 2
    if len(ordered) % 2:
        return ordered[middle]
    return (ordered[middle - 1] + ordered[middle]) / 2.0


def _rounded(number: Optional[float]) -> Optional[float]:
    return None if number is None else round(number, 4)


@dataclass(frozen=True)
class Sample:
    """The result of one round of a cell. Latencies are in milliseconds. `cpu` is the CPU time of
    all servers in seconds per million requests, and `leader_cpu` that of the leader. `written` is
    the number of bytes written to disk per request.
    """

    rate: float
    p50: float
    p99: float
    p999: float
    cpu: float
    written: Optional[float]
    # None in results that older releases have saved.
    leader_cpu: Optional[float] = None
    # The CPU time of the leader's busiest thread, and of its main thread.
    thread_cpu: Optional[float] = None
    main_cpu: Optional[float] = None
    # The thread switches of all servers per request.
    switches: Optional[float] = None
    # With --quick: the messages between the servers per second, and the entries in an append.
    messages: Optional[float] = None
    append_entries: Optional[float] = None


class Measurement:
    """All rounds of one cell."""

    def __init__(self) -> None:
        self.samples: List[Sample] = []
        # The events of `counters` per request.
        self.counts: Dict[str, float] = {}
        self.failure: Optional[str] = None

    def __bool__(self) -> bool:
        return bool(self.samples)

    def median(self, figure: str) -> Optional[float]:
        """The median of a value; None if this machine cannot measure it."""
        found = self.values(figure)
        return median(found) if found else None

    def spread(self, figure: str) -> "tuple[float, float]":
        """The minimum and the maximum."""
        found = self.values(figure)
        return min(found), max(found)

    def values(self, figure: str) -> List[float]:
        found = [getattr(sample, figure) for sample in self.samples]
        return [number for number in found if number is not None]

    def as_json(self) -> Dict[str, Any]:
        names = [field.name for field in fields(Sample)]
        found: Dict[str, Any] = {
            "rounds": [{name: _rounded(getattr(sample, name)) for name in names}
                       for sample in self.samples]}
        if self.samples:
            found["median"] = {name: _rounded(self.median(name)) for name in names}
        for name, count in self.counts.items():
            found[name + PER_REQUEST] = round(count, 5)
        if self.failure is not None:
            found["failure"] = self.failure
        return found

    @classmethod
    def from_json(cls, found: Dict[str, Any]) -> "Measurement":
        made = cls()
        made.samples = [Sample(**sample) for sample in found["rounds"]]
        made.counts = {name.removesuffix(PER_REQUEST): count for name, count in found.items()
                       if name.endswith(PER_REQUEST)}
        made.failure = found.get("failure")
        return made
