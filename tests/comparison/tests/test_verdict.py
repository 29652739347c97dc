"""The verdict, with scripted outcomes in place of runs."""

import dataclasses
import functools
import unittest

from comparison.compare_command import FAILED, NOT_COMPARED, PASSED, result_of
from comparison.outcome import Harm, Outcome, Symptom
from comparison.plan import DOWNLOAD, UPLOAD, Disk, Event, draw
from comparison.prices import EARLY_FULL_DISK, LIMITED_BUFFERS, WITHOUT_PROTECTIONS, price_of
from comparison.verdict import ETCD, OURS, VALKEY, Kind, Needs, Row, judge

REFUSED = Symptom(Harm.REFUSED, "queue", "push", "OOM")
LOST = Symptom(Harm.LOST, "queue", "jobs")
DIED = Symptom(Harm.DIED, "node", "process")
STALL = Symptom(Harm.STALLED, "queue", "fill")
SLOW = Symptom(Harm.SLOW, "transfers", UPLOAD)
GOOD, REFUSES = {}, {REFUSED: 5}


def play(ours, old=(GOOD,), last=(GOOD,), peer=(GOOD,), prices=lambda *_: ""):
    """Returns the rows and the order of the runs. The last outcome of a program repeats."""
    scripts = {OURS: ours, "old": old, "last": last, VALKEY: peer, ETCD: peer}
    runs, order = {}, []
    while len(order) < 20:
        verdict = judge(runs, ["old", "last"], prices)
        if not isinstance(verdict, Needs):
            return verdict, order
        order.append(verdict.program)
        script, done = scripts[verdict.program], runs.setdefault(verdict.program, [])
        done.append(Outcome(script[min(len(done), len(script) - 1)]))
    raise AssertionError(f"no verdict after {order}")


def kinds(*scripts, **named):
    return [row.kind for row in play(*scripts, **named)[0]]


class Verdict(unittest.TestCase):
    def test_a_flawless_run_needs_no_other(self):
        self.assertEqual(play([{STALL: 1.9}]), ([], [OURS]))

    def test_each_harm_fails_when_it_repeats(self):
        for harm in set(Harm) - {Harm.LOST, Harm.SLOW}:
            symptom = Symptom(harm, "queue", "push")
            self.assertEqual(play([{symptom: 3}]), (
                [Row(Kind.FAILURE, symptom, "old")], [OURS, "old"] * 3))

    def test_one_better_release_is_enough(self):
        self.assertEqual(play([REFUSES], [REFUSES])[0], [Row(Kind.FAILURE, REFUSED, "last")])

    def test_a_symptom_must_occur_in_three_of_four_runs(self):
        self.assertEqual(kinds([REFUSES, GOOD]), [Kind.NOT_REPEATED])
        self.assertEqual(kinds([REFUSES, REFUSES, GOOD]), [Kind.NOT_REPEATED])
        self.assertEqual(kinds([REFUSES, GOOD, REFUSES]), [Kind.FAILURE])

    def test_one_lucky_run_of_a_release_is_not_enough(self):
        self.assertEqual(kinds([REFUSES], [GOOD, REFUSES], [REFUSES], [REFUSES]), [Kind.NO_WORSE])

    def test_a_stall_must_be_ten_times_as_long(self):
        others = [[{STALL: 3}]] * 3
        self.assertEqual(kinds([{STALL: 29}], *others), [Kind.NO_WORSE])
        self.assertEqual(kinds([{STALL: 30}], *others), [Kind.FAILURE])

    def test_a_transfer_must_take_three_times_as_long(self):
        self.assertEqual(play([{SLOW: 0.3}]), ([], [OURS]))
        others = [[{SLOW: 0.5}]] * 3
        self.assertEqual(kinds([{SLOW: 1.4}], *others), [Kind.NO_WORSE])
        self.assertEqual(kinds([{SLOW: 1.5}], *others), [Kind.FAILURE])

    def test_a_refused_transfer_is_not_a_fast_one(self):
        self.assertEqual(kinds([{SLOW: 4}], *[[REFUSES]] * 3), [Kind.NOT_COMPARED])

    def test_evictions_are_only_compared_with_runs_that_refuse_no_more(self):
        evicts = {Symptom(Harm.EVICTED, "cache", "keys"): 700}
        self.assertEqual(kinds([evicts], [evicts], [REFUSES], [evicts]), [Kind.NO_WORSE])
        self.assertEqual(kinds([evicts], [GOOD], [REFUSES]), [Kind.FAILURE])
        self.assertIn(Kind.FAILURE, kinds([evicts | REFUSES], [REFUSES], [REFUSES]))

    def test_a_failover_is_no_stall(self):
        failover = STALL._replace(action=Event.FROZEN_LEADER.value)
        self.assertEqual(kinds([{failover: 4}]), [])
        self.assertEqual(kinds([{failover: 60}], [{failover: 3}]), [Kind.FAILURE])

    def test_the_action_is_compared_but_not_the_text(self):
        self.assertEqual(kinds([REFUSES], *[[{REFUSED._replace(detail="ERR"): 5}]] * 3),
                         [Kind.NO_WORSE])
        self.assertEqual(kinds([REFUSES], *[[{REFUSED._replace(action="drain"): 5}]] * 3),
                         [Kind.FAILURE])

    def test_a_run_that_breaks_a_guarantee_does_not_count(self):
        for broken in (LOST, DIED, Symptom(Harm.EVICTED_EARLY, "node", "keys")):
            self.assertEqual(kinds([REFUSES], *[[{broken: 1}]] * 3), [Kind.NOT_COMPARED])
            self.assertEqual(kinds([REFUSES], [{broken: 1}, GOOD], [REFUSES]), [Kind.FAILURE])

    def test_a_better_peer_is_only_reported(self):
        for symptom, peer in ((REFUSED, VALKEY), (REFUSED._replace(load="etcd"), ETCD)):
            rows, _ = play(*[[{symptom: 1}]] * 3)
            self.assertEqual(rows, [Row(Kind.PEER_IS_BETTER, symptom, peer)])
            self.assertEqual(result_of(rows, is_strict=True), PASSED)

    def test_nothing_excuses_a_loss(self):
        self.assertEqual(kinds(*[[{LOST: 1}]] * 4), [Kind.FAILURE])
        self.assertEqual(kinds([REFUSES, {LOST: 1}, GOOD]), [Kind.NOT_REPEATED, Kind.FAILURE])

    def test_the_worst_row_is_the_result_of_a_seed(self):
        rows = [Row(kind, DIED) for kind in (Kind.FAILURE, Kind.NOT_COMPARED)]
        self.assertEqual([result_of(rows[first:], is_strict=False) for first in range(3)],
                         [FAILED, NOT_COMPARED, PASSED])
        self.assertEqual(result_of(rows[1:], is_strict=True), FAILED)


class KnownPrice(unittest.TestCase):
    def price(self, symptom=SLOW, release=WITHOUT_PROTECTIONS, mebibytes=512, distance_ms=40):
        plan = dataclasses.replace(draw(0, mebibytes), distance_ms=distance_ms)
        return price_of(plan, symptom, release)

    def test_only_uploads_from_afar_to_small_nodes_have_it(self):
        waits = STALL._replace(load="uploads")
        self.assertEqual((self.price(), self.price(waits)), (LIMITED_BUFFERS, LIMITED_BUFFERS))
        for other in ({"mebibytes": 513}, {"mebibytes": 0}, {"release": "90c9d7b4"},
                      {"symptom": SLOW._replace(action=DOWNLOAD)}, {"symptom": STALL},
                      {"symptom": REFUSED._replace(load="uploads")},
                      {"symptom": waits, "distance_ms": 0}):
            self.assertEqual(self.price(**other), "", other)

    def test_a_full_disk_has_it_only_if_the_data_exceeds_what_another_program_leaves(self):
        plan, full = draw(1265642562), REFUSED._replace(detail="MISCONF nothing was done")
        self.assertEqual(price_of(plan, full, WITHOUT_PROTECTIONS), EARLY_FULL_DISK)
        self.assertEqual(price_of(plan, full, "90c9d7b4"), "")
        self.assertEqual(price_of(plan, REFUSED, WITHOUT_PROTECTIONS), "")
        for other in ({"disk": Disk.SMALL}, {"disk_left": 2 * plan.disk_left}):
            changed = dataclasses.replace(plan, **other)
            self.assertEqual(price_of(changed, full, WITHOUT_PROTECTIONS), "", other)

    def test_it_excuses_nothing_beside_another_release(self):
        beside = functools.partial(play, [{SLOW: 4}], [{SLOW: 0.1}], peer=[{SLOW: 4}],
                                   prices=lambda _, release: "why" if release == "old" else "")
        rows, order = beside([{SLOW: 4}])
        self.assertEqual(rows, [Row(Kind.KNOWN_PRICE, SLOW, "old", "why")])
        self.assertEqual((order, result_of(rows, is_strict=True)), ([OURS, "old", "last"], PASSED))
        self.assertEqual(beside([{SLOW: 1}])[0], [Row(Kind.FAILURE, SLOW, "last")])
        self.assertEqual(beside([{DIED: 1}])[0], [Row(Kind.NOT_COMPARED, SLOW)])
