"""`run.py scenarios`: runs the scenarios that aim at the classic mistakes."""

import argparse
from typing import Any, Dict, List

from developer import command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, report
from .campaign import Campaign, Run
from .dialect import names
from .dialect_probe import UNSCHEDULED, dialects_of, preferred
from .scenarios import SCENARIOS

DESCRIPTION = """\
Leads five replicas into the situations in which the classic mistakes in Raft show. A scenario
passes if the history is linearizable, and a connected majority answers. There are no grades.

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
    lines = ["%s %s: %s" % ("PASS" if report.verdict(result) else "FAIL", run.label, run.about)]
    print("\n     ".join(lines + report.explanation_lines(result)), flush=True)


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
    results = Campaign(options.jobs, False, on_finish=_print_result).run(runs)
    passed = sum(map(report.verdict, results))
    print("\nPassed %d out of %d scenarios (%s, seed %d)" % (
        passed, len(results), dialect, options.seed))
    command_options.write_json(options.json, results)
    common_options.check_pictures(results, options.html)
    return EXIT_PASSED if passed == len(results) else EXIT_FAILED
