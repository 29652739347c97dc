"""`run.py random`: runs random configurations and checks only correctness."""

import argparse
import os
import shlex
import sys
from typing import Any, Dict, List

from developer import command_options
from developer.command_options import EXIT_FAILED, EXIT_PASSED, UsageError, at_least

from . import common_options, places, random_config, report
from .campaign import Campaign, Run
from .dialect import names
from .dialect_probe import choose_dialect
from .progress import Progress
from .results import UNGRADED_CHECKS

KEPT_SEEDS = os.path.join(places.CONFIGS, "random-seeds.txt")
LIFETIME, SHORT_LIFETIME = 10, 6
LIFETIME_MIN = 5
SHORT_MARK = "short"

DESCRIPTION = """\
Runs random configs with 3 to 21 replicas, up to 30 % message loss, and up to four kills and
partitions. A run passes if all replies are correct, no replica crashed, the history is linearizable
and at least one put was acknowledged. Unanswered requests are shown, but are not failures.
"""


def parser() -> argparse.ArgumentParser:
    made = command_options.Parser(
        prog="run.py random", description=DESCRIPTION, epilog=common_options.EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("--count", metavar="N", type=at_least(1), default=10,
                      help="number of configs (default 10)")
    made.add_argument("--seed", metavar="S", type=at_least(0), default=None,
                      help="seed of the first config; the others have the next seeds (default: "
                      "random)")
    made.add_argument("--seeds", metavar="FILE", default=None,
                      help="run the seeds in a file: one per line, with # comments")
    made.add_argument("--short", action="store_true",
                      help="run only the seeds marked 'short' in the file (default: "
                      "%s), for %d seconds each" % (places.shown(KEPT_SEEDS), SHORT_LIFETIME))
    made.add_argument("--dialect", choices=names() + (random_config.MIXED,),
                      help="protocol of the course's simulator, or mixed: depends on the seed "
                      "(default: that of the program, or mixed if it has all)")
    made.add_argument("--lifetime", metavar="SECONDS", type=at_least(LIFETIME_MIN), default=None,
                      help="duration of the load, at least %d (default %d)" % (
                          LIFETIME_MIN, LIFETIME))
    common_options.add_common(made)
    return made


def read_seeds(path: str, only_short: bool) -> List[int]:
    """Reads seeds from a file: a number in each line, optionally followed by `short`."""
    try:
        with open(path, encoding="utf-8") as source:
            lines = source.read().splitlines()
    except (OSError, UnicodeDecodeError) as error:
        raise UsageError("--seeds: %s: %s" % (path, error)) from error
    seeds = []
    for number, line in enumerate(lines, 1):
        words = line.split("#")[0].split()
        if not words:
            continue
        if not words[0].isdigit() or words[1:] not in ([], [SHORT_MARK]):
            raise UsageError("%s: line %d: is %r, must be a seed, or a seed and '%s'" % (
                path, number, line, SHORT_MARK))
        if words[1:] or not only_short:
            seeds.append(int(words[0]))
    if not seeds:
        raise UsageError("%s: contains no seeds" % path)
    return seeds


def chosen_seeds(options: argparse.Namespace) -> List[int]:
    if options.short or options.seeds:
        return read_seeds(options.seeds or KEPT_SEEDS, options.short)
    first = command_options.new_seed() if options.seed is None else options.seed
    return list(range(first, first + options.count))


def failures(result: Dict[str, Any]) -> List[str]:
    """Why a random run failed; empty if it passed."""
    wrong = [check["text"] for check in result["checks"]
             if check["name"] in UNGRADED_CHECKS and not check["passed"]]
    return wrong + ([] if result["linearizable"] else ["history not linearizable"])


def repeat_command(run: Run, options: argparse.Namespace, lifetime: int) -> str:
    """The command that repeats this run."""
    command = "./run.py random --seed %d --count 1 --dialect %s --lifetime %d" % (
        run.seed, run.dialect, lifetime)
    return command + (" --replica %s" % shlex.quote(options.replica) if options.replica else "")


def main(arguments: List[str]) -> int:
    options = common_options.parse(parser(), arguments)
    lifetime = options.lifetime or (SHORT_LIFETIME if options.short else LIFETIME)
    seeds = chosen_seeds(options)
    replica = common_options.find_replica(options.replica)
    common_options.picture_file(options.html)
    chosen = options.dialect or choose_dialect(replica, random_config.MIXED)
    runs = []
    for seed in seeds:
        document, dialect = random_config.generate(seed, lifetime, chosen)
        about = random_config.describe(document, dialect, lifetime)
        runs.append(Run("random seed %d" % seed, "random-%d" % seed, document, dialect, replica,
                        seed, options.silence, retry=False, about=about, is_graded=False))
    common_options.plan_pictures(runs, options.html)
    live = sys.stderr.isatty()
    progress = Progress(len(runs), live)

    def finished(run: Run, result: Dict[str, Any]) -> None:
        wrong = failures(result)
        progress.finished(run, not wrong)
        print(report.random_row(result, not wrong, "%s: %s" % (run.label, run.about)))
        for line in wrong + report.trouble_lines(result):
            print("     " + line.strip())
        for line in report.explanation_lines(result):
            print("     " + line)
        if wrong:
            print("     reproduce: " + repeat_command(run, options, lifetime))
        sys.stdout.flush()

    results = Campaign(
        options.jobs, live, progress.started, progress.moved, finished).run(runs)
    passed = sum(not failures(result) for result in results)
    print("\nPassed %d out of %d random configs" % (passed, len(results)))
    common_options.warn_about_parallel_runs(options.jobs)
    command_options.write_json(options.json, results)
    common_options.check_pictures(results, options.html)
    return EXIT_PASSED if passed == len(results) else EXIT_FAILED
