"""What seeds draw, what counts as an early eviction, and skipped seeds."""

import contextlib
import io
import itertools
import unittest
from unittest import mock

from comparison import compare_command
from comparison.client import Site
from comparison.loads import LOADS
from comparison.nodes import Program
from comparison.observer import Observer
from comparison.plan import PARAMETERS, Disk, Event, Excess, draw, draw_parts
from comparison.verdict import OURS


class Rules(unittest.TestCase):
    def test_each_load_meets_each_other_load_and_each_condition(self):
        seen = set()
        for plan in map(draw, range(400)):
            names = [load.name for load in plan.loads]
            drawn = [*plan.events, plan.disk, plan.nodes, plan.distance_ms, plan.excess]
            seen.update(itertools.product(names, [*names, *drawn]))
        conditions = [*Event, *Disk, 1, 3, 5, 0, 2, 40, None, *Excess]
        self.assertEqual(seen, set(itertools.product(PARAMETERS, [*PARAMETERS, *conditions])))

    def test_transfers_are_timed_at_each_distance_in_small_and_large_nodes(self):
        parts = [draw_parts(seed) for seed in range(200)]
        self.assertEqual({load.name for plans in parts for plan in plans for load in plan.loads},
                         set(LOADS))
        seen = {(plan.distance_ms, plan.memory) for plans in parts for plan in plans[1:]}
        sizes = (64 << 20, 256 << 20, 512 << 20, 1 << 30, None)
        self.assertEqual(seen, set(itertools.product((2, 40), sizes)))

    def test_the_memory_of_a_seed_can_be_replaced(self):
        small, large = draw(7, 64), draw(7, 1024)
        self.assertEqual((small.memory, large.memory, draw(7, 0).memory), (1 << 26, 1 << 30, None))
        self.assertEqual(small.events, large.events)
        self.assertEqual(small, draw(7, 64))

    def test_only_evictions_far_below_maxmemory_are_early(self):
        def early(*samples):
            site = Site()
            observer = Observer(site, 100)
            for sample in samples:
                observer.note(dict(zip(("process_id", "used_memory", "evicted_keys"), sample)))
            return sum(site.recorder.outcome.amounts.values())

        self.assertEqual(early((1, 50, 0), (1, 99, 5), (1, 40, 8), (1, 40, 8), (2, 40, 8)), 0)
        self.assertEqual(early((1, 50, 0), (2, 30, 7), (2, 20, 9)), 9)

    def test_a_missing_condition_is_named_and_fails_the_command(self):
        output, programs = io.StringIO(), {OURS: Program(OURS, "", "")}
        with mock.patch.object(compare_command, "_build", return_value=programs), \
                mock.patch("comparison.machine._parent_group", side_effect=PermissionError), \
                contextlib.redirect_stdout(output):
            self.assertEqual(compare_command.main(["--first=0", "--seeds=1", "--memory=64"]), 1)
        self.assertIn("skipped: cannot set up a control group", output.getvalue())
        self.assertIn("0 failed, 1 skipped", output.getvalue())
