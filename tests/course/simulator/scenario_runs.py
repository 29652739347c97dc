"""`run.py scenarios`: runs the scenarios that aim at the classic mistakes."""

import argparse
import itertools
from dataclasses import replace
from typing import Any, Callable, Dict, List

from developer import command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, report
from .campaign import Campaign, Run
from .dialect import names
from .dialect_probe import UNSCHEDULED, dialects_of, preferred
from .scenarios import LAST_PLAIN_STAGE, SCENARIOS

DESCRIPTION = """\
Leads five replicas into the situations in which the classic mistakes in Raft show. A scenario
passes if the history is linearizable, and a connected majority answers. There are no grades.
Without names, the two plain scenarios run first, and the others only if these pass.

""" + "\n".join("  %-17s %s" % (name, it.description) for name, it in SCENARIOS.items())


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
    common_options.add_common(made)
    return made


def run_of(name: str, dialect: str, replica: str, seed: int, silence: bool) -> Run:
    return Run(name, name, UNSCHEDULED, dialect, replica, seed, silence, retry=False,
               about=SCENARIOS[name].description, is_graded=False, scenario=name)


def _print_result(run: Run, result: Dict[str, Any]) -> None:
    word = "PASS" if report.verdict(result) else "BUSY" if result["too_busy"] else "FAIL"
    lines = ["%s %s: %s" % (word, run.label, run.about)]
    print("\n     ".join(lines + report.explanation_lines(result)), flush=True)


def in_stages(runs: List[Run], execute: Callable[[List[Run]], List[Dict[str, Any]]],
              stops: bool) -> List[Dict[str, Any]]:
    """Tells each stage what has passed before. If it `stops`, a plain failure is the last."""
    results: List[Dict[str, Any]] = []
    for stage, group in itertools.groupby(runs, lambda run: SCENARIOS[run.name].stage):
        failed = {result["label"] for result in results if not report.verdict(result)}
        passed = sorted({result["label"] for result in results} - failed)
        results += execute([replace(run, passed_scenarios=passed) for run in group])
        if stops and stage <= LAST_PLAIN_STAGE and not all(map(report.verdict, results)):
            break
    return results


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
    for name in options.scenarios:
        if name not in SCENARIOS:
            raise UsageError("%s: no such scenario; there are %s" % (name, ", ".join(SCENARIOS)))
    replica = common_options.find_replica(options.replica)
    dialect = options.dialect or preferred(dialects_of(replica))
    runs = [run_of(name, dialect, replica, options.seed + repetition, options.silence)
            for name in options.scenarios or SCENARIOS for repetition in range(options.repeat)]
    common_options.plan_pictures(runs, options.html)
    results = in_stages(
        runs, lambda stage: Campaign(options.jobs, False, on_finish=_print_result).run(stage),
        stops=not options.scenarios)
    passed = sum(map(report.verdict, results))
    print("\nPassed %d out of %d scenarios (%s, seed %d)" % (
        passed, len(results), dialect, options.seed))
    if len(results) < len(runs):
        print("%d more were not run, because a plain scenario did not pass. To run one anyway, "
              "name it." % (len(runs) - len(results)))
    elif options.scenarios and passed < len(results):
        print("Some hints need the results of other scenarios. Without names, all of them run.")
    command_options.write_json(options.json, results)
    common_options.check_pictures(results, options.html)
    return EXIT_PASSED if passed == len(results) else EXIT_FAILED
