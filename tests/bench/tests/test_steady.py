"""The loads with a real amount of data, and the disks that they need."""

import os
import subprocess
import sys
import time
import unittest
from pathlib import Path
from unittest import mock

from bench import bench_command, loop_disk
from bench.latency import report, steady_plan, steady_report
from bench.latency.hardware import Disk, Profile
from bench.latency.results import LatencyResults
from bench.report import documents
from developer import build
from developer.command_options import UsageError

from .test_latency import WithFolder, results, run

# Writes 100 kB in each of four ways, and as much to a file that it does not sync.
WRITES = """import ctypes, os, sys
data, file = bytes(100_000), os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
os.write(file, data)
os.writev(file, [data])
os.pwrite(file, data, 0)
library = ctypes.CDLL(None)
library.fdopen.restype = ctypes.c_void_p
library.fwrite(data, 1, len(data), ctypes.c_void_p(library.fdopen(file, b"w")))
os.write(os.open(sys.argv[1] + ".other", os.O_WRONLY | os.O_CREAT), data)
os.fdatasync(file)
os.fdatasync(file)
"""
# A node that is slow on a busy machine causes no election.
TINY = "--only quorate --megabytes 1 --value 20000 -- --election-timeout 10000 --snapshot-bytes 1m"


def parse(line):
    return bench_command.parse(line.split())


class Disks(WithFolder):
    def test_a_sync_waits_in_the_queue_for_the_bytes_of_its_file(self):
        disk = Disk(self.path, Profile("", 0, 0, megabytes_per_second=4))
        disk.state.transfers_until = free = time.monotonic_ns() + 200_000_000
        subprocess.run(disk.command([sys.executable, "-S", "-c", WRITES, self.path + ".data"]),
                       check=True, timeout=60)
        self.assertEqual((disk.state.bytes, disk.state.syncs), (400_000, 2))
        self.assertGreaterEqual(time.monotonic_ns(), free + 100_000_000)


class Plan(unittest.TestCase):
    def test_only_a_complete_run_has_these_loads_without_naming_them(self):
        lines = ("latency", "latency --only flushes", "latency --quick", "--profile cloud", "goals")
        self.assertEqual([steady_plan.loads(parse(line)) for line in lines],
                         [["steady", "flushes"], ["flushes"], [], [], []])

    def test_the_load_lasts_through_several_snapshots_at_any_size_and_rate(self):
        def seconds(line):
            options = parse(line)
            return steady_plan.pace_of(options, steady_plan.setup_of(options)).seconds

        self.assertEqual([seconds("latency" + flags) for flags in (
            " --seconds 3", " --only steady --megabytes 600 --rate 1250",
            " --only steady --seconds 100")], [150, 600, 100])

    def test_the_controls(self):
        options = parse(f"latency --only steady --only flushes --against {sys.executable}")
        self.assertEqual([[contender.name for contender in steady_plan.contenders(options, load)]
                          for load in steady_plan.LOADS],
                         [["quorate", "quorate-no-snapshots", "other-build", "valkey-always"],
                          ["quorate", "other-build", "valkey-always"]])

    def test_invalid_arguments_are_rejected(self):
        flags = ("--down 2", "--nodes 4", "--rate 0", "--only mixed", "--only other-build",
                 "--gate", "--value 2000000", "--profile cloud --profile zones")
        for line in ("goals --nodes 5", "goals --only steady", "latency --quick --rate 5",
                     "latency --only flushes --only quorate-no-snapshots",
                     *("latency --only steady " + flag for flag in flags)):
            with self.subTest(line), self.assertRaises(UsageError):
                parse(line)


class Report(unittest.TestCase):
    def test_the_p99_is_divided_by_that_of_each_control(self):
        found = LatencyResults(samples={
            "quorate": [{"p99": 6}], "quorate-no-snapshots": [{"p99": 4}],
            "valkey-always": [{"p99": 30}]})
        self.assertEqual(steady_report.p99_ratios(found), [
            "The p99 of quorate is 1.50 of that without snapshots, 0.20 of Valkey's."])

    def test_the_pages_have_a_place_for_each_result(self):
        for load in steady_plan.LOADS:
            page = Path(documents.FOLDER, documents.PAGES[load]).read_text(encoding="utf-8")
            self.assertIn("\nfigures\n", documents.between_marks(page, load, "figures"))
        readme = Path(documents.README).read_text(encoding="utf-8")
        self.assertIn("| 3,000 | - | 3,000 | - |\n",
                      documents.with_rows(readme, report.readme_rows(results())))

    def test_without_root_the_run_says_why_it_counts_no_flushes(self):
        with mock.patch("os.geteuid", return_value=1000):
            self.assertEqual(run("latency", "--only", "flushes"),
                             (1, "\nNot measured: flushes: mounting a loop file needs root\n"))


@mock.patch("bench.usage.PAUSE", 0.0)
@mock.patch("bench.latency.steady_plan.SNAPSHOT_BYTES_MIN", 1 << 20)
class Servers(WithFolder):
    def measure(self, line):
        self.assertEqual(build.build_if_needed(), 0)
        status, output = run("latency", "--dir", self.folder, *f"{line} {TINY}".split())
        self.assertEqual((status, os.listdir(self.folder)), (0, []), output)
        return next(row for row in output.splitlines() if row.startswith("quorate  ")).split()

    def test_a_write_of_five_nodes_with_one_down_waits_for_the_bandwidth(self):
        row = self.measure("--only steady --nodes 5 --down 1 --bandwidth 2 --rate 10 --seconds 1")
        self.assertGreaterEqual(float(row[1]), 10)

    def test_syncs_flush_the_device(self):
        if loop_disk.obstacle():
            self.skipTest(loop_disk.obstacle())
        self.assertGreater(float(self.measure("--only flushes")[-1]), 0.5)
