"""Tables, limits, charts and the documentation page."""

import os
import sys
import tempfile
import unittest
from unittest import mock
from xml.etree import ElementTree

from bench import bench_command, compare, loads, scaling, usage, variants
from bench.measurement import Measurement, Sample
from bench.report import comparison, documents, pages, picture, targets
from bench.report.table import ratio_of_rounds
from bench.results import Footprint, Results
from developer.command_options import UsageError

MIB = 1 << 20


def sample(rate_: float, p50: float = 1.0, cpu: float = 1.0, written: "float | None" = 10.0):
    return Sample(rate_, p50, 2.0 * p50, 3.0 * p50, cpu, written)


def measurement(*samples: Sample) -> Measurement:
    made = Measurement()
    made.samples = list(samples)
    return made


def results() -> Results:
    """quorate has 300, 100 and 200 requests per second, Redis always 100."""
    made = Results(machine={"cpu": "c", "cores": 2, "kernel": "k", "busy_before": 0.05},
                   settings={"rounds": 3, "seconds": 1.0})
    for load in loads.LOADS:
        made.cells[load.name, "quorate"] = measurement(sample(300), sample(100), sample(200))
        made.cells[load.name, "redis-always"] = measurement(*[sample(100, written=None)] * 3)
    made.footprints["quorate"] = Footprint("v", 0.1, [4 * MIB, 5 * MIB], 0.0, [20 * MIB],
                                           [21 * MIB])
    made.footprints["redis"] = Footprint("v", 0.1, [10 * MIB], 0.0, [18 * MIB], [18 * MIB])
    made.bare_disk = [0.25]
    made.bare_disk_three = [0.5]
    made.open_loop["quorate"] = [{"best": 9, "rate": 6, "p50": 1, "p99": 20, "p999": 3, "lost": 0},
                                 {"best": 9, "rate": 6, "p50": 1, "p99": 10, "p999": 3, "lost": 1},
                                 {"best": 9, "rate": 6, "p50": 1, "p99": 5, "p999": 3, "lost": 0}]
    made.binary = {"stripped": 3_000_000}
    return made


class Comparison(unittest.TestCase):
    def test_tls_is_compared_with_one_client_only(self):
        found = results()
        for load in loads.LOADS:
            found.cells[load.name, "quorate-tls"] = measurement(sample(100))
        self.assertEqual(comparison.loads(found).text().count("TLS"),
                         sum(load.is_alone for load in loads.LOADS))

    def test_a_ratio_has_no_more_digits_than_its_spread_allows(self):
        steady = [100, 100, 101]
        self.assertEqual(ratio_of_rounds([122, 123, 124], steady), "1.23")
        self.assertEqual(ratio_of_rounds([100, 123, 124], steady), "1.2")
        self.assertEqual(ratio_of_rounds(steady, [60, 81, 82]), "1.2")
        self.assertEqual(ratio_of_rounds([2_000, 3_208, 3_300], steady), "32")
        self.assertEqual(ratio_of_rounds([], steady), "-")

    def test_ratios_are_of_medians(self):
        text = comparison.loads(results()).text()
        self.assertRegex(text, r"Redis, appendfsync always +100 +100 to 100 +2\.00")
        self.assertRegex(text, r"quorate, 3 nodes +200 +100 to 300 +1\.00")

    def test_a_failed_cell_is_reported(self):
        found = results()
        found.cells["set", "redis-always"] = Measurement()
        found.cells["set", "redis-always"].failure = "it died\nof this"
        self.assertIn("failed", comparison.loads(found).text())
        self.assertIn("Redis, appendfsync always: no results, because SET, 50 connections failed.",
                      comparison.notes(found))

    def test_results_can_be_saved_and_read(self):
        with tempfile.TemporaryDirectory() as holder:
            path = os.path.join(holder, "r.json")
            results().write(path)
            again = bench_command.read(path)
            self.assertEqual([table.text() for table in comparison.tables(again)],
                             [table.text() for table in comparison.tables(results())])
            with open(path, "w", encoding="utf-8") as target:
                target.write('{"format": 0}')
            with self.assertRaisesRegex(UsageError, "--from"):
                bench_command.read(path)

    def test_a_picture_is_well_formed(self):
        found = results()
        del found.cells["set", "quorate"], found.cells["set", "redis-always"]
        tree = ElementTree.fromstring(picture.draw(found))
        bars = tree.findall("{http://www.w3.org/2000/svg}rect")
        self.assertEqual(len(bars), 2 * 5)
        self.assertEqual(max(float(bar.get("width")) for bar in bars),
                         2 * min(float(bar.get("width")) for bar in bars))


class Targets(unittest.TestCase):
    def figure(self, title: str, found: Results) -> "tuple[float, bool]":
        target = next(target for target in targets.TARGETS if title in target.title)
        value = target.find(found)
        return value, target.is_met(value)

    def test_the_cpu_time_of_followers_is_the_part_that_is_not_the_leaders(self):
        found = results()
        for variant, total, leader in (("quorate-follower", 26, 2), ("redis-replicas", 21, 20)):
            found.cells["get", variant] = measurement(Sample(1, 1, 1, 1, total, None, leader))
        self.assertEqual(self.figure("follower: CPU time of the leader", found), (0.1, True))
        self.assertEqual(self.figure("CPU time of the followers", found), (1.2, False))

    def test_values_are_compared_with_limits(self):
        found = results()
        self.assertEqual(self.figure("pipeline 64: throughput of (quorate, 3 nodes)", found),
                         (2.0, True))
        self.assertEqual(self.figure("p50 relative to a write and fdatasync", found), (4.0, False))
        self.assertEqual(self.figure("p99 in ms", found), (10.0, True))
        self.assertEqual(self.figure("requests lost", found), (1.0, False))
        self.assertEqual(self.figure("idle node", found), (5.0, True))
        self.assertEqual(self.figure("Memory of a loaded node", found), (20 / 28, True))

    def test_a_result_faster_than_the_disk_is_not_credible(self):
        found = results()
        for bare, verdict in ((0.6, "ok"), (0.25, "MISSED"), (3.0, "not credible")):
            found.bare_disk = [bare]
            table, _ = targets.judge(found)
            row = next(row for row in table.rows if "write and fdatasync" in row[0])
            self.assertEqual(row[3], verdict)

    def test_limits_without_a_measurement_are_skipped(self):
        table, missed = targets.judge(Results())
        self.assertEqual(missed, [])
        self.assertTrue(all(row[3] == "not measured" for row in table.rows))


class Scaling(unittest.TestCase):
    def test_too_expensive_steps_are_reported(self):
        steps = next(d for d in scaling.dimensions(True) if d.name == "values").steps
        found = Results()
        # Twice the CPU time for twice the bytes is constant. One of them costs 1.2 times as much.
        for step, growth in zip(steps, (1.0, 1.1, 1.2, None)):
            bytes_ = scaling.KEY_BYTES + step.load.value_bytes
            cell = found.cells[step.load.name, step.system] = Measurement()
            if growth is not None:
                cell.samples = [sample(100, cpu=growth * bytes_)]
            found.footprints[step.system] = Footprint(loaded_bytes=[MIB])
        dimension = scaling.Dimension("values", steps, scaling.per_byte)
        table, too_much = scaling.show(dimension, found)
        self.assertEqual(too_much, [
            "1024 bytes: costs 1.20 times as much as the first row, over its limit",
            "4096 bytes: not measured"])
        self.assertEqual([row[4] for row in table.rows[:3]], ["1.00", "1.10", "1.20"])

    def test_every_step_has_its_own_load(self):
        for dimension in scaling.dimensions(False):
            cells = {(step.load.name, step.system) for step in dimension.steps}
            self.assertEqual(len(cells), len(dimension.steps))


class Pages(unittest.TestCase):
    def test_only_what_is_between_the_marks_changes(self):
        page = "a\n<!-- x -->\nold\n<!-- end of x -->\nb\n"
        self.assertEqual(documents.between_marks(page, "x", "new"),
                         "a\n<!-- x -->\nnew\n<!-- end of x -->\nb\n")
        with self.assertRaises(documents.NoMarks):
            documents.between_marks(page, "y", "new")

    def test_a_median_has_the_spread_of_its_rounds(self):
        found = results()
        found.cells[loads.SET.name, "quorate"] = measurement(sample(210), sample(150), sample(200))
        found.cells[loads.GET.name, "quorate"] = measurement(sample(300))
        self.assertEqual(pages.comparison(found)[0].rows[0][1:3], ("200 ±25%", "300"))

    def test_steal_time_during_a_run_is_reported(self):
        found = results()
        note = "Other virtual machines took 8 % of the CPU time in this run."
        self.assertEqual(comparison.disturbances(found.machine), [])
        ticks = [[0, 0, 0, 100, 0, 0, 0, 500], [92, 0, 0, 100, 0, 0, 0, 508]]
        with mock.patch.object(usage, "busy_share", return_value=0.0), \
                mock.patch.object(usage, "_processor_ticks", side_effect=ticks):
            found.machine = usage.Machine().describe()
        self.assertIn(note, comparison.notes(found))
        self.assertIn(note, pages.method(found.machine, None, []))

    def test_the_documentation_contains_the_marks(self):
        for name, page in documents.PAGES.items():
            with open(os.path.join(documents.FOLDER, page), encoding="utf-8") as source:
                documents.between_marks(source.read(), name, "")


class Options(unittest.TestCase):
    def names(self, *arguments: str):
        options = bench_command.parse(list(arguments))
        return {(load.name, variant.name) for load, variant in compare.cells_for(options)}

    def test_cells_are_chosen_by_load_and_by_system(self):
        self.assertEqual(self.names("--only", "set-64", "--only", "quorate", "--only", "etcd"),
                         {("set-64", "quorate"), ("set-64", "etcd")})
        self.assertEqual({load for load, _ in self.names("--only", "quorate-leases")},
                         {"get", "get-64", "get-one"})
        self.assertNotIn(("set", "quorate-unix"), self.names("--quick"))
        self.assertNotIn(("set", "other-build"), self.names())
        self.assertIn(("set", "other-build"), self.names("--against", sys.executable))

    def test_invalid_arguments_are_rejected(self):
        for words in (["--only", "nothing"], ["--seconds", "0"], ["--rounds", "0"],
                      ["--against", "/nowhere"], ["scaling", "--json", os.devnull]):
            with self.assertRaises(UsageError):
                bench_command.parse(words)
        with self.assertRaisesRegex(UsageError, "no measurement"):
            self.names("--only", "set", "--only", "quorate-leases")

    def test_cells_are_ordered_by_load(self):
        order = [load.name for load, _ in variants.cells(variants.MAIN)]
        self.assertEqual(order, sorted(order, key=list(loads.BY_NAME).index))


if __name__ == "__main__":
    unittest.main()
