"""`run.py CONFIG...` and `run.py all`: runs and grades configurations of the course."""

import argparse
import os
import sys
from typing import Any, Dict, List, Tuple

from developer import command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, places, report
from .campaign import Campaign, Run
from .config import Config, parse, read_document
from .dialect import DIALECTS, names, schedule
from .dialect_probe import choose_dialect
from .progress import Progress

ALL = (
    "simple-1", "simple-2", "unreliable-1", "unreliable-2", "unreliable-3", "crash-1", "crash-2",
    "crash-3", "crash-4", "partition-1", "partition-2", "partition-3", "partition-4", "advanced-1",
    "advanced-2", "advanced-3", "advanced-4",
)


def parser() -> argparse.ArgumentParser:
    made = command_options.Parser(
        prog="run.py", usage=places.USAGE, description=places.COMMANDS,
        epilog=common_options.EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("configs", metavar="CONFIG", nargs="+",
                      help="config file, name in %s, or 'all'" % places.shown(places.CONFIGS))
    made.add_argument("--dialect", choices=names(),
                      help="protocol and rules of the course's simulator: seqpacket is version "
                      "0.8, stream and udp are version 2 (default: that of the program, or %s if "
                      "it has several)" % places.DIALECT)
    common_options.add_common(made)
    made.add_argument("--seed", metavar="N", type=at_least(0), default=None,
                      help="random seed for requests, message losses and events (default: that of "
                      "the config, or random; it is printed)")
    made.add_argument("--repeat", metavar="N", type=at_least(1), default=1,
                      help="run each config N times, with consecutive seeds")
    made.set_defaults(floor=places.FLOOR is not None)
    if places.FLOOR is not None:
        made.add_argument("--floor", dest="floor", action="store_true", default=True,
                          help="also measure the latency floor: run the config in parallel with a "
                          "program that replies immediately, without replication (default)")
        made.add_argument("--no-floor", dest="floor", action="store_false",
                          help="do not measure the latency floor")
    made.add_argument("--no-retry", action="store_true",
                      help="do not repeat runs that failed only because the random load had too "
                      "few gets")
    return made


def find_config(name: str) -> str:
    """The path of a config, given as a path or a name."""
    if os.path.isfile(name):
        return name
    known = os.path.join(places.CONFIGS, name + ".json")
    if os.sep not in name and os.path.isfile(known):
        return known
    raise UsageError("%s: no such config file, and no config of that name in %s" % (
        name, places.shown(places.CONFIGS)))


def read_configs(options: argparse.Namespace) -> List[Tuple[str, Any, Config]]:
    """Reads and checks all configs before the first run."""
    found = []
    for word in options.configs:
        for name in places.graded_tests(ALL) if word == "all" else (word,):
            path = find_config(name)
            document = read_document(path)
            config = parse(path, document)
            for field in config.ignored:
                print("run.py: note: %s: %s: unknown field, ignored" % (path, field),
                      file=sys.stderr)
            found.append((path, document, config))
    return found


def find_floor(wanted: bool) -> Any:
    """The program for the floor measurement, or None and the reason."""
    if not wanted or os.access(places.FLOOR, os.X_OK):
        return places.FLOOR if wanted else None
    print("run.py: the latency floor is not measured: %s does not exist"
          % places.shown(places.FLOOR), file=sys.stderr)
    return None


def plan(options: argparse.Namespace) -> List[Run]:
    """One run for each config and repetition."""
    configs = read_configs(options)
    replica = common_options.find_replica(options.replica)
    common_options.picture_file(options.html)
    dialect = options.dialect or choose_dialect(replica)
    for _, _, config in configs:
        schedule(config, DIALECTS[dialect])

    floor = find_floor(options.floor)
    drawn = command_options.new_seed()
    runs = []
    for path, document, config in configs:
        base = options.seed
        if base is None:
            base = drawn if config.seed is None else config.seed
        label = os.path.splitext(os.path.basename(path))[0]
        for repetition in range(options.repeat):
            runs.append(Run(
                label if options.repeat == 1 else "%s #%d" % (label, repetition + 1), path,
                document, dialect, replica, base + repetition, options.silence, floor,
                not options.no_retry, config.description))
    common_options.plan_pictures(runs, options.html)
    return runs


def main(arguments: List[str]) -> int:
    options = common_options.parse(parser(), arguments)
    runs = plan(options)
    live = sys.stderr.isatty()
    progress = Progress(len(runs), live)

    def finished(run: Run, result: Dict[str, Any]) -> None:
        progress.finished(run, report.verdict(result))
        print(report.run_text(result, run.about), flush=True)

    campaign = Campaign(options.jobs, live, progress.started, progress.moved, finished,
                        progress.retried)
    results = campaign.run(runs)
    if len(results) > 1:
        print(report.table(results))
    common_options.warn_about_parallel_runs(options.jobs)
    command_options.write_json(options.json, results)
    common_options.check_pictures(results, options.html)
    return EXIT_PASSED if all(map(report.verdict, results)) else EXIT_FAILED
