"""Finds the dialects of a program: starts it once in each, and sees whether it connects."""

from typing import List, Optional

from . import places
from .campaign import Campaign, Run
from .dialect import names, supported
from .random_config import UNREACHABLE_TIERS

# A configuration for runs without a schedule.
UNSCHEDULED = {"lifetime": 5, "replicas": 5, "requests": 0, "max_packets": 900000,
               "tests": {"benchmarks": UNREACHABLE_TIERS}}


def dialects_of(program: str) -> List[str]:
    """Those in which the program connects."""
    candidates = supported()
    if program == places.SPEAKS_ALL:
        return candidates

    # On a busy machine, a program that has neither connected nor exited may still be starting.
    for is_patient in (False, True):
        runs = [Run(name, name, UNSCHEDULED, name, program, 0, True, is_graded=False,
                    is_probe=True, is_patient=is_patient) for name in candidates]
        results = Campaign(len(runs), False).run(runs)
        if found := [result["label"] for result in results if result["connected"]]:
            return found
        candidates = [result["label"] for result in results
                      if not result["stopped"] and result["label"] != places.DIALECT]
    return []


def choose_dialect(program: str, for_all: Optional[str] = None) -> str:
    """Finds the dialect, and prints it. A program that speaks all of them can get another answer.
    One that speaks none gets the default, in which a run then explains the mistake.
    """
    found = dialects_of(program)
    chosen = places.DIALECT if places.DIALECT in found or not found else found[0]
    if for_all and len(found) == len(names()):
        chosen = for_all

    print("Dialect: %s (the program connects with %s; --dialect overrides this)" % (
        chosen, ", ".join(found) or "none of " + ", ".join(supported())), flush=True)
    return chosen
