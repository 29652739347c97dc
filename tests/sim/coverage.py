"""The pairs and excuses of all runs."""

import itertools
from collections import Counter
from typing import Any

Occurrences = dict[str, dict[str, Any]]


def _add(totals: Occurrences, added: Occurrences) -> None:
    for name, new in added.items():
        total = totals.setdefault(name, dict(new, runs=0))
        total["runs"] += new["runs"]
        seeds = [seed for seed in (total["first_seed"], new["first_seed"]) if seed is not None]
        total["first_seed"] = min(seeds, default=None)


class Coverage:
    """The sum of the field `coverage` in the reports of `quorate-sim`."""

    def __init__(self) -> None:
        self.pairs: Counter[tuple[str, str]] = Counter()
        self.excuses: Occurrences = {}

    def add(self, report: dict[str, Any]) -> None:
        factors = enumerate(report.get("factors", []))
        for (row, first), (column, second) in itertools.combinations(factors, 2):
            self.pairs[first, second] += report["pairs"][row][column]
        _add(self.excuses, report.get("excuses", {}))

    def lines(self) -> list[str]:
        if not self.pairs:
            return []
        met = sum(runs > 0 for runs in self.pairs.values())
        return [
            f"pairs of faults and features that occurred together: {met} of {len(self.pairs)}",
            "",
            f"{'runs':>14}  {'excuse':<26}the manual",
            *(f"{found['runs']:>14}  {name:<26}{found['sentence']}"
              for name, found in self.excuses.items()),
        ]
