"""Runs each load in a small size against real nodes."""

import contextlib
import dataclasses
import tempfile
import unittest
from pathlib import Path

from comparison import trial
from comparison.client import Site, failed
from comparison.connections import Route, RoutedConnection, commands_of, encode
from comparison.loads import LOADS
from comparison.machine import Skipped
from comparison.nodes import KILLED, Nodes, Program
from comparison.outcome import Harm, Symptom
from comparison.plan import PARAMETERS, UPLOAD, Disk, Event, Excess, LoadPlan, Way, draw
from comparison.verdict import OURS
from developer import build

PROGRAM = Program(OURS, build.BINARY, build.BINARY)


def small_plan(way, *events, **changes):
    loads = tuple(LoadPlan(name, way, 50_000, {key: min(each) for key, each in values.items()})
                  for name, values in PARAMETERS.items())
    plain = dataclasses.replace(draw(0, 0), nodes=1, at_follower=False, policy="noeviction",
                                maxmemory=0, disk=Disk.LARGE, events=events, loads=loads,
                                distance_ms=0, excess=None)
    return dataclasses.replace(plain, **changes)


def harms(outcome):
    """Without those that a busy machine can cause."""
    possible = (Harm.STALLED, Harm.UNAVAILABLE, Harm.SLOW)
    return [each for each in outcome.amounts if each.harm not in possible]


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

    def test_each_excess_is_refused(self):
        with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
            nodes = Nodes(PROGRAM, small_plan(Way.PIPELINE), Path(folder), cleanup)
            nodes.start()
            connection = cleanup.enter_context(RoutedConnection(nodes.all[0].port, Route()))
            for commands in map(commands_of, Excess):
                connection.send_raw(b"".join(map(encode, commands)))
                *others, last = [failed(connection.receive()) for _ in commands]
                self.assertEqual((any(others), last), (False, True), commands[-1][0])

    def test_an_excess_on_a_shared_connection_harms_no_load(self):
        for way, excess in zip(Way, Excess):
            with self.subTest(excess):
                outcome = trial.run(PROGRAM, small_plan(way, Event.NOTHING, excess=excess))
                self.assertEqual(harms(outcome), [])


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

    def test_all_loads_work_at_a_distance(self):
        outcome = self.run_plan(small_plan(Way.PIPELINE, Event.NOTHING, distance_ms=40))
        self.assertEqual(harms(outcome), [])
        for load in ("queue", "etcd"):
            wait = outcome.amounts[Symptom(Harm.STALLED, load, Event.NOTHING.value)]
            self.assertGreaterEqual(wait, 0.04)

    def test_a_distance_shows_the_receive_window_of_a_small_node(self):
        transfers = LoadPlan("transfers", Way.PIPELINE, 0, {"size": 100_000, "idle": 0})
        outcome = self.run_plan(small_plan(Way.PIPELINE, Event.NOTHING, distance_ms=40,
                                           memory=128 << 20, loads=(transfers,)))
        self.assertEqual(harms(outcome), [])
        # 4 MB need 15 round trips with a window of 256 KiB. No machine is faster than that.
        self.assertGreater(outcome.amounts[Symptom(Harm.SLOW, "transfers", UPLOAD)], 15 * 0.04)

    def test_a_kill_by_the_kernel_is_recognized(self):
        with self.assertRaisesRegex(trial.StartFailed, KILLED):
            self.run_plan(small_plan(Way.MULTI, Event.NOTHING, memory=512 << 10))
