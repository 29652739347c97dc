"""What seeds draw, what counts as an early eviction or a known failure, and skipped seeds."""

import contextlib
import dataclasses
import io
import itertools
import unittest
from unittest import mock

from comparison import compare_command, known_failures
from comparison.client import Site
from comparison.loads import LOADS
from comparison.nodes import Program
from comparison.observer import Observer
from comparison.outcome import Harm, Outcome, Symptom
from comparison.plan import Disk, Event, LoadPlan, Way, draw
from comparison.verdict import OURS


class Rules(unittest.TestCase):
    def test_each_load_meets_each_other_load_and_each_condition(self):
        seen = set()
        for plan in map(draw, range(400)):
            names = [load.name for load in plan.loads]
            seen.update(itertools.product(names, [*names, *plan.events, plan.disk, plan.nodes]))
        self.assertEqual(seen, set(itertools.product(LOADS, [*LOADS, *Event, *Disk, 1, 3, 5])))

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

    def test_the_rules_are_those_of_the_list(self):
        self.assertCountEqual(known_failures.listed(), known_failures.RULES)

    def test_a_known_error_is_unknown_with_a_small_load_or_without_a_limit(self):
        def name(clients, mebibytes, text="ERR too many clients wait for elements"):
            load = LoadPlan("workers", Way.MULTI, 0, {"clients": clients})
            return known_failures.recognize(
                list(known_failures.RULES), dataclasses.replace(draw(0, mebibytes), loads=(load,)),
                Symptom(Harm.REFUSED, "workers", "wait", text), Outcome({}, 100 << 20))

        self.assertEqual(name(5000, 256), "share-of-blocked-clients")
        self.assertEqual([name(200, 256), name(5000, 0), name(5000, 256, "ERR")], [None] * 3)

    def test_no_rule_knows_a_loss_an_early_eviction_a_crash_or_a_stopped_cluster(self):
        outcome = Outcome({
            Symptom(Harm.LOST, "queue", "jobs"): 1,
            Symptom(Harm.EVICTED_EARLY, "node", "keys"): 1,
            Symptom(Harm.DIED, "node", "process", "has ended: panic"): 1,
            Symptom(Harm.STALLED, "small client", Event.FROZEN_LEADER.value): 60,
        }, used_memory_max=1 << 30)
        for plan, symptom in itertools.product(map(draw, range(200)), outcome.amounts):
            self.assertIsNone(
                known_failures.recognize(list(known_failures.RULES), plan, symptom, outcome))

    def test_a_missing_condition_is_named_and_fails_the_command(self):
        output, programs = io.StringIO(), {OURS: Program(OURS, "", "")}
        with mock.patch.object(compare_command, "_build", return_value=programs), \
                mock.patch("comparison.machine._parent_group", side_effect=PermissionError), \
                contextlib.redirect_stdout(output):
            self.assertEqual(compare_command.main(["--first=0", "--seeds=1", "--memory=64"]), 1)
        self.assertIn("skipped: cannot set up a control group", output.getvalue())
        self.assertIn("0 failed, 1 skipped", output.getvalue())
