"""Finds the dialects of a program: starts it once in each, and sees whether it connects."""

from typing import List

from .campaign import Campaign, Run
from .dialect import names
from .random_config import UNREACHABLE_TIERS

DEFAULT = "udp"
# A configuration for runs without a schedule.
UNSCHEDULED = {"lifetime": 5, "replicas": 5, "requests": 0, "max_packets": 900000,
               "tests": {"benchmarks": UNREACHABLE_TIERS}}


def dialects_of(program: str) -> List[str]:
    """If the program connects in none, the default, in which a run then explains the mistake."""
    runs = [Run(name, name, UNSCHEDULED, name, program, 0, True, is_graded=False, is_probe=True)
            for name in names()]
    results = Campaign(len(runs), False).run(runs)
    return [result["label"] for result in results if result["connected"]] or [DEFAULT]


def preferred(dialects: List[str]) -> str:
    return DEFAULT if DEFAULT in dialects else dialects[0]
