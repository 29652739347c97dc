"""A test that could not run does not count as passed."""

import unittest

from developer import totals

RUST = "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured\n"
PYTHON = "Ran 9 tests in 0.1s\n\nFAILED (failures=1, errors=2, skipped=4)\n"
CLIENTS = "70 checks passed, 0 failed, 1 clients skipped, 3.0 s\n"


class Counting(unittest.TestCase):
    def test_a_test_in_rust_is_skipped_if_it_says_so(self):
        for line in ("skipped: no etcd\n", "test a ... skipped: no etcd\n"):
            self.assertEqual(totals.count(line + RUST), totals.Totals(skipped=1))
        self.assertEqual(totals.count("nothing was skipped: good\n" + RUST), totals.Totals(1))

    def test_all_kinds_of_tests_are_added(self):
        found = totals.count(RUST + PYTHON + CLIENTS)
        self.assertEqual(str(found), "73 passed, 3 failed, 5 skipped")
