"""Reports of graded runs that lose credit or stall, in virtual time."""

import json
import os
import unittest
from unittest import mock

from course.simulator import places, report
from course.simulator.campaign import Run
from course.simulator.tests import virtual
from course.simulator.tests.test_runs import DOCUMENT, simulate
from course.simulator.tests.test_scenarios import varied

GENEROUS = {"total_msgs": [0, 9000, 9000], "failures": [0, 2, 5], "duplicates": [0, 2, 5],
            "median_latency": [0, 1, 1]}


def graded(traits, name="crash-3", changes=None, **limits):
    with open(os.path.join(places.CONFIGS, name + ".json"), encoding="utf-8") as source:
        document = dict(json.load(source), tests={"benchmarks": dict(GENEROUS, **limits)})
    document.update(changes or {})
    return virtual.simulate(Run(name, name, document, "udp", "", 1, True), varied(traits))


class LostCredit(unittest.TestCase):
    def text(self, result):
        self.assertTrue(report.verdict(result), result["explanation"])
        self.assertLessEqual(len(result["explanation"]), 10)
        self.assertIn("## What Cost Credit", report.run_text(result, ""))
        return "\n".join(result["explanation"])

    def test_full_credit_needs_no_explanation(self):
        self.assertEqual(graded("hold")["explanation"], [])

    def test_unanswered_requests_are_followed_to_their_last_place(self):
        result = graded("forward,forward-once")
        text = self.text(result)

        self.assertIn("credit for failures and unanswered requests: %d. Full credit needs less "
                      "than 2." % result["unanswered"], text)
        self.assertRegex(text, r"requests last went to [0-9 ]+, as a follower or candidate")
        self.assertRegex(text, r"-> no reply; last seen at .* to %s \(the receiver is not running\)"
                         % result["killed"][0])
        self.assertNotIn("Hint:", text)

    def test_replies_that_a_full_socket_may_have_lost_are_mentioned(self):
        with mock.patch.object(virtual.Endpoint, "overflows", 2):
            result = graded("forward,forward-once")
        self.assertIn("sockets were full and lost 10 messages", self.text(result))

    def test_fails_are_counted(self):
        result = graded("fail", "simple-1")
        self.assertIn("sent %d fails" % result["failures"], self.text(result))

    def test_the_types_of_messages_are_named_also_if_they_are_encoded(self):
        text = self.text(graded("zlib", "crash-1", total_msgs=[0, 100, 9000]))

        self.assertRegex(text, r"^Partial credit for messages.*\nSeen: By type: append \d+ \(5\d %")
        self.assertIn("were for replicas that had been killed", text)

    def test_the_wait_of_the_median_request_is_divided(self):
        text = self.text(graded("batch", "simple-2", median_latency=[0, 0.005, 0.01]))

        self.assertRegex(text, r"^No credit for median latency: \d\d\.\d ms")
        self.assertRegex(text, r"It waited \d{2,}\.\d ms until 000\d sent it on, \d+\.\d ms until")

    def test_duplicates_name_their_senders(self):
        result = simulate(Run("a", "a", DOCUMENT, "udp", "", 1, True), "duplicates")
        self.assertIn("60 came from the replica that had sent the ok, and 0 from another",
                      self.text(result))

    def test_four_lost_grades_share_the_ten_lines(self):
        text = self.text(graded("forward,forward-once", **dict.fromkeys(GENEROUS, [0, 0, 0])))
        self.assertEqual((text.count("No credit for"), len(text.splitlines())), (4, 10))


class Stalls(unittest.TestCase):
    def test_a_storm_of_redirects_does_not_hide_the_missing_election(self):
        changes = {"requests": 20, "lifetime": 16, "mix": 0,
                   "events": [{"type": "kill_leader", "time": 4}]}
        with mock.patch("course.simulator.journal.BYTES_MAX", 1 << 20):
            result = graded("one-election", changes=changes)

        self.assertGreater(result["redirects"], 10_000)
        self.assertRegex(result["explanation"][-1], "^Hint: .* also while requests arrive")
