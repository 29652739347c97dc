"""Symptoms that the manual names as the price of a protection, which an older release lacks."""

from .outcome import Harm, Symptom
from .plan import MIB, UPLOAD, Plan

# Nodes with at most this memory limit their receive buffers.
SMALL_NODE_BYTES_MAX = 512 * MIB
# Later releases have the same limit, so they still count.
WITHOUT_LIMITED_BUFFERS = "67f7793c"
# These loads send megabytes before they wait for a reply.
SENDING_LOADS = ("transfers", "uploads", "cache")
LIMITED_BUFFERS = "nodes of at most 512 MiB limit their receive buffers"


def price_of(plan: Plan, symptom: Symptom, release: str) -> str:
    """Why this build may be worse than the release, or ""."""
    is_small = plan.memory is not None and plan.memory <= SMALL_NODE_BYTES_MAX
    if not (is_small and plan.distance_ms and release == WITHOUT_LIMITED_BUFFERS):
        return ""

    is_slow_upload = symptom.harm is Harm.SLOW and symptom.action == UPLOAD
    waits_for_upload = symptom.harm is Harm.STALLED and symptom.load in SENDING_LOADS
    return LIMITED_BUFFERS if is_slow_upload or waits_for_upload else ""
