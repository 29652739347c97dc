"""`run.py CONFIG...` and `run.py all`: runs and grades configurations of the course."""

import argparse
import os
import sys
from typing import Any, Dict, List, Tuple

from developer import build, command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, report
from .campaign import Campaign, Run
from .common_options import COURSE
from .config import Config, parse, read_document
from .dialect import DIALECTS, names, schedule
from .progress import Progress

ALL = (
    "simple-1", "simple-2", "unreliable-1", "unreliable-2", "unreliable-3", "crash-1", "crash-2",
    "crash-3", "crash-4", "partition-1", "partition-2", "partition-3", "partition-4", "advanced-1",
    "advanced-2", "advanced-3", "advanced-4",
)

DESCRIPTION = """\
Builds, tests, benchmarks and runs quorate.

  ./run.py build       build the release binaries
  ./run.py test        run the tests
  ./run.py cluster     start a local cluster with 'quorate demo'
  ./run.py clients     test real Redis clients with a cluster
  ./run.py monitoring  test Prometheus and other monitoring tools with a cluster
  ./run.py patroni     test Patroni and PostgreSQL with a cluster, with faults
  ./run.py queue       compare a job queue with Redis and Sentinel while leaders are killed
  ./run.py shards      move slots under load, and compare that with a cluster of Valkey
  ./run.py sim         test simulated clusters with random faults (deterministic simulation)
  ./run.py compare     check that this build is no worse than earlier releases
  ./run.py bench       compare the performance with Redis and etcd
  ./run.py profile     create flame graphs of a cluster under load
  ./run.py package     build the static program and the packages
  ./run.py packages    test the packages and the container image
  ./run.py pods        test the Helm chart on a Kubernetes node with real pods

Simulations of the networks course (docs/course.md):

  ./run.py CONFIG...   run configs: JSON files, or names from tests/course such as simple-1
  ./run.py all         run all 17 configs of the course and print a table
  ./run.py random      run random configs and check only correctness
  ./run.py scenarios   look for the classic mistakes in Raft

'./run.py COMMAND --help' describes the options of a command. Those below are for CONFIG and all.
"""


def parser() -> argparse.ArgumentParser:
    made = command_options.Parser(
        prog="run.py",
        usage="run.py CONFIG [CONFIG...] | all | random | scenarios | cluster | clients | "
        "monitoring | patroni | queue | shards | sim | compare | bench | profile | build | test",
        description=DESCRIPTION, epilog=common_options.EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("configs", metavar="CONFIG", nargs="+",
                      help="config file, name in tests/course, or 'all'")
    made.add_argument("--dialect", choices=names(), default="udp",
                      help="protocol and rules of the course's simulator: seqpacket is version "
                      "0.8, stream and udp are version 2 (default udp)")
    common_options.add_common(made)
    made.add_argument("--seed", metavar="N", type=at_least(0), default=None,
                      help="random seed for requests, message losses and events (default: that of "
                      "the config, or random; it is printed)")
    made.add_argument("--repeat", metavar="N", type=at_least(1), default=1,
                      help="run each config N times, with consecutive seeds")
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
    known = os.path.join(COURSE, name + ".json")
    if os.sep not in name and os.path.isfile(known):
        return known
    raise UsageError("%s: no such config file, and no config of that name in tests/course" % name)


def read_configs(options: argparse.Namespace) -> List[Tuple[str, Any, Config]]:
    """Reads and checks all configs before the first run."""
    found = []
    for word in options.configs:
        for name in ALL if word == "all" else (word,):
            path = find_config(name)
            document = read_document(path)
            config = parse(path, document)
            schedule(config, DIALECTS[options.dialect])
            for field in config.ignored:
                print("run.py: note: %s: %s: unknown field, ignored" % (path, field),
                      file=sys.stderr)
            found.append((path, document, config))
    return found


def find_floor(wanted: bool) -> Any:
    """The program for the floor measurement, or None and the reason."""
    if not wanted or os.access(build.FLOOR, os.X_OK):
        return build.FLOOR if wanted else None
    print("run.py: the latency floor is not measured: target/release/course-floor does not exist",
          file=sys.stderr)
    return None


def plan(options: argparse.Namespace) -> List[Run]:
    """One run for each config and repetition."""
    configs = read_configs(options)
    replica = common_options.find_replica(options.replica)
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
                document, options.dialect, replica, base + repetition, options.silence, floor,
                not options.no_retry, config.description))
    common_options.plan_pictures(runs, options.html)
    return runs


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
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
