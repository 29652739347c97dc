"""`quorate bench`, which can generate an open loop. redis-benchmark cannot.

In an open loop, requests are sent on a schedule, even if earlier ones have no reply yet, and
latency is measured from the scheduled time. A closed loop sends fewer requests while the server is
slow, and so does not measure those that would have waited (coordinated omission).
"""

import json
import subprocess
from dataclasses import dataclass
from typing import List, Optional, Sequence

from clients.endpoint import Endpoint

from ..loads import Load
from .outcome import LoadFailed, run_all

# The ways in which a request can end without a successful reply.
LOST = ("refused", "uncertain", "failed", "unknown", "unsent")


@dataclass(frozen=True)
class Report:
    """Latencies are in milliseconds. `lost` are requests without a successful reply."""

    answered: int
    rate: float
    p50: float
    p99: float
    p999: float
    lost: int


def is_there(program: str) -> bool:
    """Whether the program exists and has the command."""
    try:
        done = subprocess.run([program, "bench", "--help"], stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, check=False)
    except OSError:
        return False
    return done.returncode == 0


def run(program: str, endpoints: Sequence[Endpoint], load: Load, seconds: float,
        rate: Optional[float] = None, options: Sequence[str] = ()) -> Report:
    """Runs an open loop with this rate, or a closed loop. `options` replace the usual ones."""
    command = [program, "bench", *(endpoint.text for endpoint in endpoints), "--json",
               "--mix", "%s=1" % load.verb, "--clients", str(load.connections),
               "--pipeline", str(load.pipeline), "--keys", str(load.keys),
               "--value", str(load.value_bytes), "--seconds", "%g" % seconds,
               "--warmup", "%g" % (seconds / 4), *options]
    return parse(run_all([command + _pace(rate)])[0])


def _pace(rate: Optional[float]) -> List[str]:
    return [] if rate is None else ["--rate", "%d" % rate]


def parse(output: str) -> Report:
    """Parses the JSON report, in which latencies are in microseconds."""
    try:
        found = json.loads(output)
        latency = found["latency_us"]
        return Report(found["answered"], found["throughput"], latency["p50"] / 1e3,
                      latency["p99"] / 1e3, latency["p999"] / 1e3,
                      sum(found[name] for name in LOST))
    except (ValueError, KeyError, TypeError) as error:
        raise LoadFailed("cannot parse the report of quorate bench (%s): %r" % (
            error, output[-200:])) from error
