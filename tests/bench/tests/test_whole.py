"""A complete run of the benchmark that is as short as possible, only with quorate."""

import contextlib
import io
import json
import os
import shutil
import tempfile
import unittest
from dataclasses import replace
from unittest import mock

from bench import bench_command, counters, loads
from bench.systems.quorate import Quorate
from developer import build


class SmallQuorate(Quorate):
    """One node with few keys. It cannot lose its leadership, however busy the machine is."""

    def __init__(self, *arguments, **named):
        super().__init__(*arguments, nodes=1, **named)

    def fill(self, load):
        super().fill(replace(load, keys=100))


@unittest.skipUnless(shutil.which("redis-benchmark"), "redis-benchmark is not installed")
@mock.patch("bench.compare.Quorate", SmallQuorate)
@mock.patch("bench.usage.PAUSE", 0.0)
class Whole(unittest.TestCase):
    def test_every_load_is_measured_and_all_processes_end(self):
        if build.build_if_needed() != 0:
            self.skipTest("the binary could not be built")
        with tempfile.TemporaryDirectory() as holder:
            path = os.path.join(holder, "results.json")
            with contextlib.redirect_stdout(io.StringIO()) as output, \
                    contextlib.redirect_stderr(output):
                # A long election timeout also gives requests their longest time limit.
                status = bench_command.main([
                    "--only", "quorate", "--rounds", "1", "--seconds", "0.05", "--dir", holder,
                    "--json", path, "--", "--election-timeout", "60000"])
            self.assertEqual(status, 0, output.getvalue())
            with open(path, encoding="utf-8") as source:
                found = json.load(source)
            self.assertEqual(os.listdir(holder), ["results.json"])
        self.assertEqual([cell["load"] for cell in found["cells"]], list(loads.BY_NAME))
        for cell in found["cells"]:
            self.assertGreater(cell["median"]["rate"], 0)
            self.assertGreater(cell["median"]["switches"], 0)
            if counters.is_available("system_calls"):
                self.assertGreater(cell["system_calls_per_request"], 0)
        self.assertGreater(found["bare_disk_p50"][0], 0)
        self.assertGreater(found["bare_disk_three_p50"][0], 0)


if __name__ == "__main__":
    unittest.main()
