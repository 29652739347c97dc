"""redis-benchmark, for all systems with the Redis protocol.

Its text report is parsed, because the CSV report lacks the 99.9th percentile.
"""

import re
from typing import List, Sequence

from clients.endpoint import Endpoint

from ..loads import Load
from .outcome import LoadFailed, Outcome, merged, run_all

RATE = re.compile(r"throughput summary: ([\d.]+) requests per second")
REQUESTS = re.compile(r"(\d+) requests completed in")
PERCENTILE = re.compile(r"([\d.]+)% <= ([\d.]+) milliseconds \(cumulative count \d+\)")


def run(endpoints: Sequence[Endpoint], load: Load, requests: int) -> Outcome:
    """Spreads the connections over the nodes, with one generator for each."""
    shares = share(load.connections, len(endpoints))
    commands = [command(endpoint, load, connections, requests * connections // load.connections)
                for endpoint, connections in zip(endpoints, shares)]
    return merged([parse(output) for output in run_all(commands)])


def share(connections: int, endpoints: int) -> List[int]:
    """Divides a number evenly, without zeros."""
    shares = [connections // endpoints + (number < connections % endpoints)
              for number in range(endpoints)]
    return [connections for connections in shares if connections]


def command(endpoint: Endpoint, load: Load, connections: int, requests: int) -> List[str]:
    # Only whole pipelines, because redis-benchmark would send more requests otherwise.
    whole = max(1, requests // (connections * load.pipeline)) * connections * load.pipeline
    test = () if load.words else ("-t", load.verb)
    return ["redis-benchmark", *endpoint.words, *test, "-n", str(whole),
            "-c", str(connections), "-P", str(load.pipeline), "-r", str(load.keys),
            "-d", str(load.value_bytes), *load.words]


def parse(output: str) -> Outcome:
    """Parses a report.

    It lists the percentiles 50, 75, ... 99.902, 99.951. The 99th is in a separate table. For the
    99.9th, the next higher one is used.
    """
    output = output.replace("\r", "\n")
    rate, requests = RATE.search(output), REQUESTS.search(output)
    steps = [(float(share), float(latency)) for share, latency in PERCENTILE.findall(
        output.partition("Cumulative distribution")[0])]
    summary = _summary(output)
    if rate is None or requests is None or not steps:
        raise LoadFailed("cannot parse the report of redis-benchmark: %r" % output[-200:])
    beyond = next((latency for share, latency in steps if share >= 99.9), steps[-1][1])
    return Outcome(int(requests.group(1)), float(rate.group(1)), summary["p50"], summary["p99"],
                   beyond)


def _summary(output: str) -> "dict[str, float]":
    """The two lines with names and numbers after `latency summary`."""
    lines = output.partition("latency summary (msec):")[2].strip().splitlines()[:2]
    if len(lines) < 2:
        raise LoadFailed("redis-benchmark's report has no summary: %r" % output[-200:])
    return dict(zip(lines[0].split(), map(float, lines[1].split())))
