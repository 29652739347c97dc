"""All scenarios with each bug and with many habits: bugs are found, and no hint is wrong."""

import itertools
import os
import unittest
from functools import partial

from course import small_replica
from course.simulator.report import verdict
from course.simulator.scenario_runs import first_to_repair
from course.simulator.scenarios import SCENARIOS
from course.simulator.tests import test_scenarios
from course.simulator.tests.test_scenarios import CAUSES, simulate_all, varied

SEEDS = range(int(os.environ.get("SCENARIO_RUNS", "1")))
# Without that variable, a bug runs only up to the first stage that finds it.
KEEPS_GOING = "SCENARIO_RUNS" in os.environ
HABITS = ["plain", "bounce,zlib,read-index", "slow,batch,step-back,fail", "opaque,no-noop",
          "fast,forward,hex,small-batch"]
# These can hide a bug.
OTHER_HABITS = ["pre-vote,forget-clients", "candidate-claims,keep-leader,empty-heartbeats",
                "slow,term-resets-timer", "hold,read-index"]

EARLY_OK, CONFLICTS = "has confirmed this very entry", "commits and applies only entries"
ONE_VOTE, OUTDATED = "one vote in a term", "granted votes of a majority"
MINORITY = "became leader in a minority"
NOT_APPLIED, SKIPPED = "each before its ok", "has skipped or lost it"
# Each bug of the varied replica, and parts of the hints that are right for it.
RIGHT_HINTS = {
    "ignore-second-put": [NOT_APPLIED], "answer-only-last": ["Each request needs its own"],
    "followers-skip": [SKIPPED], "apply-only-last": [SKIPPED],
    "keep-vote": ["A new term frees every vote"], "wait-for-all": ["any majority has it"],
    "never-go-back": ["goes back until the logs match"], "never-step-down": ["sees a higher term"],
    "drop-uncommitted": [SKIPPED], "new-term-cuts-log": [SKIPPED],
    "one-election": ["whenever their timer expires"],
    "vote-by-term": [OUTDATED], "vote-by-length": [OUTDATED],
    "vote-twice": [ONE_VOTE], "no-own-vote": [ONE_VOTE], "append-clears-vote,no-noop": [ONE_VOTE],
    "count-refusals": [ONE_VOTE, OUTDATED], "two-votes-win": [MINORITY],
    "count-old-votes": [MINORITY], "count-votes-twice": [MINORITY],
    "keep-match": [EARLY_OK], "match-whole-log": [EARLY_OK], "small-quorum": [EARLY_OK],
    "answer-by-index": [EARLY_OK],
    "no-previous-term": [CONFLICTS], "commit-unmatched,empty-heartbeats": [CONFLICTS],
    "apply-on-append": [CONFLICTS],
    "obey-old-term": ["Reject appends with an older term"],
    "always-truncate": [CAUSES["always-truncate"]],
    "commit-old-term": [CAUSES["commit-old-term"]],
    "early-read,no-noop": [CAUSES["early-read"]],
    "no-resend": ["also if no further request arrives"],
    "first-100": ["not from the start of the log"],
    "ignore-heartbeats": ["each heartbeat restarts the timer"],
    "retry-same-term": ["Each election begins a new term"],
    "step-down-clears-store": [SKIPPED],
    "timer-when-idle": ["whenever their timer expires", "in every turn of the loop"],
    "forward,forward-once": ["keeps a request for later"],
}
# Other mistakes that follow from a bug of the small replica, and parts of their hints.
CONSEQUENCES = {
    "local-read": [CAUSES["early-read"]], "first-put-wins": [NOT_APPLIED],
    "early-reply": ["the ok of a put when you apply it"],
    # A replaced leader keeps its own entries, and so never learns that they are lost.
    "keep-conflicts": ["answer those that it got as the leader"],
}
# One pair for each of the habits.
TWO_BUGS = [("small-quorum", "vote-by-length"), ("vote-twice", "commit-old-term"),
            ("never-go-back", "always-truncate"), ("wait-for-all", "obey-old-term"),
            ("first-100", "count-old-votes")]


class Hints(unittest.TestCase):
    def assert_found(self, results, right_hints):
        for result in results:
            for line in result["explanation"]:
                if line.startswith("Hint:"):
                    self.assertTrue(any(part in line for part in right_hints),
                                    "\n".join([result["label"], *result["explanation"]]))
        self.assertFalse(all(map(verdict, results)), "not found")

    def test_bugs_of_the_varied_replica(self):
        for (number, bug), seed in itertools.product(enumerate(RIGHT_HINTS), SEEDS):
            traits = bug + "," + HABITS[(number + seed) % len(HABITS)]
            with self.subTest(traits=traits, seed=seed):
                results = simulate_all(varied(traits), seed, keeps_going=KEEPS_GOING)
                self.assert_found(results, RIGHT_HINTS[bug])

    def test_with_two_bugs_the_first_report_has_a_true_hint(self):
        for (bugs, habits), seed in itertools.product(zip(TWO_BUGS, HABITS), SEEDS):
            with self.subTest(bugs=bugs, habits=habits, seed=seed):
                results = simulate_all(varied(",".join([*bugs, habits])), seed)
                self.assert_found(results, RIGHT_HINTS[bugs[0]] + RIGHT_HINTS[bugs[1]])

                lines = first_to_repair(results)["explanation"]
                self.assertLessEqual(len(lines), 10)
                self.assertRegex(lines[-1], "^Hint:")

    def test_bugs_of_the_small_replica(self):
        # With a small quorum, the replica can exit, which virtual time does not simulate.
        for bug, seed in itertools.product(sorted(set(CAUSES) - {"small-quorum"}), SEEDS):
            right = [CAUSES[bug], *CONSEQUENCES.get(bug, [])]
            with self.subTest(bug=bug, seed=seed):
                program = partial(small_replica.Replica, bug)
                self.assert_found(simulate_all(program, seed, keeps_going=KEEPS_GOING), right)

    def test_correct_replicas_pass(self):
        for habits, seed in itertools.product(HABITS + OTHER_HABITS, SEEDS):
            for result in simulate_all(varied(habits), seed):
                with self.subTest(habits=habits, seed=seed, scenario=result["label"]):
                    self.assertTrue(verdict(result), "\n".join(result["explanation"]))


class Processes(test_scenarios.WithPrograms):
    def test_quorate_passes_all_scenarios(self):
        self.assert_correct_replicas_pass(SCENARIOS)
