"""`run.py scenarios`: runs the scenarios that aim at the classic mistakes."""

import argparse
import itertools
import shlex
import textwrap
from dataclasses import replace
from typing import Any, Callable, Dict, List, Optional

from developer import command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, report
from .campaign import Campaign, Run
from .dialect import names
from .dialect_probe import UNSCHEDULED, choose_dialect
from .scenarios import LAST_PLAIN_STAGE, SCENARIOS

DESCRIPTION = """\
Leads five replicas into the situations in which the classic mistakes in Raft show. A scenario
passes if the history is linearizable, and a connected majority answers. There are no grades.
Without names, they run in stages, from the plain ones to the subtle ones. The first stage with a
failure is the last, and one report says what to repair first. The output of the replicas is in the
picture of a failed run.

""" + "\n".join("  %-17s %s" % (name, it.description) for name, it in SCENARIOS.items())

COLUMNS = 100

Result = Dict[str, Any]


def parser() -> argparse.ArgumentParser:
    made = command_options.Parser(
        prog="run.py scenarios", description=DESCRIPTION, epilog=common_options.EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("scenarios", metavar="NAME", nargs="*", help="scenarios (default: all)")
    made.add_argument("--dialect", choices=names(),
                      help="protocol of the course's simulator (default: that of the program)")
    made.add_argument("--seed", metavar="N", type=at_least(0), default=command_options.new_seed(),
                      help="random seed for the sides of partitions (default: random)")
    made.add_argument("--repeat", metavar="N", type=at_least(1), default=1,
                      help="run each scenario N times, with consecutive seeds")
    made.add_argument("--keep-going", action="store_true",
                      help="go on after a failure, unless it is in a plain scenario, and report "
                      "each one")
    common_options.add_common(made)
    made.add_argument("--show-output", dest="silence", action="store_false",
                      help="show the output of the replicas (default: as with -s)")
    made.set_defaults(silence=True)
    return made


def run_of(name: str, dialect: str, replica: str, seed: int, silence: bool) -> Run:
    return Run(name, name, UNSCHEDULED, dialect, replica, seed, silence, retry=False,
               about=SCENARIOS[name].description, is_graded=False, scenario=name)


def _headline(result: Result) -> str:
    word = "PASS" if report.verdict(result) else "BUSY" if result["too_busy"] else "FAIL"
    return "%s %s: %s" % (word, result["label"], SCENARIOS[result["label"]].description)


def _report(result: Result) -> str:
    return "\n     ".join([_headline(result), *report.explanation_lines(result)])


def _is_failure(result: Result) -> bool:
    """A run on a machine that was too busy has not passed, but shows no mistake either."""
    return not report.verdict(result) and not result["too_busy"]


def in_stages(runs: List[Run], execute: Callable[[List[Run]], List[Result]], stops: bool,
              keeps_going: bool = False) -> List[Result]:
    """Tells each stage what has passed before. If it `stops`, the first stage with a failure is the
    last. If it also `keeps_going`, only a plain stage can be the last.
    """
    results: List[Result] = []
    for stage, group in itertools.groupby(runs, lambda run: SCENARIOS[run.name].stage):
        failed = {result["label"] for result in results if not report.verdict(result)}
        passed = sorted({result["label"] for result in results} - failed)
        results += execute([replace(run, passed_scenarios=passed) for run in group])

        if stops and stage <= LAST_PLAIN_STAGE and not all(map(report.verdict, results)):
            break
        if stops and not keeps_going and any(map(_is_failure, results)):
            break
    return results


def first_to_repair(results: List[Result]) -> Optional[Result]:
    """The first failure whose report names a cause, or else the first failure. A run that was
    `stopped` shows a crash or a wrong message.
    """
    failures = list(filter(_is_failure, results))
    explained = [result for result in failures if result["stopped"]
                 or any(line.startswith("Hint:") for line in result["explanation"])]
    return next(iter(explained + failures), None)


def _print_skipped(runs: List[Run]) -> None:
    skipped = ", ".join(dict.fromkeys(run.name for run in runs))
    # Even --keep-going stops after a plain stage.
    is_plain = SCENARIOS[runs[0].name].stage <= LAST_PLAIN_STAGE + 1
    advice = "name one to run it" if is_plain else "--keep-going runs them"
    print(textwrap.fill("Not run (%s): %s" % (advice, skipped), COLUMNS, break_on_hyphens=False))


def _print_repair(result: Result, replica: Optional[str]) -> None:
    words = ["./run.py", "scenarios", result["label"], "--seed", str(result["seed"])]
    words += ["--dialect", result["dialect"]]
    words += ["--replica", replica] if replica else []

    print("\nRepair this first:\n" + _report(result))
    print("To try again: " + shlex.join(words))


def main(arguments: List[str]) -> int:
    options = common_options.parse(parser(), arguments)
    for name in options.scenarios:
        if name not in SCENARIOS:
            raise UsageError("%s: no such scenario; there are %s" % (name, ", ".join(SCENARIOS)))

    replica = common_options.find_replica(options.replica)
    common_options.picture_file(options.html)
    dialect = options.dialect or choose_dialect(replica)
    runs = [run_of(name, dialect, replica, options.seed + repetition, options.silence)
            for name in options.scenarios or SCENARIOS for repetition in range(options.repeat)]
    common_options.plan_pictures(runs, options.html)

    reports_each = options.keep_going or bool(options.scenarios)

    def print_result(_: Run, result: Result) -> None:
        is_deferred = _is_failure(result) and not reports_each
        print(_headline(result) if is_deferred else _report(result), flush=True)

    results = in_stages(
        runs, lambda stage: Campaign(options.jobs, False, on_finish=print_result).run(stage),
        stops=not options.scenarios, keeps_going=options.keep_going)

    passed = sum(map(report.verdict, results))
    print("\nPassed %d out of %d scenarios (%s, seed %d)" % (
        passed, len(results), dialect, options.seed))
    if len(results) < len(runs):
        _print_skipped(runs[len(results):])
    elif options.scenarios and passed < len(results):
        print("Some hints need the results of other scenarios. Without names, all of them run.")
    if not reports_each and (first := first_to_repair(results)):
        _print_repair(first, options.replica)

    command_options.write_json(options.json, results)
    common_options.check_pictures(results, options.html)
    return EXIT_PASSED if passed == len(results) else EXIT_FAILED
