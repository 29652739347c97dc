"""The options of `run.py queue`, its table and its verdict."""

import unittest
from dataclasses import replace
from pathlib import Path

from bench.report import documents
from developer.command_options import UsageError
from queues import queue_command, report
from queues.accounting import Account
from queues.faults import FAULTS
from queues.report import Result

CLEAN = Account(100, [], [], [], longest_pause=9.0, longest_write_pause=1.5, errors=2)
LOSING = replace(CLEAN, lost=["a", "b", "c"])


def result(system, is_quorate=False, write=CLEAN, stream=CLEAN, fault="fault"):
    return Result(fault, system, is_quorate, {"write": write, "list": CLEAN, "stream": stream})


class Report(unittest.TestCase):
    def test_writes_and_jobs_are_counted_separately_and_errors_together(self):
        table = report.table([result("ours", stream=LOSING), result("theirs", write=LOSING),
                              Result("fault", "broken", False, {})])
        rows = {row[0]: row[1:] for row in table.rows}
        self.assertEqual(table.head, ("", "ours", "theirs", "broken"))
        self.assertEqual(rows["writes lost"], ("0", "3", "failed"))
        self.assertEqual(rows["jobs lost"], ("3", "0", "failed"))
        self.assertEqual((rows["jobs acknowledged"][0], rows["errors"][0]), ("200", "6"))
        self.assertEqual(rows["longest pause, s"][0], "1.50")

    def test_only_the_losses_of_quorate_fail_the_test(self):
        self.assertFalse(report.problems([result("theirs", write=LOSING), result("ours", True)]))
        self.assertEqual(report.problems([result("ours", True, write=LOSING)]),
                         ["ours: fault: lost: a, b, c"])
        self.assertTrue(report.problems(
            [result("ours", True, stream=replace(CLEAN, unexplained=["a"]))]))

    def test_an_incomplete_trial_fails_the_test(self):
        self.assertTrue(report.problems([Result("fault", "theirs", False, {})]))

    def test_the_readme_has_the_rows_of_lost_writes(self):
        results = [result(system.name, write=LOSING if name == "valkey-always" else CLEAN,
                          fault=fault.title)
                   for fault in FAULTS.values() for name, system in queue_command.SYSTEMS.items()]
        page = documents.with_rows(Path(documents.README).read_text(encoding="utf-8"),
                                   report.readme_rows(results, 10))
        self.assertEqual(page.count("| 0 | 0 | 1 | 0 |\n"), 2)


class Options(unittest.TestCase):
    def test_faults_and_systems_are_selected_independently(self):
        options = queue_command.parse(["--only", "cut-off"])
        self.assertEqual((options.faults, len(options.systems)), ([FAULTS["cut-off"]], 6))
        options = queue_command.parse(["--only", "valkey-safest", "--seconds", "100"])
        self.assertEqual((options.faults, options.systems, options.failures),
                         ([FAULTS["crash"]], ["valkey-safest"], 10))
        self.assertEqual(len(queue_command.parse([]).faults), 3)

    def test_invalid_arguments_are_rejected(self):
        for line in ("--only flood", "--failures 0", "--failures 1 --seconds 10",
                     "--only crash --write-docs"):
            with self.subTest(line), self.assertRaises(UsageError):
                queue_command.parse(line.split())
