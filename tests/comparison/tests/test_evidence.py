"""What a run must show for a known failure, and runs without progress. The clock is scripted."""

import dataclasses
import queue
import unittest
from unittest import mock

from cluster.resp import ReplyError
from comparison import known_failures, progress, trial
from comparison.client import Client, Site
from comparison.nodes import KILLED, NodeFailed
from comparison.observer import Observer
from comparison.plan import MIB, LoadPlan, Way, draw

READERS = LoadPlan("streams", Way.MULTI, 0, {"size": 100_000, "readers": 2000})
UPLOADS = LoadPlan("uploads", Way.MULTI, 0, {"size": 8_000_000, "clients": 3, "seconds": 5})


class Evidence(unittest.TestCase):
    def setUp(self):
        self.now = 0
        clock = mock.patch("time.monotonic", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)
        self.site = Site()
        self.recorder = self.site.recorder

    def known(self, *loads, maxmemory=0):
        plan = dataclasses.replace(draw(0, 256), loads=loads, maxmemory=maxmemory)
        [symptom] = self.recorder.outcome.amounts
        return known_failures.recognize(
            list(known_failures.RULES), plan, symptom, self.recorder.outcome)

    def test_readers_explain_only_a_kill_while_many_replies_are_due(self):
        for began, size in ((10, 200 * MIB), (30, MIB)):
            self.now = began
            with self.recorder.broadcasts.during(size):
                self.now += 2
        name = "replies-for-blocked-readers"
        for moment, expected in ((9, None), (11, name), (13, name), (20, None), (31, None)):
            self.recorder.died(KILLED, moment)
            self.assertEqual(self.known(READERS), expected, moment)

    def test_keys_explain_only_a_kill_while_they_exceed_a_reported_capacity(self):
        observer = Observer(self.site, 200)
        for used, capacity, name in ((150, 100, "maxmemory-above-capacity"),
                                     (50, 100, None), (50, 0, None)):
            for _ in range(2):
                observer.note({"process_id": 1, "evicted_keys": 0, "used_memory": used,
                               "memory_capacity": capacity})
            self.recorder.died(KILLED, 0)
            self.assertEqual(self.known(maxmemory=200), name)

    def test_uploads_explain_only_the_time_in_which_they_ran(self):
        with self.recorder.uploads.during(MIB), self.recorder.uploads.during(MIB):
            self.now = 8
        self.recorder.waited("uploads", 8)
        self.assertEqual(self.known(UPLOADS), "wait-behind-upload")
        self.now = 11
        self.recorder.waited("uploads", 6)
        self.assertIsNone(self.known(UPLOADS))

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
                progress.reported("4b2a43a5", self.recorder):
            self.assertRegex(lines.get(timeout=60), "4b2a43a5 .* snapshot")
