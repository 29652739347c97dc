"""Finds the dialects of a program: starts it once in each, and sees whether it connects."""

from typing import List

from .campaign import Campaign, Run
from .dialect import supported
from .random_config import UNREACHABLE_TIERS

DEFAULT = "udp"
# A configuration for runs without a schedule.
UNSCHEDULED = {"lifetime": 5, "replicas": 5, "requests": 0, "max_packets": 900000,
               "tests": {"benchmarks": UNREACHABLE_TIERS}}


def dialects_of(program: str) -> List[str]:
    """If the program connects in none, the default, in which a run then explains the mistake."""
    candidates = supported()
    # On a busy machine, a program that has neither connected nor exited may still be starting.
    for is_patient in (False, True):
        runs = [Run(name, name, UNSCHEDULED, name, program, 0, True, is_graded=False,
                    is_probe=True, is_patient=is_patient) for name in candidates]
        results = Campaign(len(runs), False).run(runs)
        if found := [result["label"] for result in results if result["connected"]]:
            return found
        candidates = [result["label"] for result in results
                      if not result["stopped"] and result["label"] != DEFAULT]
    return [DEFAULT]


def preferred(dialects: List[str]) -> str:
    return DEFAULT if DEFAULT in dialects else dialects[0]
