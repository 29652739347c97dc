"""Checks what clients have recorded about counters that they increment and read."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from dataclasses import dataclass
from itertools import accumulate
from typing import Dict, Iterable, List, Optional


@dataclass(frozen=True)
class Call:
    """INCR or GET. The times are seconds of the monotonic clock of the machine."""

    key: str
    is_write: bool
    began: float
    ended: float
    # None after an error: then a write may have been executed once, at any later time.
    value: Optional[int]


@dataclass
class Verdict:
    acknowledged: int = 0
    errors: int = 0
    # Increments that were acknowledged, and are missing in a later result.
    lost: int = 0
    # Increments in the last value that no client has sent.
    doubled: int = 0
    # Results that are too low or too high for their time.
    not_linearizable: int = 0
    longest_call: float = 0.0

    @property
    def is_correct(self) -> bool:
        return self.acknowledged > 0 and self.lost + self.doubled + self.not_linearizable == 0


def check(calls: Iterable[Call], last_values: Dict[str, int]) -> Verdict:
    """`last_values` were read after all calls had ended."""
    verdict, by_key = Verdict(), defaultdict(list)
    for call in calls:
        by_key[call.key].append(call)
        verdict.errors += call.value is None
        verdict.longest_call = max(verdict.longest_call, call.ended - call.began)
    for key, of_key in by_key.items():
        _check_key(of_key, last_values[key], verdict)
    return verdict


def _check_key(calls: List[Call], last_value: int, verdict: Verdict) -> None:
    results = sorted((call.ended, call.began, call.value, call.is_write)
                     for call in calls if call.value is not None)
    written = [value for _, _, value, is_write in results if is_write]
    sent = sorted(call.began for call in calls if call.is_write)
    verdict.acknowledged += len(written)
    verdict.lost += len(written) - len({value for value in written if value <= last_value})
    verdict.doubled += max(0, last_value - len(sent))
    ends = [ended for ended, *_ in results]
    highest = [0, *accumulate((value for _, _, value, _ in results), max)]
    for ended, began, value, is_write in results:
        lowest = highest[bisect_left(ends, began)] + is_write
        verdict.not_linearizable += not lowest <= value <= bisect_right(sent, ended)
