"""Runs without progress. The clock is scripted."""

import queue
import unittest
from unittest import mock

from cluster.resp import ReplyError
from comparison import progress, trial
from comparison.client import Client, Site
from comparison.nodes import NodeFailed
from comparison.plan import Way, draw


class Progress(unittest.TestCase):
    def setUp(self):
        self.now = 0
        clock = mock.patch("time.monotonic", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)
        self.site = Site()
        self.recorder = self.site.recorder

    def test_timeouts_queued_commands_and_info_are_no_progress(self):
        client, self.now = Client(self.site, "queue"), 5
        replies = ["OK", "QUEUED", ReplyError("TRYAGAIN"), b"info", ReplyError("OOM")]
        with mock.patch.object(client, "send"), \
                mock.patch.object(client, "_read", lambda _: replies.pop(0)):
            client.batch("push", [["DEL", "key"]], Way.MULTI)
            client.ask("INFO", "INFO")
            self.assertEqual(self.recorder.served_at, 0)
            client.ask("push", "DEL", "key")
            self.assertEqual(self.recorder.served_at, 5)

    def test_a_phase_ends_sooner_without_progress_and_the_frozen_time_does_not_count(self):
        def wait(*_):
            self.now += 1
            return mock.Mock(not_done=True)

        for check, seconds in ((None, 101), (self.recorder.served, 601)):
            began = self.now = self.now + trial.FROZEN_SECONDS_MAX
            run = trial.Trial(mock.Mock(**{"check.side_effect": check}), draw(8), self.site)
            with mock.patch("concurrent.futures.wait", wait), self.assertRaises(NodeFailed):
                run._await([])
            self.assertEqual(self.now - began, seconds)

    def test_a_long_run_names_its_program_and_phase(self):
        lines = queue.SimpleQueue()
        self.recorder.begin("snapshot")
        with mock.patch.object(progress, "REPORT_SECONDS", 0.001), \
                mock.patch("builtins.print", lambda line, **_: lines.put(line)), \
                progress.reported("3a6c1e92", self.recorder):
            self.assertRegex(lines.get(timeout=60), "3a6c1e92 .* snapshot")
