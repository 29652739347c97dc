"""The load generator for the Redis protocol: redis-benchmark, or quorate bench if that is not
installed.
"""

import shutil
from typing import Sequence

from clients.endpoint import Endpoint
from developer import build

from ..loads import Load
from . import quorate_bench, redis_benchmark
from .outcome import LoadFailed, Outcome


def has_redis_benchmark() -> bool:
    return shutil.which("redis-benchmark") is not None


def run(endpoints: Sequence[Endpoint], load: Load, seconds: float, rate: float) -> Outcome:
    """Runs a load for about this time, if the rate is about the expected one."""
    if has_redis_benchmark():
        return redis_benchmark.run(endpoints, load, max(int(rate * seconds), load.requests_min))
    return _outcome(quorate_bench.run(build.BINARY, endpoints, load, seconds))


def run_with_wait(endpoints: Sequence[Endpoint], load: Load, seconds: float) -> Outcome:
    """Sends WAIT 1 after each request. redis-benchmark cannot do that."""
    return _outcome(quorate_bench.run(build.BINARY, endpoints, load, seconds,
                                      options=("--wait", "1", "--warmup", "0")))


def _outcome(report: quorate_bench.Report) -> Outcome:
    """The result of `quorate bench`. Fails unless all requests got a successful reply."""
    if report.lost:
        raise LoadFailed("%d requests got no successful reply" % report.lost)
    return Outcome(report.answered, report.rate, report.p50, report.p99, report.p999)
