"""The entry point of `run.py`: the first argument selects the command."""

import importlib
import sys
from typing import List

from course.simulator import course_runs, exit_status, random_runs

from . import build, test_command
from .command_options import EXIT_FAILED, EXIT_PASSED, EXIT_USAGE, Parser

# Commands in other directories, which are only imported when they are used.
ELSEWHERE = {
    "clients": "clients.clients_command",
    "cluster": "cluster.cluster_command",
    "compare": "comparison.compare_command",
    "kit": "course.kit.kit_command",
    "monitoring": "monitoring.monitoring_command",
    "package": "packaging.build_command",
    "packages": "packaging.packages_command",
    "patroni": "patroni.patroni_command",
    "pods": "packaging.pods.pods_command",
    "queue": "queues.queue_command",
    "scenarios": "course.simulator.scenario_runs",
    "shards": "shards.shards_command",
    "sim": "sim.sim_command",
    "bench": "bench.bench_command",
    "profile": "bench.profile.profile_command",
}


def dispatch(arguments: List[str]) -> int:
    """Runs the command with this name. Any other word is the name of a config."""
    command = arguments[0] if arguments else None
    if command is None:
        course_runs.parser().print_help(sys.stderr)
        return EXIT_USAGE
    if command in ELSEWHERE:
        return int(importlib.import_module(ELSEWHERE[command]).main(arguments[1:]))
    if command == "random":
        return random_runs.main(arguments[1:])
    if command == "build":
        Parser(prog="run.py build", description="Builds the release binaries.").parse_args(
            arguments[1:])
        return EXIT_PASSED if build.build() == 0 else EXIT_FAILED
    if command == "test":
        return test_command.main(arguments[1:])
    return course_runs.main(arguments)


def main(arguments: List[str]) -> int:
    """Converts the result of a command to an exit status."""
    return exit_status.of(dispatch, arguments)
