"""`bench --quick`: the count of messages, the last table, and the question before installing."""

import contextlib
import io
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from bench import bench_command, compare, install, loads, traffic, variants
from bench.measurement import Measurement, Sample
from bench.results import Footprint, Results
from bench.traffic import Counters, Socket

ECHO = """
import socket, sys
connection = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
while data := connection.recv(100):
    connection.sendall(data)
"""


class Traffic(unittest.TestCase):
    @unittest.skipUnless(shutil.which("ss"), "ss is not installed")
    def test_only_messages_between_the_servers_are_counted(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            command = [sys.executable, "-c", ECHO, str(listener.getsockname()[1])]
            with subprocess.Popen(command) as echo, listener.accept()[0] as connection:
                for _ in range(7):
                    connection.sendall(b"ping")
                    connection.recv(100)
                both = traffic.read(mock.Mock(pids=lambda: [os.getpid(), echo.pid]))
                only_one = traffic.read(mock.Mock(pids=lambda: [os.getpid()]))

        self.assertEqual(list(both.sent.values()), [7, 7])
        self.assertEqual(only_one.sent, {})

    def test_each_follower_gets_each_entry(self):
        first, second, reply = Socket(1, "a", "b"), Socket(1, "c", "d"), Socket(2, "b", "a")
        before = Counters({first: 100, reply: 100}, 1_000)
        after = Counters({first: 130, second: 10, reply: 125}, 1_200)

        self.assertEqual(traffic.between(before, after, leader=1, followers=2), (65, 10.0))
        self.assertEqual(traffic.between(before._replace(commit=None), after, 1, 2), (65, None))

    def test_a_missing_ss_is_no_failure(self):
        with mock.patch.object(traffic, "SS", ["/nowhere/ss"]):
            self.assertIsNone(traffic.read(mock.Mock()))


def largest_results():
    results = Results(machine={"cpu": "CPU", "cores": 2, "busy_before": 0.0},
                      settings={"rounds": 1, "seconds": 1})
    for load, variant in variants.cells(variants.QUICK):
        cell = results.cells[load.name, variant.name] = Measurement()
        cell.samples.append(Sample(12_300_000, 1, 1, 1, 234.5, 1, messages=45_600,
                                   append_entries=7.5))
        results.footprints[variant.system] = Footprint("quorate 10.10.10-rc.1", loaded_bytes=[1],
                                                       idle_bytes=[1])
    results.cells[loads.GET_64.name, variants.ETCD.name].failure = "it has ended"
    return results


class Overview(unittest.TestCase):
    def test_the_output_ends_with_a_table_that_fits_a_terminal(self):
        with tempfile.NamedTemporaryFile() as file:
            largest_results().write(file.name)
            with contextlib.redirect_stdout(io.StringIO()) as output:
                bench_command.main(["--quick", "--from", file.name])
        lines = output.getvalue().rpartition("\n\n")[2].splitlines()

        self.assertEqual(len(lines), 21)
        self.assertLessEqual(max(map(len, lines)), 80)
        self.assertEqual(lines[1].split()[-4:], ["12,300,000", "45,600", "7.5", "234.5"])
        self.assertEqual(lines[-2].split()[-2:], ["-", "234.5"], "reads have no entries")
        self.assertIn("failed", lines[-1])


class Installation(unittest.TestCase):
    def commands(self, arguments, answer="", is_terminal=True, present=("apt-get", "protoc")):
        """What root installs for Redis and etcd, if only the programs in `present` are there."""
        options = bench_command.parse([*arguments, "--only", "redis", "--only", "etcd"])
        with tempfile.TemporaryDirectory() as home, \
                mock.patch("shutil.which", lambda name: name if name in present else None), \
                mock.patch("os.geteuid", return_value=0), \
                mock.patch("os.utime"), \
                mock.patch("sys.stderr", mock.Mock(isatty=lambda: is_terminal)), \
                mock.patch("sys.stdin", mock.Mock(isatty=lambda: is_terminal,
                                                  readline=lambda: answer)), \
                mock.patch.multiple(install, INCLUDES=home, ETCD_LOAD="/nowhere"), \
                mock.patch.object(install.quorate_bench, "is_there", return_value=True), \
                mock.patch.object(compare.build_size, "of"), \
                mock.patch.object(compare, "rounds"), \
                mock.patch.object(install, "_run") as run:
            options.other_build, options.machine = "", mock.Mock()
            compare.measure(options, home, mock.Mock())
        return [call.args[0][0] for call in run.call_args_list]

    def test_quick_installs_nothing_without_a_yes(self):
        self.assertEqual(self.commands(["--quick"], "\n"), [])
        self.assertEqual(self.commands(["--quick"], "y\n", is_terminal=False), [])
        self.assertEqual(self.commands(["--quick"], "n\n", present=("etcd", "protoc")), [])

    def test_a_yes_or_a_full_run_installs_what_is_missing(self):
        everything = ["apt-get", "apt-get", "apt-get", "cargo"]
        self.assertEqual(self.commands(["--quick"], "y\n"), everything)
        self.assertEqual(self.commands([], is_terminal=False), everything)
