"""The comparison: selects and measures combinations of load and system."""

import argparse
import contextlib
import os
import time
from typing import Callable, Dict, List, Sequence

from clients.install import NotAvailable
from developer import build
from developer.command_options import UsageError

from . import build_size, install, loads, open_loop, rounds, variants
from .progress import Progress
from .results import Results
from .systems.etcd import PROGRAM as ETCD
from .systems.etcd import Etcd
from .systems.quorate import Quorate
from .systems.redis import PROGRAM as REDIS
from .systems.redis import Redis
from .systems.system import Route, System

QUICK = rounds.Pace(rounds=3, seconds=0.4)
FULL = rounds.Pace(rounds=5, seconds=2.0)

# Takes the path of a program. Returns the path of a program that runs it, possibly with limits.
Wrap = Callable[[str], str]


def consent_of(options: argparse.Namespace) -> install.Consent:
    return install.ask if options.quick else install.without_asking


def prepare_generator(results: Results, consent: install.Consent = install.without_asking) -> None:
    try:
        instead = install.generator(consent)
    except NotAvailable as error:
        raise UsageError("no load generator is available: redis-benchmark is %s" %
                         error) from error
    if instead is not None:
        results.left_out.append(instead)


def pace_of(options: argparse.Namespace) -> rounds.Pace:
    pace = QUICK if options.quick else FULL
    return rounds.Pace(options.rounds or pace.rounds, options.seconds or pace.seconds)


def cells_for(options: argparse.Namespace) -> List[variants.Cell]:
    """All cells, or the selected ones."""
    names = set(options.only)
    few = options.quick and not names
    has_valkey = options.quick or variants.VALKEY_REPLICAS.name in names
    main = variants.QUICK if has_valkey else variants.MAIN
    found = variants.cells(main if few else (*main, *variants.MORE))
    if options.against is None:
        found = [cell for cell in found if cell[1] is not variants.OTHER_BUILD]
    if names & set(loads.BY_NAME):
        found = [cell for cell in found if cell[0].name in names]
    if names & set(variants.BY_NAME):
        found = [cell for cell in found if cell[1].name in names]
    if not found:
        raise UsageError("--only: there is no measurement for this load and system")
    return found


def systems_for(cells: Sequence[variants.Cell], options: argparse.Namespace, home: str,
                results: Results, wrap: Wrap) -> List[System]:
    """The systems of these cells that are installed."""
    with_tls = {variant.system for _, variant in cells if variant.route is Route.TLS}

    def ours(name: str, program: str, *more: str) -> System:
        return Quorate(os.path.join(home, name), wrap(program), name, [*options.options, *more],
                       has_tls=name in with_tls)

    def redis(name: str, is_durable: bool, replicas: int = 0) -> System:
        program = install.find_server(REDIS) if options.quick else None
        if program is None:
            install.redis(consent_of(options))
        return Redis(os.path.join(home, name), name, is_durable, wrap(program or REDIS),
                     name in with_tls, replicas)

    def valkey(name: str) -> System:
        program = install.find_server("valkey-server")
        if program is None:
            raise NotAvailable("not installed (PYTHONPATH=tests python3 -m developer.servers)")
        return Redis(os.path.join(home, name), name, True, wrap(program), replicas=2)

    def etcd() -> System:
        install.etcd(consent_of(options))
        return Etcd(os.path.join(home, "etcd"), wrap(ETCD))

    factories: Dict[str, Callable[[], System]] = {
        "quorate": lambda: ours("quorate", build.BINARY),
        "other-build": lambda: ours("other-build", options.against),
        "quorate-leases": lambda: ours("quorate-leases", build.BINARY, "--leases"),
        "redis-always": lambda: redis("redis-always", True),
        "redis-replicas": lambda: redis("redis-replicas", True, replicas=2),
        "valkey-replicas": lambda: valkey("valkey-replicas"),
        "redis": lambda: redis("redis", False),
        "etcd": etcd,
    }
    wanted, found = {variant.system for _, variant in cells}, []
    for name, factory in factories.items():
        if name in wanted:
            try:
                found.append(factory())
            except NotAvailable as error:
                results.left_out.append("%s: %s" % (name, error))
    return found


def measure(options: argparse.Namespace, home: str, progress: Progress,
            wrap: Wrap = lambda program: program) -> Results:
    """Starts the systems, measures them, and stops them."""
    pace, results = pace_of(options), Results()
    results.settings = {"rounds": pace.rounds, "seconds": pace.seconds,
                        "node_options": options.options, "other_build": options.other_build,
                        "taken": time.strftime("%Y-%m-%d %H:%M")}
    results.binary = build_size.of(build.BINARY)
    prepare_generator(results, consent_of(options))
    cells = cells_for(options)
    with contextlib.ExitStack() as stack:
        systems = systems_for(cells, options, home, results, wrap)
        started = rounds.start(systems, results, progress, stack)
        cells = [cell for cell in cells if cell[1].system in started]
        run = rounds.Rounds(started, cells, pace, results, progress, home,
                            counts_messages=options.quick)
        run.run()
        if not options.only:
            open_loop.run(build.BINARY, started, pace, results, progress)
            run.restart()
    results.machine = options.machine.describe()
    return results
