"""The scenarios find each bug of the small replica, and correct replicas pass them.

With SCENARIO_RUNS=10, each bug must be found in nine of ten runs, and the counts are printed.
"""

import os
import shlex
import sys
import tempfile
import unittest

from course import small_replica
from course.simulator.campaign import Campaign
from course.simulator.dialect import names
from course.simulator.dialect_probe import dialects_of
from course.simulator.report import verdict
from course.simulator.scenario_runs import run_of
from course.simulator.scenarios import SCENARIOS
from course.simulator.tests.test_command_line import run as run_py
from course.small_replica import BUGS
from developer import build

RUNS = int(os.environ.get("SCENARIO_RUNS", "1"))
# On a busy machine, an additional election can hide a bug.
ATTEMPTS = 4
JOBS = 16

# What the report of each bug must say.
CAUSES = {
    "local-read": "answered in a minority",
    "follower-read": "was not the leader",
    "early-reply": "acknowledged the put in a minority",
    "small-quorum": "acknowledged the put in a minority",
    "vote-without-log": "at least as up to date",
    "vote-by-length": "terms of the last entries",
    "keep-conflicts": "replaces conflicts",
    "apply-twice": "arrives again",
    "always-truncate": "cuts its log only",
    "no-hello": '"type": "hello"',
}


def is_found(bug, result):
    lines = result["explanation"]
    subject = "hello" if bug == "no-hello" else "Key color"
    return (not verdict(result) and len(lines) <= 10 and subject in lines[0]
            and CAUSES[bug] in "\n".join(lines))


class Scenarios(unittest.TestCase):
    def setUp(self):
        holder = tempfile.TemporaryDirectory()
        self.addCleanup(holder.cleanup)
        self.folder = holder.name

    def program(self, name, *words):
        path = os.path.join(self.folder, name)
        with open(path, "w", encoding="utf-8") as script:
            script.write('#!/bin/sh\nexec %s "$@"\n' % shlex.join(words))
        os.chmod(path, 0o755)
        return path

    def small(self, bug=""):
        return self.program("small-" + bug, "env", "BUG=" + bug, sys.executable, "-SEB",
                            small_replica.__file__)

    def quorate(self):
        self.assertEqual(build.build_if_needed(), 0)
        return self.program("quorate", build.BINARY, "course")

    def missed(self, bugs, seed):
        """The bugs that one run does not find, with its report."""
        runs = [run_of(BUGS[bug], "udp", self.small(bug), seed, True) for bug in bugs]
        results = zip(bugs, Campaign(JOBS, False).run(runs))
        return {bug: result["explanation"] for bug, result in results if not is_found(bug, result)}

    def test_each_bug_is_found_and_explained(self):
        if RUNS > 1:
            rounds = [self.missed(BUGS, seed) for seed in range(RUNS)]
            found = {bug: sum(bug not in missed for missed in rounds) for bug in BUGS}
            print("found in %d runs: %s" % (RUNS, found))
            self.assertGreaterEqual(min(found.values()), 0.9 * RUNS, rounds)
            return
        missed = BUGS
        for seed in range(ATTEMPTS):
            missed = self.missed(missed, seed)
        self.assertEqual(missed, {})

    def test_correct_replicas_pass(self):
        small, quorate = self.small(), self.quorate()
        runs = [run_of(name, dialect, program, seed, True)
                for seed, name in enumerate(list(SCENARIOS) * RUNS)
                for program, dialect in ((small, "udp"), (quorate, names()[seed % 3]))]
        for run, result in zip(runs, Campaign(JOBS, False).run(runs)):
            with self.subTest(scenario=run.name, program=run.replica, seed=run.seed):
                self.assertTrue(verdict(result), "\n".join(result["explanation"]))
                self.assertGreater(result["ok_get"]["count"], 0)

    def test_the_dialects_of_a_program_are_found(self):
        self.assertEqual(dialects_of(self.small()), ["udp"])
        self.assertEqual(dialects_of(self.quorate()), list(names()))

    def test_random_uses_the_dialect_of_the_program_and_draws_each_run(self):
        program = self.program("seqpacket", sys.executable, "-SEc", (
            "import socket, sys; s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET);"
            "s.connect(sys.argv[1]); s.send(b'nonsense'); s.recv(1)"))
        done = run_py("random", "--seed", "1", "--count", "2", "-s", "--replica", program,
                      "--html", "run.html", cwd=self.folder)
        self.assertEqual(done.returncode, 1, done.stderr)
        for part in ("--dialect seqpacket", "sends nonsense", "Picture: run-random-"):
            self.assertEqual(done.stdout.count(part), 2, done.stdout)
        self.assertEqual(sorted(os.listdir(self.folder)),
                         ["run-random-1.html", "run-random-2.html", "seqpacket"])
