"""Complete simulations with a test replica, which is correct or has an injected fault.

All simulations run before the tests, which check the results. Only those about sockets and
processes have real ones; the others run in virtual time.
"""

import json
import os
import stat
import sys
import tempfile
import unittest
from types import SimpleNamespace

from course.simulator import config
from course.simulator.campaign import Campaign, Run
from course.simulator.report import run_text, table, verdict
from course.simulator.tests import virtual
from course.simulator.tests.stand_in import StandIn

STAND_IN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "stand_in.py")
REAL = ("seqpacket", "stream", "udp", "unlucky", "dies udp", "dies seqpacket", "dies stream",
        "empty-packet", "stuck")

DOCUMENT = {
    "lifetime": 5, "replicas": 3, "requests": 60, "mix": 0.4, "start_wait": 0.5, "end_wait": 2,
    "tests": {"benchmarks": {
        "total_msgs": [60, 500, 1000], "failures": [0, 1, 2], "duplicates": [0, 2, 5],
        "median_latency": [0.05, 0.1, 0.2],
    }, "maximum_get_generation_fail_fraction": 0.5},
}
EVENTS = [{"type": "part_easy", "time": 1}, {"type": "part_end", "time": 2},
          {"type": "kill_non_leader", "time": 3}]

# Name of the run: dialect, fault, changes to the configuration.
RUNS = {
    "seqpacket": ("seqpacket", None, {"lifetime": 8}),
    "stream": ("stream", None, {}),
    "udp": ("udp", None, {}),
    "events": ("udp", None, {"events": EVENTS, "replicas": 5}),
    "losses": ("stream", None, {"drops": 0.5}),
    "unlucky": ("seqpacket", None, {
        "mix": 1.0, "requests": 20, "start_wait": 0, "end_wait": 2, "lifetime": 5,
        "tests": dict(DOCUMENT["tests"], maximum_get_generation_fail_fraction=0)}),
    "too-many": ("udp", None, {"max_packets": 60}),
    "wrong-value": ("udp", "wrong-value", {}),
    "no-value": ("stream", "no-value", {}),
    "unknown-mid": ("udp", "unknown-mid", {}),
    "bad-json": ("stream", "bad-json", {}),
    "bad-id": ("udp", "bad-id", {}),
    "unknown-destination": ("udp", "unknown-destination", {}),
    "no-mid": ("udp", "no-mid", {}),
    "dies udp": ("udp", "dies", {}),
    "dies seqpacket": ("seqpacket", "dies", {"lifetime": 8}),
    "dies stream": ("stream", "dies", {}),
    "no-hello": ("udp", "no-hello", {}),
    "empty-packet": ("udp", "empty-packet", {}),
    "not-utf8": ("udp", "not-utf8", {}),
    "duplicates": ("udp", "duplicates", {}),
    "fails": ("udp", "fails", {}),
    "never-answers": ("udp", "never-answers", {}),
    "silent": ("udp", "silent", {}),
    "stuck": ("udp", "stuck", {}),
}


def launcher(directory, fault):
    """A program that starts the test replica with this fault."""
    path = os.path.join(directory, fault or "sound")
    with open(path, "w", encoding="utf-8") as script:
        script.write('#!/bin/sh\nexec "%s" -S -E -B "%s" %s "$@"\n' % (
            sys.executable, STAND_IN, "--fault " + fault if fault else ""))
    os.chmod(path, os.stat(path).st_mode | stat.S_IXUSR)
    return path


def simulate(run: Run, fault):
    def program(transmit, me, others):
        def send(message):
            transmit(message if isinstance(message, bytes) else json.dumps(message).encode())

        port = 1 if run.dialect == "udp" else None
        return StandIn(fault, SimpleNamespace(send=send, identities=[me, *others], port=port))

    return virtual.simulate(run, program)


class Runs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.retried = []
        with tempfile.TemporaryDirectory() as directory:
            runs, cls.results = [], {}
            for number, (name, (dialect, fault, changes)) in enumerate(RUNS.items()):
                document = dict(DOCUMENT, **changes)
                config.parse(name, document)
                # Without grades, a run waits until its processes have started.
                run = Run(name, name, document, dialect, launcher(directory, fault), 100 + number,
                          True, is_graded=name not in REAL)
                if name in REAL:
                    runs.append(run)
                else:
                    cls.results[name] = simulate(run, fault)
            runs[0].floor = runs[0].replica
            results = Campaign(
                len(runs), False, on_retry=lambda run: cls.retried.append(run.label)).run(runs)
        cls.results.update((result["label"], result) for result in results)

    def failed(self, name):
        return [check["name"] for check in self.results[name]["checks"] if not check["passed"]]

    def test_a_correct_replica_passes_in_every_dialect(self):
        for name in ("seqpacket", "stream", "udp"):
            result = self.results[name]
            self.assertEqual(self.failed(name), [], (name, result["deaths"]))
            self.assertTrue(verdict(result))
            self.assertEqual([tier for _, tier in result["tiers"]][1:3], [1, 1])
            self.assertEqual(result["gets"] - result["ungenerated_gets"],
                             result["ok_get"]["count"])
            self.assertEqual(result["puts"], result["ok_put"]["count"])
            self.assertEqual(result["ok_get"]["count"] + result["puts"], 60)
            self.assertEqual(result["messages"], 2 * result["puts"])
            self.assertEqual(result["leaders"], ["FFFF", "0000"])
            self.assertEqual((result["unanswered"], result["strangers"]), (0, 0))

    def test_the_floor_is_measured_at_the_same_time(self):
        floor = self.results["seqpacket"]["floor"]
        self.assertGreater(floor["put"], 0)
        self.assertGreater(floor["get_ratio"], 0)
        self.assertIsNone(self.results["udp"]["floor"])

    def test_kills_and_partitions(self):
        result = self.results["events"]
        self.assertEqual(self.failed("events"), [], result["deaths"])
        self.assertEqual(len(result["killed"]), 1)
        self.assertNotIn("0000", result["killed"])
        self.assertGreater(result["dropped"], 0)
        self.assertGreater(result["undeliverable"], 0)
        self.assertEqual(result["unanswered"], 0)

    def test_only_messages_between_replicas_are_lost(self):
        result = self.results["losses"]
        self.assertTrue(0.2 < result["dropped"] / result["messages"] < 0.8)
        self.assertEqual(result["unanswered"], 0)

    def test_each_fault_is_detected_by_its_check(self):
        for name in ("unknown-mid", "bad-json", "bad-id", "unknown-destination", "no-mid",
                     "stuck"):
            self.assertEqual(self.failed(name), ["incorrect"], name)
            self.assertEqual(self.results[name]["incorrect"], 1, self.results[name]["complaints"])
        self.assertEqual(self.failed("wrong-value"), ["incorrect"])
        self.assertGreater(self.results["wrong-value"]["incorrect"], 10)
        self.assertEqual(self.failed("no-value"), ["incorrect"])
        for name in ("empty-packet", "not-utf8"):
            self.assertIn("died", self.failed(name), name)
        self.assertIn("died", self.failed("no-hello"))
        self.assertIn("had not connected", self.results["no-hello"]["deaths"][0])
        self.assertEqual(self.failed("silent"), ["too-few-messages"])
        self.assertEqual(self.failed("never-answers"),
                         ["no-puts", "put", "get-generation", "too-few-messages"])

    def test_a_mistake_in_the_protocol_ends_the_run_and_is_named(self):
        for name, part in (("no-hello", "had sent no hello"), ("bad-json", "not JSON"),
                           ("no-mid", "without a MID"), ("dies udp", "exited with status 3")):
            result = self.results[name]
            self.assertIn(part, result["explanation"][0])
            self.assertLess(result["gets"] - result["ungenerated_gets"] + result["puts"], 60)

    def test_exactly_the_runs_that_fail_or_lose_credit_are_explained(self):
        for name, result in self.results.items():
            has_passed = verdict(result) or name == "unlucky"  # which only fails with grades
            if name not in REAL and has_passed:
                has_passed = all(tier <= 1 for _, tier in result["tiers"])
            self.assertIn(len(result["explanation"]), [0] if has_passed else range(3, 11), name)

    def test_an_exited_replica_is_reported_with_its_exit_status(self):
        for name in ("dies udp", "dies seqpacket", "dies stream"):
            self.assertIn("died", self.failed(name))
            self.assertEqual(self.results[name]["died"], 1)
            self.assertIn("exited with status 3", self.results[name]["deaths"][0])
            self.assertIn("stderr: the reason", "".join(self.results[name]["explanation"]))

    def test_wrong_values_are_also_found_in_the_history(self):
        self.assertFalse(self.results["wrong-value"]["linearizable"])
        self.assertIn("not linearizable", self.results["wrong-value"]["culprit"])
        self.assertTrue(self.results["bad-json"]["linearizable"])

    def test_duplicates_and_failures_only_affect_tiers(self):
        duplicates = self.results["duplicates"]
        self.assertEqual(duplicates["duplicates"], 60)
        self.assertEqual(dict(duplicates["tiers"])["duplicates"], 3)
        fails = self.results["fails"]
        self.assertEqual(self.failed("fails"), [])
        self.assertGreater(fails["failures"], 10)
        self.assertGreaterEqual(fails["redirects"], fails["failures"])
        self.assertEqual(dict(fails["tiers"])["failures"], 3)

    def test_too_many_messages_end_the_run_immediately(self):
        result = self.results["too-many"]
        self.assertTrue(result["ended_early"])
        self.assertEqual(result["messages"], 60)

    def test_only_runs_that_failed_by_chance_are_repeated(self):
        self.assertEqual(self.retried, ["unlucky", "unlucky"])
        self.assertEqual(self.failed("unlucky"), ["get-generation"])
        self.assertEqual(self.results["unlucky"]["attempt"], 2)

    def test_reports(self):
        for result in self.results.values():
            text = run_text(result, "a word")
            self.assertIn("# Simulation Finished: %s (a word)" % result["label"], text)
            self.assertIn("Performance Tests", text)
            self.assertEqual("Repeated 2 times" in text, result["label"] == "unlucky")
        sums = table(list(self.results.values()))
        passed = sum(verdict(result) for result in self.results.values())
        self.assertIn("Passed %d out of %d tests" % (passed, len(RUNS)), sums)


if __name__ == "__main__":
    unittest.main()
