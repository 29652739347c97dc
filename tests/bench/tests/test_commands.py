"""The values and members that the commands write, and their CPU time beside another build."""

import unittest
import zlib
from dataclasses import replace
from unittest import mock

from bench import bench_command, commands
from bench.drivers import fill
from bench.loads import GET
from bench.measurement import Measurement, Sample
from bench.report import costs
from bench.results import Results
from developer.command_options import UsageError


def compressed_share(data):
    return len(zlib.compress(data)) / len(data)


def large_value(*flags):
    (load,) = commands.selected(bench_command.parse(["commands", "--only", "set-4k", *flags]))
    return load.words[-1].encode()


class Values(unittest.TestCase):
    def test_values_are_random_unless_equal_ones_are_requested(self):
        self.assertEqual(len(large_value()), 4_000)
        self.assertGreater(compressed_share(large_value()), 0.7)
        self.assertEqual(large_value("--equal-values"), b"x" * 4_000)

    def test_each_filled_key_has_another_value(self):
        data = b"".join(fill.batches(replace(GET, keys=2_000, value_bytes=1_000)))
        self.assertGreater(compressed_share(data), 0.7)

    def test_published_tables_have_random_values_and_the_peers(self):
        for line in ("commands --equal-values --write-docs", "commands --no-peers --write-docs",
                     "latency --equal-values"):
            with self.subTest(line), self.assertRaises(UsageError):
                bench_command.parse(line.split())


class Members(unittest.TestCase):
    def added(self, name):
        with mock.patch("bench.commands.connect") as connect:
            commands.prepare(mock.Mock(), commands.BY_NAME[name], commands.PACE)
        calls = connect.return_value.__enter__.return_value.ask.call_args_list
        return {word for call in calls if call.args[0] == "SADD" for word in call.args[2:]}

    def test_the_set_has_every_existing_member_before_the_first_round(self):
        keys = commands.BY_NAME["sadd-existing"].keys
        self.assertEqual(self.added("sadd-existing"), {"member:%012d" % n for n in range(keys)})

    def test_new_members_hardly_ever_repeat(self):
        self.assertEqual(self.added("sadd"), set())
        self.assertGreater(commands.BY_NAME["sadd"].keys, 1e9)


class Costs(unittest.TestCase):
    def test_the_cpu_time_is_divided_round_by_round(self):
        results = Results()
        for build, times in (("quorate", (8, 18, 40)), ("other-build", (10, 30, 50))):
            cell = results.cells[GET.name, build] = Measurement()
            cell.samples = [Sample(1, 1, 1, 1, cpu, None) for cpu in times]
        self.assertEqual(costs.table(results, [GET]).rows[0][-2], "0.8 ±25%")
