"""`run.py test`: runs a level of tests, and prints what has failed or could not run."""

import glob
import os
import shutil
import tempfile
import time
from typing import List, Optional

from . import build, injected_bugs, jobs, levels, packages
from .command_options import EXIT_FAILED, EXIT_PASSED, Parser, UsageError
from .report import Report

DESCRIPTION = """\
Runs the first level: the unit tests, the tests of Raft and the log, some simulations, a config of
the course, and about 30 tests with real nodes. Installs nothing. The last line counts the tests;
those of later levels count as skipped.
"""

# The first level lists its skipped tests here, and the second one runs them.
SKIPPED_FILE = os.path.join(build.REPOSITORY, "target", "skipped-tests")
TIMES_FILE = os.path.join(build.REPOSITORY, "target", "test-times")
# Test clusters store their data here if there is space. A shared disk can stop all nodes of a
# cluster for seconds, and then their clients get errors.
MEMORY = "/dev/shm"
MEMORY_BYTES_MIN = 8 << 30


def folder_for_data() -> str:
    """Where to create the folder for temporary files."""
    has_space = (os.path.isdir(MEMORY) and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN
                 and available_memory() >= MEMORY_BYTES_MIN)
    return MEMORY if has_space else tempfile.gettempdir()


def available_memory() -> int:
    """The memory that programs can still use, in bytes; 0 if it is unknown."""
    try:
        with open("/proc/meminfo", encoding="ascii") as fields:
            found = [line.split()[1] for line in fields if line.startswith("MemAvailable:")]
    except OSError:
        return 0
    return int(found[0]) * 1024 if found else 0


def parser() -> Parser:
    made = Parser(prog="run.py test", description=DESCRIPTION)
    made.add_argument("names", metavar="NAME", nargs="*",
                      help="run only the tests whose names contain one of these texts; without a "
                      "level, among those of --no-root")
    level = made.add_mutually_exclusive_group()
    level.add_argument("--quick", action="store_true",
                       help="after a small change: run only formatting, the unit tests, the tests "
                       "of the consensus code, and the rules for code and documentation")
    level.add_argument("--no-root", action="store_true",
                       help="all tests that need no root, no installation and no release build")
    level.add_argument("--lint", action="store_true",
                       help="only the checks of the second level that run no test; installs their "
                       "tools with pip and micromamba")
    level.add_argument("--peers", action="store_true",
                       help="the second level: install Redis, Valkey, etcd, Chromium and client "
                       "libraries (with apt-get as root, and micromamba), and run the skipped and "
                       "the slow tests, more seeds, and lint. A test that cannot run fails. "
                       "Without names, it searches for a sample of the injected bugs, which "
                       "follows from the commit or from the variable BUG_SAMPLE")
    level.add_argument("--all", action="store_true",
                       help="both levels, and then applications, packages and long tests with the "
                       "release build. This takes hours")
    made.add_argument("--no-lint", action="store_true",
                      help="with --peers or --all: leave out the checks of --lint")
    return made


def skipped_before() -> Optional[List[str]]:
    """What the first level has skipped, if it has run with the current sources."""
    tests = glob.glob(os.path.join(glob.escape(build.TESTS), "**", "*.rs"), recursive=True)
    if (build.is_outdated([SKIPPED_FILE])
            or max(os.lstat(path).st_mtime for path in tests) > os.path.getmtime(SKIPPED_FILE)):
        return None
    with open(SKIPPED_FILE, encoding="utf-8") as file:
        return file.read().splitlines()


def write(path: str, lines: List[str]) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as file:
        file.writelines(line + "\n" for line in lines)


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
    unused = set(options.names)

    def is_chosen(job: jobs.Job) -> bool:
        found = [text for text in options.names if text in job.name]
        if not job.left_out:
            unused.difference_update(found)
        elif options.all:
            # A later level runs it.
            return False
        return bool(found) or not options.names

    bug_seed = "" if options.all or options.names else injected_bugs.seed()
    began = time.monotonic()
    report = Report(may_skip=not (options.peers or options.all or options.lint))
    print("run.py test: building. The first time, this takes minutes.", flush=True)
    folder = tempfile.mkdtemp(prefix="quorate-", dir=folder_for_data())
    os.environ["TMPDIR"] = folder
    try:
        if options.quick:
            jobs.run(levels.quick(is_chosen), report.add, report.progress.show)
        elif options.lint:
            jobs.run(levels.lint(is_chosen), report.add, report.progress.show)
        elif report.may_skip and (options.no_root or options.names):
            jobs.run(levels.without_root(is_chosen, bug_seed), report.add, report.progress.show)
        elif report.may_skip:
            profile = levels.first_profile()
            jobs.run(levels.first(is_chosen, profile), report.add, report.progress.show)
            # After a build without assertions, the second level repeats these tests.
            if profile == levels.CHECKED and not report.failed:
                write(SKIPPED_FILE, report.skipped)
        else:
            packages.install_missing()
            skipped = None if options.all or options.names else skipped_before()
            chosen = levels.second(is_chosen, skipped, bug_seed)
            chosen += levels.lint(is_chosen, is_left_out=options.no_lint)
            jobs.run(chosen, report.add, report.progress.show)
            if options.all:
                jobs.run(levels.third(is_chosen), report.add, report.progress.show)
    finally:
        report.progress.clear()
        shutil.rmtree(folder, ignore_errors=True)
        write(TIMES_FILE, report.times())
    if unused and not report.failed:
        raise UsageError("no test of this level has %s in its name" % " or ".join(sorted(unused)))
    print("", *report.summary(), sep="\n")
    print("run.py test: %.0f s; target/test-times has the details" % (time.monotonic() - began))
    print(report.totals)
    return EXIT_FAILED if report.failed else EXIT_PASSED
