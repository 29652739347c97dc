"""Makes a job of each injected bug, and draws the sample for the second level."""

import dataclasses
import hashlib
import os
import re
import subprocess
from collections.abc import Iterator, Sequence

from .build import REPOSITORY
from .jobs import Job

# See tests/simulation/injected_bugs.rs.
TEST = "injected_bugs::every_injected_bug_is_found"
LISTING = "injected_bugs::print_the_bugs"
SAMPLE_SIZE = 60
SEED_VARIABLE = "BUG_SAMPLE"


def seed() -> str:
    """The variable, or else the commit. Sources without a history always get the same sample."""
    if os.environ.get(SEED_VARIABLE):
        return os.environ[SEED_VARIABLE]
    if not os.path.exists(os.path.join(REPOSITORY, ".git")):
        return "0"
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=REPOSITORY, text=True)[:8]


def sample(bugs: Sequence[str], seed: str) -> list[str]:
    """A new bug changes at most one place in the sample of a seed."""
    drawn = sorted(bugs, key=lambda bug: hashlib.sha256(f"{seed} {bug}".encode()).digest())
    return drawn[:SAMPLE_SIZE]


def split(job: Job, seed: str) -> Iterator[Job]:
    """Replaces the job of `TEST`. With an empty seed, no bug is left out."""
    listing = subprocess.check_output(
        [job.command[0], "--exact", LISTING, "--ignored", "--nocapture"], text=True, timeout=300)
    bugs = re.findall(r"\bbug: (\S+)", listing)
    if not bugs:
        raise LookupError(f"{LISTING} has printed no bugs")
    chosen = sample(bugs, seed) if seed else bugs
    for bug in bugs:
        reason = "" if bug in chosen else f"not in the sample of {SEED_VARIABLE}={seed}"
        yield dataclasses.replace(job, name=f"{job.name} {bug}", left_out=reason,
                                  environment={"QUORATE_BUG": bug})
