"""The scenarios find each bug of the small replica, and correct replicas pass them.

The small replica runs in virtual time, so its runs do not depend on the load of the machine.
"""

import itertools
import os
import shlex
import socket
import sys
import tempfile
import unittest
from dataclasses import replace
from functools import partial
from unittest import mock

from course import small_replica
from course.simulator import wire
from course.simulator.campaign import Campaign
from course.simulator.dialect import names
from course.simulator.dialect_probe import dialects_of
from course.simulator.report import verdict
from course.simulator.scenario_runs import in_stages, run_of
from course.simulator.scenarios import SCENARIOS
from course.simulator.tests import varied_replica, virtual
from course.simulator.tests.test_command_line import run as run_py
from course.small_replica import BUGS
from developer import build

SEEDS = range(int(os.environ.get("SCENARIO_RUNS", "3")))

# What the report of each bug must say.
CAUSES = {
    "local-read": "answered in a minority",
    "follower-read": "was not the leader",
    "early-read": "an entry of its own term",
    "early-reply": "has confirmed this very entry",
    "small-quorum": "has confirmed this very entry",
    "vote-without-log": "at least as up to date",
    "vote-by-length": "terms of the last entries",
    "keep-conflicts": "replaces conflicts",
    "apply-twice": "remember the MIDs",
    "always-truncate": "cuts its log only",
    "vote-twice": "one vote in a term",
    "commit-old-term": "only for entries of the current term",
    "first-put-wins": "was the leader all the time",
    "no-hello": '"type": "hello"',
}


def simulate(scenario, bug, seed):
    """As if all other scenarios had passed. `slow_test_hints` really runs them."""
    run = replace(run_of(scenario, "udp", "", seed, True), passed_scenarios=list(SCENARIOS))
    return virtual.simulate(run, partial(small_replica.Replica, bug))


def simulate_all(program, seed=0, scenarios=SCENARIOS):
    runs = [run_of(name, "udp", "", seed, True) for name in scenarios]
    return in_stages(runs, lambda stage: [virtual.simulate(it, program) for it in stage], True)


def varied(traits):
    return partial(varied_replica.Replica, traits)


class SmallReplica(unittest.TestCase):
    def test_each_bug_is_found_and_explained(self):
        for bug, seed in itertools.product(BUGS, SEEDS):
            with self.subTest(bug=bug, seed=seed):
                result = simulate(BUGS[bug], bug, seed)
                lines = result["explanation"]
                self.assertFalse(verdict(result))
                self.assertLessEqual(len(lines), 10)
                self.assertIn("hello" if bug == "no-hello" else "Key color", lines[0])
                self.assertIn(CAUSES[bug], "\n".join(lines))

    def test_it_passes_without_a_bug(self):
        for scenario, seed in itertools.product(SCENARIOS, SEEDS[::3]):
            with self.subTest(scenario=scenario, seed=seed):
                result = simulate(scenario, "", seed)
                self.assertTrue(verdict(result), "\n".join(result["explanation"]))
                self.assertGreater(result["ok_get"]["count"], 0)

    def test_a_seed_repeats_a_run(self):
        self.assertEqual(*(simulate("longer-log", "vote-by-length", 1) for _ in range(2)))


class Verdicts(unittest.TestCase):
    def test_a_plain_failure_is_the_last_and_names_no_rule_of_raft(self):
        (result,) = simulate_all(varied("ignore-second-put"))
        self.assertFalse(verdict(result))
        self.assertNotIn("Raft", "".join(result["explanation"]))

    def test_a_hint_that_needs_other_scenarios_is_left_out_without_them(self):
        (result,) = simulate_all(varied("commit-old-term"), scenarios=["figure-8"])
        self.assertRegex(result["explanation"][-1], "^Rule:")

    def test_a_leader_may_redirect_to_itself_and_a_follower_to_ffff(self):
        self.assertTrue(verdict(*simulate_all(varied("bounce"), scenarios=["failover"])))

    def test_a_stall_is_no_verdict_while_the_simulator_is_delayed(self):
        wait = virtual.World.wait

        def wait_too_long(world, milliseconds):
            world.now += 1
            return wait(world, milliseconds)

        with mock.patch.object(virtual.World, "wait", wait_too_long):
            (result,) = simulate_all(varied("fast"))
        self.assertTrue(result["too_busy"])
        self.assertRegex(result["explanation"][0], "^No verdict")
        result = simulate_all(varied("one-election"))[-1]
        self.assertFalse(result["too_busy"])
        self.assertIn("No leader was elected", "".join(result["explanation"]))


class WithPrograms(unittest.TestCase):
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

    def small(self):
        return self.program("small", "env", "BUG=", sys.executable, "-SEB", small_replica.__file__)

    def quorate(self):
        self.assertEqual(build.build_if_needed(), 0)
        return self.program("quorate", build.BINARY, "course")

    def assert_correct_replicas_pass(self, scenarios):
        quorate = self.quorate()
        runs = [run_of(name, names()[seed % 3], quorate, seed, True)
                for seed, name in enumerate(scenarios)]
        runs.append(run_of("deposed-leader", "udp", self.small(), 0, True))
        for run, result in zip(runs, Campaign(len(runs), False).run(runs)):
            with self.subTest(scenario=run.name, program=run.replica, seed=run.seed):
                self.assertTrue(verdict(result), "\n".join(result["explanation"]))
                self.assertGreater(result["ok_get"]["count"], 0)


class Processes(WithPrograms):
    def test_correct_replicas_pass(self):
        self.assert_correct_replicas_pass(
            ["put-and-get", "failover", "deposed-leader", "minority-write", "repeated-put"])

    def test_a_dialect_whose_sockets_the_system_lacks_is_not_tried(self):
        with mock.patch.object(wire.SeqpacketEndpoint, "kind", socket.SOCK_RDM):
            self.assertEqual(dialects_of(self.quorate()), ["stream", "udp"])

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
