"""The options that all simulations have."""

import argparse
import os
import re
import shutil
from typing import Any, Dict, List, Optional

from developer.command_options import Parser, UsageError, at_least, writable

from . import places, program_file
from .campaign import Run

EPILOG = """\
exit status: 0 all passed, 1 a check failed, 64 invalid arguments or config, 70 internal error,
128 + signal number if interrupted. All replicas are stopped in every case.
"""


def add_common(parser: argparse.ArgumentParser) -> None:
    """Adds the common options of all simulations."""
    parser.add_argument("--replica", metavar="PATH", default=None,
                        help="replica program to test (default: %s)"
                        % places.shown(places.REPLICA))
    parser.add_argument("--jobs", metavar="N", type=at_least(1), default=1,
                        help="number of parallel simulations (default 1)")
    parser.add_argument("--json", metavar="FILE", type=writable, default=None,
                        help="write the results to FILE as JSON; earlier ones go at the start")
    parser.add_argument("--html", metavar="FILE", default=None,
                        help="write a picture of the run to FILE; several runs add their names to "
                        "it (default: only runs that fail or lose credit, in %s)"
                        % places.shown(places.PICTURES))
    parser.add_argument("-s", "--silence", action="store_true",
                        help="do not show the output of the replicas")


def _has_results(path: str) -> bool:
    """Results are a list. Another file, such as a config, may have been named by mistake."""
    if not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        return file.read(1) == b"["


def parse(parser: argparse.ArgumentParser, arguments: List[str]) -> argparse.Namespace:
    """Empties earlier results in --json before any other argument can be refused. Otherwise a
    loop that grades could take the results of the previous program for those of this one.
    """
    early = Parser(prog=parser.prog, add_help=False)
    early.add_argument("--json", type=writable)
    # So that abbreviations mean the same as in `parser`.
    early.add_argument("--jobs", nargs="?")
    early.add_argument("-h", "--help", action="store_true")
    found = early.parse_known_args(arguments)[0]
    if found.json is not None and not found.help and _has_results(found.json):
        os.truncate(found.json, 0)

    return parser.parse_args(arguments)


def find_replica(path: Optional[str]) -> str:
    """The absolute path of the program to test. The default program is built if necessary."""
    if path is None:
        path = places.default_replica()
    found = os.path.abspath(path)
    if not os.path.exists(found) and os.sep not in path:
        found = shutil.which(path) or found
    if not os.path.isfile(found) or not os.access(found, os.X_OK):
        advice = "; chmod +x makes it one" if os.path.isfile(found) else ""
        raise UsageError("--replica: is %s, must be an executable file%s" % (path, advice))
    fault = program_file.fault(found)
    if fault:
        raise UsageError("--replica: %s cannot be started: %s" % (path, fault))
    return found


def picture_file(html: Optional[str]) -> Optional[str]:
    """Checks the option --html, and returns its absolute path."""
    if html is not None:
        html = os.path.abspath(html)
        if os.path.isdir(html) or not os.access(os.path.dirname(html), os.W_OK):
            raise UsageError("--html: is %s, must be a file in a writable directory" % html)
    return html


def plan_pictures(runs: List[Run], html: Optional[str]) -> None:
    """Chooses the file for the picture of each run."""
    html = picture_file(html)
    for run in runs:
        name = "%s-%d" % (re.sub(r" (#|seed )\d+$", "", run.label), run.seed)
        run.always_draws = html is not None
        if html is None:
            run.picture = os.path.join(places.PICTURES, name + ".html")
        else:
            stem, extension = os.path.splitext(html)
            run.picture = html if len(runs) == 1 else "%s-%s%s" % (stem, name, extension)


def check_pictures(results: List[Dict[str, Any]], html: Optional[str]) -> None:
    """Fails if a picture that was asked for is missing."""
    for result in results:
        if html is not None and "picture_error" in result:
            raise UsageError("--html: " + result["picture_error"])


def warn_about_parallel_runs(jobs: int) -> None:
    """Warns that latencies of parallel simulations are higher."""
    if jobs > 1:
        print("Latencies are higher than usual, because %d simulations ran in parallel." % jobs)
