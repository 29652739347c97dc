"""The check finds each kind of violation."""

import unittest

from shards.history import Call, check


def faults(last_value, *calls):
    verdict = check([Call("k", *call) for call in calls], {"k": last_value})
    return verdict.lost, verdict.doubled, verdict.not_linearizable


class HistoryTest(unittest.TestCase):
    def test_overlapping_and_failed_calls_can_have_any_order(self):
        calls = [(True, 0, 5, 2), (True, 1, 2, 1), (True, 3, 4, None), (False, 6, 7, 2)]
        self.assertEqual(faults(3, *calls), (0, 0, 0))
        self.assertEqual(faults(2, *calls), (0, 0, 0))

    def test_a_lost_write_is_found(self):
        self.assertEqual(faults(1, (True, 0, 1, 1), (True, 2, 3, 1)), (1, 0, 1))
        self.assertEqual(faults(0, (True, 0, 1, 1)), (1, 0, 0))

    def test_a_doubled_write_is_found(self):
        self.assertEqual(faults(2, (True, 0, 1, 1)), (0, 1, 0))

    def test_stale_and_early_reads_are_found(self):
        self.assertEqual(faults(1, (True, 0, 1, 1), (False, 2, 3, 0)), (0, 0, 1))
        self.assertEqual(faults(1, (False, 0, 1, 1), (True, 2, 3, None)), (0, 0, 1))
