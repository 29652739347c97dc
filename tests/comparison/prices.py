"""Symptoms that the manual names as the price of a protection, which an older release lacks."""

from .outcome import Harm, Symptom
from .plan import MIB, UPLOAD, Disk, Plan

# Later releases have the same protections, so they still count.
WITHOUT_PROTECTIONS = "67f7793c"

# Nodes with at most this memory limit their receive buffers.
SMALL_NODE_BYTES_MAX = 512 * MIB
# These loads send megabytes before they wait for a reply.
SENDING_LOADS = ("transfers", "uploads", "cache")
LIMITED_BUFFERS = "nodes of at most 512 MiB limit their receive buffers"

EARLY_FULL_DISK = "after a failed snapshot, a disk counts as full early"


def price_of(plan: Plan, symptom: Symptom, release: str) -> str:
    """Why this build may be worse than the release, or ""."""
    if release != WITHOUT_PROTECTIONS:
        return ""
    if _follows_from_limited_buffers(plan, symptom):
        return LIMITED_BUFFERS
    return EARLY_FULL_DISK if _follows_from_failed_snapshot(plan, symptom) else ""


def _follows_from_limited_buffers(plan: Plan, symptom: Symptom) -> bool:
    is_small = plan.memory is not None and plan.memory <= SMALL_NODE_BYTES_MAX
    if not (is_small and plan.distance_ms):
        return False

    is_slow_upload = symptom.harm is Harm.SLOW and symptom.action == UPLOAD
    waits_for_upload = symptom.harm is Harm.STALLED and symptom.load in SENDING_LOADS
    return is_slow_upload or waits_for_upload


def _follows_from_failed_snapshot(plan: Plan, symptom: Symptom) -> bool:
    written = sum(load.data + load.growth for load in plan.loads)
    exceeds_disk = plan.disk is Disk.SHARED and written > plan.disk_left
    return exceeds_disk and symptom.harm is Harm.REFUSED and symptom.detail.startswith("MISCONF")
