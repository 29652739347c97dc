"""The page, the job and their goals. Times have only lower bounds."""

import unittest
from contextlib import ExitStack
from unittest import mock

from bench.application import client, measure, plan, report
from bench.drivers.outcome import LoadFailed
from bench.latency.hardware import CLOUD, Profile
from bench.latency.plan import Cell
from bench.latency.results import LatencyResults
from bench.tests.test_latency import WithFolder
from cluster.resp import ReplyError
from developer import build


class Goals(unittest.TestCase):
    def test_the_worst_place_counts_and_none_may_be_missing(self):
        usual = {"page": 2, "set_p50": 2, "local_reads": 90, "pause": 1, "pauses": 1}
        found = LatencyResults(samples={Cell(CLOUD, load, contender).name: [dict(usual)]
                                        for contender, loads in plan.LOADS.items()
                                        for load in loads})
        for cell, values in {"far valkey": {"page": 10}, "at-learner learner": {"page": 3},
                             "far-follower-2 holders": {"page": 12},
                             "set-one holders": {"set_p50": 2.2},
                             "zipf-follower holders": {"local_reads": 70},
                             "killed holders": {"pause": 1.25}}.items():
            found.samples["cloud " + cell][0].update(values)
        self.assertEqual(report.figures(found, CLOUD), [0.3, 1.2, 1.1, 70, 1.25, 1])
        self.assertTrue(report.judge(found, [CLOUD])[1])
        del found.samples["cloud frozen holders"]
        self.assertFalse(report.judge(found, [CLOUD])[1])


class Client(WithFolder):
    def test_an_error_ends_no_pause(self):
        connection = mock.Mock(receive=iter([b"OK", ReplyError(), b"OK"]).__next__)
        with mock.patch("time.monotonic", side_effect=[0, 1, 4, 6]):
            self.assertEqual(client.write_gaps(connection, 3), [1, 5])

    def test_a_page_with_a_missing_key_fails(self):
        with self.assertRaisesRegex(LoadFailed, "GET"):
            client.page(mock.Mock(**{"receive.return_value": None}))

    def test_a_far_client_waits_for_its_own_link_and_for_that_of_the_nodes(self):
        self.assertEqual(build.build_if_needed(), 0)
        cell = Cell(Profile("", 5, 5), plan.FAR[0], plan.DEFAULTS)
        timers = ["--election-timeout", "10000", "--first-election-delay", "300"]
        with ExitStack() as stack:
            found = measure.sample(measure.start(cell, timers, self.folder, stack), cell, 0.05)
        self.assertGreaterEqual(found["page"], 20 * 10 + 15)
        self.assertGreaterEqual(found["job"], 3 * 15)
