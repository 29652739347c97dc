"""Runs each load in a small size against real nodes."""

import contextlib
import dataclasses
import tempfile
import unittest
from pathlib import Path

from comparison import trial
from comparison.client import Site
from comparison.loads import LOADS
from comparison.machine import Skipped
from comparison.nodes import KILLED, Nodes, Program
from comparison.outcome import Harm
from comparison.plan import PARAMETERS, Disk, Event, LoadPlan, Way, draw
from comparison.verdict import OURS
from developer import build

PROGRAM = Program(OURS, build.BINARY, build.BINARY)


def small_plan(way, *events, **changes):
    loads = tuple(LoadPlan(name, way, 50_000, {key: min(each) for key, each in values.items()})
                  for name, values in PARAMETERS.items())
    plain = dataclasses.replace(draw(0, 0), nodes=1, at_follower=False, policy="noeviction",
                                maxmemory=0, disk=Disk.LARGE, events=events, loads=loads)
    return dataclasses.replace(plain, **changes)


def harms(outcome):
    """Without those that a busy machine can cause."""
    return [each for each in outcome.amounts if each.harm not in (Harm.STALLED, Harm.UNAVAILABLE)]


class Loads(unittest.TestCase):
    def test_all_loads_work_in_all_ways(self):
        for way, event in zip(Way, (Event.SNAPSHOT, Event.CRASH, Event.UPGRADE)):
            with self.subTest(way):
                outcome = trial.run(PROGRAM, small_plan(way, event))
                self.assertEqual(harms(outcome), [])
                served = {each.load for each in outcome.amounts if each.action == event.value}
                self.assertLessEqual(set(PARAMETERS), served)

    def test_refusals_and_evictions_are_no_losses(self):
        plan = small_plan(Way.MULTI, Event.NOTHING, policy="volatile-lru", maxmemory=500_000)
        found = {each.harm for each in harms(trial.run(PROGRAM, plan))}
        self.assertIn(Harm.REFUSED, found)
        self.assertNotIn(Harm.LOST, found)

    def test_each_load_with_data_notices_its_loss(self):
        plan, site = small_plan(Way.PIPELINE, Event.NOTHING), Site()
        loads = [LOADS[load.name](load, plan, site) for load in plan.loads]
        # The check finds a new, empty node.
        for step in ("fill", "check"):
            with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
                nodes = Nodes(PROGRAM, plan, Path(folder), cleanup)
                nodes.start()
                site.port, site.etcd_port = nodes.all[0].port, nodes.all[0].etcd_port
                for load in loads:
                    getattr(load, step)()
                    load.client.close()
        losing = {each.load for each in site.recorder.outcome.amounts if each.harm is Harm.LOST}
        self.assertEqual(losing, set(PARAMETERS) - {"workers", "subscribers"})


class Conditions(unittest.TestCase):
    def run_plan(self, plan):
        try:
            return trial.run(PROGRAM, plan)
        except Skipped as error:
            return self.skipTest(str(error))

    def test_nothing_is_lost_in_control_groups_with_shared_and_frozen_disks(self):
        plan = small_plan(Way.MULTI, Event.FROZEN_LEADER, Event.RESTART, nodes=3,
                          memory=256 << 20, disk=Disk.SHARED, disk_left=200 << 20)
        outcome = self.run_plan(plan)
        self.assertEqual(outcome.broken_guarantees, [])
        self.assertTrue(0 < outcome.memory_capacity < plan.memory)

    def test_a_kill_by_the_kernel_is_recognized(self):
        with self.assertRaisesRegex(trial.StartFailed, KILLED):
            self.run_plan(small_plan(Way.MULTI, Event.NOTHING, memory=512 << 10))
