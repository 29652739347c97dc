"""The rounds and the table of `bench core`, with a stand-in for its program."""

import re
import unittest
from unittest import mock

from bench import bench_command, core
from bench.drivers.outcome import LoadFailed
from bench.rounds import Pace
from developer.command_options import UsageError

RATES = {"quorate": 2e6, "raft": 1e6, "openraft-threads": 4e6}


def measured():
    """The runs of two rounds, and the cells in the order in which they ran."""
    order = []

    def run(cell, entries):
        order.append(cell)
        seconds = entries / RATES.get(cell.library, 1e5)
        return core.Run(entries, 4 * entries / cell.in_flight, seconds, 2 * seconds)

    return core.measure(Pace(rounds=2, seconds=0.5), mock.Mock(), run), order


class Core(unittest.TestCase):
    def test_rounds_alternate_and_have_the_wanted_duration(self):
        runs, order = measured()
        cells = list(runs)

        self.assertEqual(order[len(cells):], cells + cells[::-1])
        self.assertEqual({run.seconds for found in runs.values() for run in found}, {0.5})

    def test_ours_is_compared_with_the_fastest_other_row(self):
        runs, _ = measured()
        table = core.table(runs).markdown()

        self.assertIn("| raft | 1,000,000 ±0% | 62,500 | 2,000 | 2.00 |", table)
        self.assertIn("0.50 with 1, 0.50 with 64, 0.50 with 4,096", core.verdict(runs))

    def test_an_incomplete_line_is_a_failure(self):
        line = "entries=64 messages=4 seconds=0.5 cpu_seconds=0.25"
        self.assertEqual(core.parse(line), core.Run(64, 4, 0.5, 0.25))
        with self.assertRaises(LoadFailed):
            core.parse("entries=64 messages=4 cpu_seconds=0.25")

    def test_options_of_other_sections_are_rejected(self):
        for line in ("core --gate", "core --only set", "core -- --leases", "core --keep x"):
            with self.subTest(line), self.assertRaises(UsageError):
                bench_command.parse(line.split())

    def test_the_lock_file_has_the_versions_of_our_crates(self):
        """Otherwise `cargo build --locked` fails after a release."""
        workspace = (core.PACKAGE.parents[1] / "Cargo.toml").read_text(encoding="utf-8")
        version = re.search(r'(?m)^version = "(.+)"', workspace)[1]
        self.assertIn(f"quorate-raft {version},", core.versions())
