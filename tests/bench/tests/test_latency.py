"""Simulated disks and links, and their reports. Times have only lower bounds."""

import contextlib
import io
import os
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from unittest import mock
from xml.etree import ElementTree

from bench import bench_command
from bench.latency import goals, hardware, loads, measure, plan, report
from bench.latency.hardware import CLOUD, Disk, Profile
from bench.latency.plan import QUORATE, VALKEY, Cell
from bench.latency.results import LatencyResults
from bench.latency.systems import DelayedQuorate
from developer import build
from developer.command_options import UsageError

# Both kinds of sync, in two processes at the same time.
SYNCS = """import os, sys
file = os.open(sys.argv[1], os.O_RDWR)
child = os.fork()
(os.fsync if child else os.fdatasync)(file)
child and os.wait()
"""


class WithFolder(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder, self.path = folder.name, os.path.join(folder.name, "file")


class Hardware(WithFolder):
    def sync(self, disk):
        subprocess.run(disk.command([sys.executable, "-S", "-c", SYNCS, self.path]), check=True,
                       timeout=60)
        self.assertEqual(disk.state.syncs, 2)
        self.assertGreaterEqual(time.monotonic_ns(), disk.state.busy_until)

    def test_a_serial_disk_does_one_sync_at_a_time(self):
        disk = Disk(self.path, Profile("", 100, 0, is_serial=True))
        disk.state.busy_until = free = time.monotonic_ns() + 200_000_000
        self.sync(disk)
        self.assertGreaterEqual(disk.state.busy_until, free + 200_000_000)

    def test_other_disks_do_not_wait_for_an_earlier_sync(self):
        disk = Disk(self.path, CLOUD)
        disk.state.busy_until = 1 << 62
        self.sync(disk)

    def test_no_sync_ends_during_a_stall(self):
        disk = Disk(self.path, CLOUD)
        disk.state.stall_time = disk.state.stall_interval = 50_000_000
        with disk.stalling(0):
            self.sync(disk)
            self.assertEqual((disk.state.busy_until - disk.state.first_stall) % 50_000_000, 0)
        self.assertEqual(disk.state.first_stall, 0)

    def test_a_link_delays_both_directions(self):
        self.assertGreaterEqual(hardware.measure_round_trip_ms(Profile("", 0, 40), 3), 40)

    def test_a_link_delivers_more_than_its_queue_holds_and_then_the_end(self):
        data = os.urandom(100_003) * 120
        with ThreadPoolExecutor() as pool, hardware.connected(Profile("", 0, 200)) as (near, far):
            pool.submit(lambda: (near.sendall(data), near.shutdown(socket.SHUT_WR)))
            with far.makefile("rb") as received:
                self.assertTrue(received.read() == data)


def results():
    made = LatencyResults(round_trip_ms={"cloud": 0.6})
    usual = {"rate": 6000, "cpu_us": 50, "get_p50": 0.6, "set_p50": 1.8, "get_p99": 1, "set_p99": 4}
    for load in loads.BY_NAME.values():
        made.samples[f"cloud {load.name} quorate"] = [dict(usual)]
        made.samples[f"cloud {load.name} valkey-always"] = [dict(usual, rate=3000, cpu_us=20)]
    made.samples["cloud get-one quorate"] = [{"get_p50": time} for time in (9, 0.4, 0.1)]
    made.samples["cloud stall-follower-2 quorate"][0]["set_p99"] = 7
    made.samples["cloud full-set quorate"][0]["rate"] = 3000
    return made


def run(*arguments):
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.redirect_stderr(output):
        return bench_command.main(list(arguments)), output.getvalue()


class Report(WithFolder):
    def test_the_six_ratios(self):
        self.assertEqual([row[2] for row in goals.judge(results())[0].rows],
                         ["1.50 (missed)", "1.20", "1.75", "2.00", "1.00", "2.50"])

    def test_the_gate_needs_every_goal_measured_and_met(self):
        def status(*flags):
            found.write(self.path)
            return run("goals", "--from", self.path, *flags)[0]

        found = results()
        self.assertEqual((status(), status("--gate")), (0, 1))
        found.samples["cloud get-one quorate"] = [{"get_p50": 0.5}]
        self.assertEqual(status("--gate"), 0)
        del found.samples["cloud stall-leader quorate"]
        self.assertEqual(status("--gate"), 1)

    def test_each_table_ends_with_the_physical_limit(self):
        self.assertEqual([table.rows[-1][:3] for table in report.tables(results(), [CLOUD])], [
            (report.LIMIT, "0.50 / 1.50", "0.50 / 1.50"),
            (report.LIMIT, "0.50 / 1.50", "0.50 / 1.50"),
            (report.LIMIT, "33,300", "83,300"), (report.LIMIT, "-", "2.00")])
        chart = ElementTree.fromstring(report.chart(results(), CLOUD))
        self.assertEqual(len(chart.findall("*[@class='limit']")), 5)

    def test_a_system_that_misses_the_rate_has_no_latency(self):
        self.assertEqual([report.shown(results(), Cell(CLOUD, loads.MIXED, contender), "get_p50")
                          for contender in (QUORATE, VALKEY)], ["0.60", "overloaded"])


class Plan(unittest.TestCase):
    def cells(self, line):
        return plan.cells(bench_command.parse(line.split()))

    def test_short_runs_measure_all_that_the_goals_need(self):
        for line in ("goals", "latency --quick"):
            names, found = {cell.name for cell in self.cells(line)}, results()
            found.samples = {name: found.samples[name] for name in names & set(found.samples)}
            self.assertNotIn(None, goals.ratios(found, CLOUD, QUORATE))

    def test_two_builds_take_turns_in_going_first(self):
        cells = self.cells(f"goals --profile zones --only mixed --against {sys.executable}")
        self.assertEqual(
            [cell.contender.name for number in (1, 2) for cell in plan.order(cells, number)],
            ["quorate", "other-build", "other-build", "quorate"])

    def test_stalls_and_their_baseline_last_whole_intervals(self):
        cells = self.cells("goals")
        self.assertEqual([plan.duration(Cell(CLOUD, load, QUORATE), cells, 2.5)
                          for load in (loads.STALLS[1], loads.MIXED, loads.FULL_SET)], [4, 4, 2.5])

    def test_invalid_arguments_are_rejected(self):
        for line in ("--profile moon", "scaling --profile cloud", "latency --only etcd",
                     "latency --only other-build", "goals --write-docs",
                     "latency --only redis-always --only full-follower"):
            with self.subTest(line), self.assertRaises(UsageError):
                self.cells(line)


@mock.patch("bench.usage.PAUSE", 0.0)
class Servers(WithFolder):
    def setUp(self):
        super().setUp()
        self.assertEqual(build.build_if_needed(), 0)

    def test_requests_at_a_follower_wait_for_the_network_and_the_disks(self):
        load = replace(loads.FULL_FOLLOWER, connections=1, pipeline=20, write_percent=50)
        # With the long timeout, a busy machine causes no election.
        system = DelayedQuorate(self.folder, build.BINARY, Profile("", 20, 30),
                                ["--election-timeout", "10000"])
        with system:
            system.fill(replace(load, keys=1))
            found = measure.sample(system, replace(load, rate=100), 0.2, build.BINARY)
        self.assertGreaterEqual(found["get_p50"], 30)
        self.assertGreaterEqual(found["set_p50"], 50)
        self.assertGreater(min(found["syncs_per_write"], found["cpu_us"]), 0)
        self.assertEqual(len(system.exits()), 3)

    def test_a_system_that_does_not_start_is_named_and_fails_the_run(self):
        status, output = run("--profile", "local", "--only", "quorate", "--only", "mixed",
                             "--dir", self.folder, "--", "--no-such-option")
        self.assertEqual((status, os.listdir(self.folder)), (1, []))
        self.assertRegex(output, "(?s)Not measured: local mixed quorate.*--no-such-option")
