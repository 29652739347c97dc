#!/usr/bin/env python3
"""Tests and grades a replicated key-value store; see README.md and `./run.py --help`."""

import os
import sys
import traceback
from typing import List

if sys.version_info < (3, 9):
    sys.exit("run.py: needs Python 3.9 or later")

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.realpath(__file__)), "lib"))

from course.simulator import course_runs, exit_status, random_runs, scenario_runs  # noqa: E402
from developer.command_options import EXIT_INTERNAL, EXIT_USAGE  # noqa: E402


def dispatch(arguments: List[str]) -> int:
    if not arguments:
        course_runs.parser().print_help(sys.stderr)
        return EXIT_USAGE
    if arguments[0] == "scenarios":
        return scenario_runs.main(arguments[1:])
    if arguments[0] == "random":
        return random_runs.main(arguments[1:])
    return course_runs.main(arguments)


if __name__ == "__main__":
    try:
        sys.exit(exit_status.of(dispatch, sys.argv[1:]))
    except Exception:  # a bug in this program
        traceback.print_exc()
        sys.exit(EXIT_INTERNAL)
