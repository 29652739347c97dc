"""The totals of all runs."""

from typing import Any, Dict, List

from .coverage import Coverage

SUMMED = ("seeds", "repeated", "events", "virtual_us", "committed")


class Totals:
    """Totals over all ranges, and the failures."""

    def __init__(self) -> None:
        self.sums = dict.fromkeys(SUMMED, 0)
        self.recovery_max_us = 0
        self.sometimes: Dict[str, int] = {}
        self.failures: List[Dict[str, Any]] = []
        self.coverage = Coverage()

    def add(self, report: Dict[str, Any]) -> None:
        for name in SUMMED:
            self.sums[name] += report.get(name, 0)
        self.recovery_max_us = max(self.recovery_max_us, report.get("recovery_max_us", 0))
        for name, count in report.get("sometimes", {}).items():
            self.sometimes[name] = self.sometimes.get(name, 0) + count
        self.coverage.add(report.get("coverage", {}))
        if report.get("failure"):
            self.failures.append(report["failure"])

    def hours(self) -> float:
        return self.sums["virtual_us"] / 3.6e9

    def speed(self, seconds: float) -> float:
        """The ratio of simulated time to real time."""
        return self.sums["virtual_us"] / 1e6 / max(seconds, 1e-6)

    def never(self) -> List[str]:
        """Situations that did not occur in any run."""
        return [name for name, count in self.sometimes.items() if count == 0]

    def line(self, seconds: float) -> str:
        """The progress in one line."""
        return "%d seeds, %.1f simulated hours, %.0f times real time, %d failures, %.0f s" % (
            self.sums["seeds"], self.hours(), self.speed(seconds), len(self.failures), seconds)

    def table(self, seconds: float, jobs: int) -> str:
        """The final summary."""
        sums = self.sums
        asked = self.sometimes.get("requests made", 0)
        answered = self.sometimes.get("requests answered", 0)
        rows = [
            ("seeds", sums["seeds"], "%d failed" % len(self.failures)),
            ("run twice", sums["repeated"],
             "every hundredth seed, to check that runs are deterministic"),
            ("simulated time", "%.1f h" % self.hours(),
             "%.0f times real time, %d processes, %.0f s" % (self.speed(seconds), jobs, seconds)),
            ("events", sums["events"], "%.0f per second" % (sums["events"] / max(seconds, 1e-6))),
            ("client requests", asked, "%d with a reply" % answered),
            ("entries committed", sums["committed"], ""),
            ("longest recovery", "%.2f s" % (self.recovery_max_us / 1e6),
             "from the last fault to the last reply"),
        ]
        lines = [("%-20s%14s   %s" % row).rstrip() for row in rows]
        lines.append("")
        lines += ["%14d  %s" % (count, name) for name, count in self.sometimes.items()]
        if self.sometimes:
            never = self.never()
            lines.append("")
            lines.append("situations that never occurred: %s" % (", ".join(never) or "none"))
        return "\n".join(lines + self.coverage.lines())
