"""Which jobs count as lost, duplicated and unexplained."""

import unittest

from queues.accounting import account


def events(*words):
    """Events such as "done a", one per second."""
    pairs = [word.split() for word in words]
    return [{"time": float(time), "event": event, "job": job}
            for time, (event, job) in enumerate(pairs)]


class Accounting(unittest.TestCase):
    def test_a_job_that_is_done_once_is_neither_lost_nor_duplicated(self):
        found = account(events("acknowledged a", "done a"))
        self.assertEqual((found.acknowledged, found.lost, found.duplicated), (1, [], []))

    def test_a_job_can_be_done_before_its_producer_gets_the_reply(self):
        found = account(events("done a", "acknowledged a"))
        self.assertEqual((found.lost, found.duplicated), ([], []))

    def test_an_acknowledged_job_that_is_never_done_is_lost(self):
        found = account(events("acknowledged a", "acknowledged b", "done b"))
        self.assertEqual((found.acknowledged, found.lost), (2, ["a"]))

    def test_a_job_without_acknowledgement_is_not_lost(self):
        self.assertEqual(account(events("uncertain a")).lost, [])

    def test_a_duplicate_is_explained_by_an_uncertain_command_with_the_same_job(self):
        found = account(events("uncertain a", "acknowledged a", "acknowledged b", "done a",
                               "done a", "done b", "done b"))
        self.assertEqual((found.duplicated, found.unexplained), (["a", "b"], ["b"]))

    def test_errors_are_counted_and_are_no_jobs(self):
        found = account(events("error list", "acknowledged a", "error list", "done a"))
        self.assertEqual((found.errors, found.duplicated, found.longest_pause), (2, [], 0.0))

    def test_repeated_jobs_do_not_end_a_pause(self):
        found = account(events("acknowledged a", "done a", "acknowledged b", "done a", "done b"))
        self.assertEqual(found.longest_pause, 3.0)
        self.assertEqual(account([]).longest_pause, 0.0)

    def test_only_an_acknowledgement_ends_a_pause_of_writes(self):
        found = account(events("acknowledged a", "uncertain b", "error write", "done a",
                               "acknowledged b", "acknowledged c"))
        self.assertEqual(found.longest_write_pause, 4.0)

    def test_a_claimed_job_counts_but_does_not_end_a_pause(self):
        found = account(events("acknowledged a", "done b", "claimed a", "done c", "claimed c"))
        self.assertEqual((found.lost, found.duplicated, found.longest_pause), ([], ["c"], 2.0))


if __name__ == "__main__":
    unittest.main()
