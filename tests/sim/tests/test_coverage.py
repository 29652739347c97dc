"""The sums of pairs and excuses."""

import unittest
from typing import Any, Optional

from sim.coverage import Coverage


def report(both: int, runs: int, seed: Optional[int]) -> dict[str, Any]:
    found = {"runs": runs, "first_seed": seed}
    return {"factors": ["crash", "pause", "etcd"], "pairs": [[1, both, 0], [both, 1, 0], [0, 0, 1]],
            "excuses": {"majority-lost": dict(found, sentence="No majority.")}}


class CoverageTest(unittest.TestCase):
    def test_the_reports_of_several_processes_are_added(self) -> None:
        coverage = Coverage()
        for added in (report(0, 0, None), report(1, 2, 207), {}, report(0, 1, 104)):
            coverage.add(added)
        pairs, _, _, excuse = coverage.lines()
        self.assertTrue(pairs.endswith("1 of 3"), pairs)
        self.assertEqual(excuse.split(), ["3", "majority-lost", "No", "majority."])
