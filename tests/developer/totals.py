"""Counts passed, failed and skipped tests in the output of cargo, unittest and `run.py clients`.

Rust's test harness cannot skip a running test. So a test that cannot run prints a line that begins
with `skipped: `, and returns. It counts as skipped here, although cargo reports it as passed.
"""

import re
from dataclasses import dataclass

RUST_SUMMARY = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed", re.MULTILINE)
SKIPPED = re.compile(r"(?:^| \.\.\. )skipped:? (.*)", re.MULTILINE)
PYTHON_SUMMARY = re.compile(r"^Ran (\d+) tests? in .*\n\n(?:OK|FAILED)(.*)", re.MULTILINE)
CLIENTS_SUMMARY = re.compile(r"^(\d+) checks passed, (\d+) failed, (\d+) (?:clients )?skipped",
                             re.MULTILINE)


@dataclass(frozen=True)
class Totals:
    passed: int = 0
    failed: int = 0
    skipped: int = 0

    def __add__(self, other: "Totals") -> "Totals":
        return Totals(self.passed + other.passed, self.failed + other.failed,
                      self.skipped + other.skipped)

    def __str__(self) -> str:
        return f"{self.passed} passed, {self.failed} failed, {self.skipped} skipped"


def count(output: str) -> Totals:
    """The totals in the output of one job."""
    if RUST_SUMMARY.findall(output) == [("1", "0")] and SKIPPED.search(output):
        return Totals(skipped=1)
    totals = Totals()
    for numbers in RUST_SUMMARY.findall(output) + CLIENTS_SUMMARY.findall(output):
        totals += Totals(*map(int, numbers))
    for ran, details in PYTHON_SUMMARY.findall(output):
        kinds = {kind: int(number) for kind, number in re.findall(r"(\w+)=(\d+)", details)}
        failed, skipped = kinds.get("failures", 0) + kinds.get("errors", 0), kinds.get("skipped", 0)
        totals += Totals(max(0, int(ran) - failed - skipped), failed, skipped)
    return totals
