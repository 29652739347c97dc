"""How much work I/O threads take from the node's thread, and the throughput that this allows.

The throughput on a large machine is limited by the busiest thread. Its CPU time for each request
can be measured on a small machine, too.
"""

import argparse
import contextlib
import os
from dataclasses import replace
from typing import List, Optional

from developer import build

from . import compare, rounds
from .loads import GET, SET, Load
from .progress import Progress
from .report.table import Table, figure, rate, spread
from .results import Results
from .systems.quorate import Quorate
from .systems.system import Route, System
from .variants import Variant

# The default numbers of I/O threads, and the cores for which they are the default.
CORES = {0: 2, 2: 4, 4: 8, 6: 16}
ROUTES = (Route.TCP, Route.TLS)
# Each measurement opens new connections. With fewer requests, it would measure TLS handshakes.
LOADS = [replace(load, requests_min=30_000) for load in (SET, GET)]


def variant(threads: int, route: Route) -> Variant:
    name = "%d I/O threads" % threads
    return Variant("%s, %s" % (name, route.name), "%s, %s" % (name, route.name), name, route)


def measure(options: argparse.Namespace, home: str, progress: Progress) -> Results:
    results, pace = Results(), compare.pace_of(options)
    compare.prepare_generator(results)
    clusters: List[System] = [
        Quorate(os.path.join(home, str(threads)), build.BINARY, variant(threads, Route.TCP).system,
                [*options.options, "--io-threads", str(threads)], has_tls=True)
        for threads in CORES]
    with contextlib.ExitStack() as stack:
        systems = rounds.start(clusters, results, progress, stack)
        for system in systems.values():
            system.fill(SET)
        cells = [(load, variant(threads, route))
                 for load in LOADS for route in ROUTES for threads in CORES]
        cells = [cell for cell in cells if cell[1].system in systems]
        progress.expect(len(cells) * (pace.rounds + 1))
        rounds.Rounds(systems, cells, pace, results, progress, home).measure()
    return results


def limit(threads: int, node: float, total: float) -> float:
    """Requests per second if each thread has a core. The times are seconds per million requests.
    All time of other threads than that of the node counts for the I/O threads.
    """
    return 1e6 / max(node, (total - node) / max(threads, 1))


def row(results: Results, load: Load, threads: int, route: Route) -> List[str]:
    def median(count: int, name: str) -> Optional[float]:
        return results.median(load.name, variant(count, route).name, name)

    def spread_of(name: str) -> str:
        return spread(results.values(load.name, variant(threads, route).name, name))

    node, total = median(threads, "main_cpu"), median(threads, "leader_cpu")
    return ["%d (%d cores)" % (threads, CORES[threads]),
            rate(median(threads, "rate")) + spread_of("rate"),
            figure(node, 1) + spread_of("main_cpu"), figure(total, 1) + spread_of("leader_cpu"),
            rate(limit(threads, node, total) if node and total else None)]


def report(results: Results) -> Table:
    table = Table("I/O threads (default for)", "per second", "node's thread: CPU µs",
                  "all threads", "calculated limit per second")
    for load in LOADS:
        for route in ROUTES:
            table.heading("%s, %s" % (load.title, route.name))
            for threads in CORES:
                table.add(*row(results, load, threads, route))
    return table
