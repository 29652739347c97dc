"""The differences between the versions of the course's simulator ("dialects").

`seqpacket` is version 0.8; `stream` and `udp` are version 2. This file contains their timings,
arguments and thresholds, and `wire` contains their transport protocols. Everything else is shared.
"""

from dataclasses import dataclass
from typing import Dict, List, Tuple

from . import wire
from .config import Config, ConfigError


@dataclass(frozen=True)
class Dialect:
    """One version of the simulator: protocol, timings and arguments."""

    name: str
    endpoint: type
    start_wait: float
    waits_extend_run: bool
    reads_output: bool
    type_must_be_text: bool
    has_hello: bool
    old_thresholds: bool


DIALECTS = {
    dialect.name: dialect
    for dialect in (
        Dialect("seqpacket", wire.SeqpacketEndpoint, start_wait=2, waits_extend_run=False,
                reads_output=False, type_must_be_text=False, has_hello=False, old_thresholds=True),
        Dialect("stream", wire.StreamEndpoint, start_wait=5, waits_extend_run=True,
                reads_output=True, type_must_be_text=True, has_hello=False, old_thresholds=False),
        Dialect("udp", wire.UdpEndpoint, start_wait=5, waits_extend_run=True,
                reads_output=True, type_must_be_text=True, has_hello=True, old_thresholds=False),
    )
}


@dataclass(frozen=True)
class Schedule:
    """The times of a run in seconds: first request, interval, end."""

    start_wait: float
    spacing: float
    total: float


def schedule(config: Config, dialect: Dialect) -> Schedule:
    """Version 0.8 subtracts the waits from the lifetime, version 2 adds them."""
    start_wait = dialect.start_wait if config.start_wait is None else config.start_wait
    if dialect.waits_extend_run:
        span, total = config.lifetime, config.lifetime + start_wait + config.end_wait
    else:
        span, total = config.lifetime - start_wait - config.end_wait, config.lifetime
    if span <= 0:
        raise ConfigError(
            config.name, "start_wait + end_wait", start_wait + config.end_wait,
            "less than the lifetime (%g) in the dialect %s" % (config.lifetime, dialect.name))
    return Schedule(start_wait, span / max(config.requests, 1), total)


def thresholds(config: Config, dialect: Dialect) -> Dict[str, List[float]]:
    """The thresholds of the tiers. Version 0.8 is stricter with some duplicates."""
    if not dialect.old_thresholds:
        return config.benchmarks
    merged = dict(config.benchmarks)
    merged.update(config.benchmarks_old)
    return merged


def names() -> Tuple[str, ...]:
    """The names of the dialects, for the command line."""
    return tuple(DIALECTS)


def supported() -> List[str]:
    """The dialects whose sockets this system has."""
    return [name for name in DIALECTS if name != "seqpacket" or wire.has_seqpacket()]
