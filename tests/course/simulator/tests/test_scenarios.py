"""The scenarios find each bug of the small replica, and correct replicas pass them.

The small replica runs in virtual time, so its runs do not depend on the load of the machine.
"""

import contextlib
import io
import itertools
import os
import shlex
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from dataclasses import replace
from functools import partial
from unittest import mock

from course import small_replica
from course.simulator import scenario_runs, scripted, wire
from course.simulator.campaign import Campaign
from course.simulator.dialect import names
from course.simulator.dialect_probe import dialects_of
from course.simulator.report import verdict
from course.simulator.scenario_runs import in_stages, run_of
from course.simulator.scenarios import SCENARIOS
from course.simulator.simulation import Simulation
from course.simulator.tests import varied_replica, virtual
from course.simulator.tests.test_command_line import RUN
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


def simulate(scenario, bug, seed, failed=None):
    """As if all other scenarios had passed. `slow_test_hints` really runs them."""
    passed = [name for name in SCENARIOS if name != failed]
    run = replace(run_of(scenario, "udp", "", seed, True), passed_scenarios=passed)
    return virtual.simulate(run, partial(small_replica.Replica, bug))


def simulate_all(program, seed=0, scenarios=SCENARIOS, keeps_going=False):
    runs = [run_of(name, "udp", "", seed, True) for name in scenarios]
    return in_stages(
        runs, lambda stage: [virtual.simulate(it, program) for it in stage], True, keeps_going)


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

    def test_bugs_that_need_a_certain_situation_are_found(self):
        for bug, scenario in {
                "ignore-heartbeats": "idle-leader", "no-resend": "lost-append",
                "retry-same-term": "no-majority", "keep-votes": "split-vote",
                "vote-by-commit": "missed-entry", "step-down-clears-store": "returning-leader",
                "winner-commits": "first-write", "keep-tail": "diverged-log",
                "apply-on-arrival": "late-reply", "candidate-reads": "deposed-leader",
                "early-read": "first-read", "first-100": "long-log",
                "wait-for-all": "silent-followers"}.items():
            with self.subTest(bug=bug):
                self.assertFalse(verdict(*simulate_all(varied(bug), scenarios=[scenario])))

    def test_bugs_that_cost_grades_are_found_and_explained(self):
        for traits, scenario, part in (
                ("timer-when-idle", "busy-failover", "also while requests arrive"),
                ("timer-when-idle", "busy-timer", "in every turn of the loop"),
                ("hold,forget-held", "held-requests", "keeps a request for later"),
                ("forward,forward-once", "busy-losses", "keeps a request for later"),
                ("forget-stranded", "stranded-requests", "those that it got as the leader"),
                ("read-index,read-on-arrival", "reply-order", "old value after the ok of a put"),
                ("hasty-start", "early-start", "as soon as it had connected"),
                ("ping-pong", "idle-leader", "stopped after 20,000 messages")):
            with self.subTest(traits=traits), mock.patch.object(scripted, "PROGRESS_TIMEOUT", 5):
                (result,) = simulate_all(varied(traits), scenarios=[scenario])
                self.assertFalse(verdict(result))
                self.assertLessEqual(len(result["explanation"]), 10)
                self.assertIn(part, "\n".join(result["explanation"]))

                habit = traits.rpartition(",")[0]
                self.assertTrue(verdict(*simulate_all(varied(habit), scenarios=[scenario])))

    def test_pauses_of_a_busy_machine_neither_hide_nor_feign_a_forgotten_timer(self):
        wait = virtual.World.wait

        def wait_with_pauses(world, milliseconds):
            if world.now % 0.5 < 0.01:
                # The replicas go on, but the script does not.
                end = world.now + 0.15
                while world.now < end:
                    wait(world, 1)
            return wait(world, milliseconds)

        def on_message(run, replica, raw):
            run._heard.add(replica.identity)
            Simulation._on_message(run, replica, raw)

        for seed, traits in itertools.product(SEEDS, ("plain", "hold", "timer-when-idle")):
            with self.subTest(traits=traits, seed=seed), \
                    mock.patch.object(virtual.World, "wait", wait_with_pauses), \
                    mock.patch.object(scripted.ScriptedRun, "_on_message", on_message):
                (result,) = simulate_all(varied(traits), seed, ["busy-timer"])
                self.assertEqual(verdict(result), traits != "timer-when-idle")

    def test_a_follower_may_hold_requests_until_just_before_its_election(self):
        class Holding(varied_replica.Replica):
            def on_put(self, message):
                if self.role == "follower" and time.monotonic() > self.deadline - 0.1:
                    self.held.append(message)
                else:
                    super().on_put(message)

            def campaign(self):
                while self.held:
                    self.give_back(self.held.pop(0))
                super().campaign()

        self.assertTrue(verdict(*simulate_all(partial(Holding, ""), scenarios=["busy-timer"])))

    def test_the_starter_with_an_election_is_told_to_build_the_requests(self):
        class Unfinished(varied_replica.Replica):
            def on_put(self, message):
                self.emit(message["src"], "fail", MID=message["MID"])

        (result,) = simulate_all(partial(Unfinished, ""))
        self.assertIn("Hint: Build the requests next", result["explanation"][-1])

    def test_a_hint_is_left_out_unless_other_causes_are_excluded(self):
        for bug, scenario, other in (
                ("commit-old-term", "figure-8", "first-write"),
                ("keep-conflicts", "diverged-log", "returning-leader"),
                ("vote-without-log", "stale-candidate", "lagging-follower"),
                ("vote-twice", "double-vote", "split-vote"),
                ("early-read", "first-read", "lagging-follower"),
                ("apply-twice", "repeated-put", "late-reply")):
            with self.subTest(bug=bug):
                self.assertLess(SCENARIOS[other].stage, SCENARIOS[scenario].stage)
                self.assertRegex(simulate(scenario, bug, 0, other)["explanation"][-1], "^Rule:")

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


class Command(unittest.TestCase):
    def output(self, traits, *arguments):
        """What `run.py scenarios` prints for the varied replica, and the runs that it has begun."""
        begun = []

        def run_virtually(campaign, runs):
            begun.extend(runs)
            results = [virtual.simulate(replace(it, picture=None), varied(traits)) for it in runs]
            for run, result in zip(runs, results):
                campaign.on_finish(run, result)
            return results

        # Few scenarios keep the test short. They are of the stages 0, 2, 2 and 3.
        chosen = ("put-and-get", "lost-append", "minority-write", "minority-election")
        with mock.patch.object(Campaign, "run", run_virtually), \
                mock.patch.object(scenario_runs, "SCENARIOS", {n: SCENARIOS[n] for n in chosen}), \
                contextlib.redirect_stdout(io.StringIO()) as printed:
            status = scenario_runs.main(
                ["--replica", sys.executable, "--dialect", "udp", "--seed", "0", *arguments])

        self.assertEqual(status, 1)
        return printed.getvalue(), begun

    def test_the_first_stage_that_fails_is_the_last_and_gets_one_report(self):
        text, runs = self.output("no-resend,small-quorum")

        self.assertTrue(all(run.silence for run in runs))
        self.assertIn("FAIL minority-write", text)
        self.assertIn("Not run (--keep-going runs them): minority-election\n", text)
        self.assertIn("Repair this first:\nFAIL lost-append", text)
        self.assertEqual(text.count("Rule:"), 1)
        self.assertLessEqual(len(text.splitlines()), 24)

    def test_options_show_the_output_and_all_failures(self):
        text, runs = self.output("no-resend,small-quorum", "--keep-going", "--show-output")

        self.assertEqual([run.silence for run in runs], [False] * 4)
        self.assertGreaterEqual(text.count("Rule:"), 2)
        self.assertNotIn("Not run", text)

    def test_a_failure_with_a_hint_is_repaired_first(self):
        passed = {"passed": True, "linearizable": True, "too_busy": False, "stopped": False}
        plain = dict(passed, passed=False, explanation=["Rule: a"])
        busy = dict(plain, too_busy=True)
        hinted = dict(plain, explanation=["Rule: a", "Hint: b"])

        self.assertIs(scenario_runs.first_to_repair([passed, busy, plain, hinted]), hinted)
        self.assertIs(scenario_runs.first_to_repair([passed, busy, plain]), plain)
        self.assertIsNone(scenario_runs.first_to_repair([passed, busy]))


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
            ["put-and-get", "failover", "deposed-leader", "minority-write", "repeated-put",
             "early-start"])

    def test_a_dialect_whose_sockets_the_system_lacks_is_not_tried(self):
        with mock.patch.object(wire.SeqpacketEndpoint, "kind", socket.SOCK_RDM):
            self.assertEqual(dialects_of(self.quorate()), ["stream", "udp"])

    def test_scenarios_start_without_the_functions_that_macos_lacks(self):
        code = ("import os, runpy, select; del os.sched_getaffinity, os.pipe2, select.epoll;"
                "runpy.run_path(%r, run_name='__main__')" % RUN)
        done = subprocess.run([sys.executable, "-SBc", code, "scenarios", "--help"],
                              capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_a_small_send_buffer_is_raised_to_hold_any_datagram(self):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as small:
            small.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 9216)
            with mock.patch("socket.socket", return_value=small):
                wire.UdpEndpoint("0000", wire.Poller(), None, None)
            self.assertGreater(small.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF), 65507)

    def test_the_dialects_of_a_program_are_found(self):
        self.assertEqual(dialects_of(self.small()), ["udp"])
        self.assertEqual(dialects_of(self.quorate()), list(names()))

    def test_appends_without_a_limit_outgrow_a_datagram(self):
        program = self.program("unlimited", sys.executable, "-SEB", varied_replica.__file__,
                               "no-limit")
        (result,) = Campaign(1, False).run([run_of("dead-follower", "udp", program, 0, True)])
        self.assertIn("Send fewer entries at once", "".join(result["explanation"]))

    def test_graded_tests_use_the_dialect_of_the_program_unless_one_is_given(self):
        program = self.program("stream", sys.executable, "-SEc", (
            "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]);"
            "s.send(b'nonsense}\\n'); s.recv(1)"))
        command = ("simple-1", "-s", "--no-floor", "--replica", program, "--html", "run.html")

        found = run_py(*command, cwd=self.folder).stdout
        self.assertRegex(found, r"^Dialect: stream \(the program connects with stream;")
        self.assertIn("sends nonsense", found)
        self.assertIn("The dialect was udp",
                      run_py(*command, "--dialect", "udp", cwd=self.folder).stdout)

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
