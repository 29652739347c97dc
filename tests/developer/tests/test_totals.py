"""A test that could not run does not count as passed."""

import unittest

from developer import totals

RUST = """\
test a ... ok
test b ... ok
test c ... FAILED

successes:

---- a stdout ----
skipped: there is no etcd

---- b stdout ----
nothing was skipped: good

failures:

---- c stdout ----
skipped: there is no Valkey

test result: FAILED. 2 passed; 1 failed; 4 ignored; 0 measured
"""
PYTHON = "Ran 9 tests in 0.1s\n\nFAILED (failures=1, errors=2, skipped=4)\n"
CLIENTS = "70 checks passed, 0 failed, 1 clients skipped, 3.0 s\n"


class Counting(unittest.TestCase):
    def test_skipped_tests_are_named(self):
        self.assertEqual(totals.skipped_in_rust(RUST), {"a": "there is no etcd"})

    def test_all_kinds_of_tests_are_added(self):
        self.assertEqual(totals.count(RUST), totals.Totals(1, 1, 1))
        found = totals.count(RUST + PYTHON + CLIENTS)
        self.assertEqual(str(found), "73 passed, 4 failed, 6 skipped")
