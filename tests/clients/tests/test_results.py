"""Which results count as failed, and what is printed."""

import sys
import unittest

from clients.endpoint import Endpoint, endpoints
from clients.redis_benchmark import _rows
from clients.results import Mismatch, Results, expect
from clients.scripts import parse, run_at
from cluster.cluster import Node

ENDPOINTS = [Endpoint("node 1 tcp", port=7000), Endpoint("node 1 unix", path="/p")]


class Collected(unittest.TestCase):
    def setUp(self):
        self.lines = []
        self.results = Results(self.lines.append)

    def test_a_check_runs_with_every_address(self):
        def check(endpoint):
            expect("the path", endpoint.path, "/p")
        self.results.run("client", ENDPOINTS, [("name", check)])
        self.assertEqual((self.results.passed, self.results.failed), (0, 1))
        self.assertRegex(self.lines[0], r"^FAIL +client +name +1 of 2 addresses")
        self.assertEqual(self.lines[1], "      node 1 tcp: Mismatch: the path: found None, "
                                        "wanted '/p'")
        self.assertEqual(len(self.lines), 2)

    def test_a_check_that_did_not_run_with_every_address_has_failed(self):
        self.results.merge("client", {"a": {"x": "", "y": ""}, "b": {"x": ""}}, 1.0)
        self.assertEqual((self.results.passed, self.results.failed), (1, 1))
        self.assertIn("      b: was not run", self.lines)

    def test_no_checks_are_a_failure(self):
        self.results.merge("client", {"a": {}, "b": {}}, 1.0)
        self.assertEqual((self.results.passed, self.results.failed), (0, 1))

    def test_a_missing_client_is_reported(self):
        self.results.skip("ioredis", "skipped: no node")
        self.assertEqual(self.results.skipped, ["ioredis"])
        self.assertTrue(self.lines[0].startswith("skip  ioredis"))

    def test_a_long_error_is_shortened_to_one_line(self):
        def check(_):
            raise Mismatch("a\nb" * 1000)
        self.results.run("client", ENDPOINTS[:1], [("name", check)])
        self.assertLess(len(self.lines[1]), 320)
        self.assertNotIn("\n", self.lines[1])


class Programs(unittest.TestCase):
    def test_the_output_of_scripts_is_parsed(self):
        self.assertEqual(parse("ok a (b: c)\nFAILED d: why: so\nFAILED e\nnoise\n"),
                         {"a (b: c)": "", "d": "why: so", "e": "no reason given"})

    def test_a_program_must_complete(self):
        script = "import sys; print('ok one'); sys.exit('words\\nlast words')"
        found = run_at(ENDPOINTS[0], [sys.executable, "-c", script], {})
        self.assertEqual(found, {"one": "", "runs through": "status 1: last words"})
        script = "import sys; print('ok', *sys.argv[1:])"
        found = run_at(ENDPOINTS[1], [sys.executable, "-c", script], {})
        self.assertEqual(found, {"unix:/p node-1-unix:": "", "runs through": ""})

    def test_rates_of_redis_benchmark(self):
        text = '"test","rps","avg"\n"SET","125.5","0.1"\n"MSET (10 keys)","inf","0.1"\n'
        self.assertEqual(_rows(text), {"SET": 125.5, "MSET (10 keys)": float("inf")})


class Endpoints(unittest.TestCase):
    def test_every_node_has_two_addresses(self):
        found = endpoints([Node(number, 0, 6999 + number, "/c%d" % number) for number in (1, 2, 3)])
        self.assertEqual(len({endpoint.text for endpoint in found}), 6)
        self.assertEqual(found[2].text, "tcp:127.0.0.1:7001")
        self.assertEqual(found[2].words, ["-h", "127.0.0.1", "-p", "7001"])
        self.assertEqual(found[3].words[0], "-s")
        self.assertEqual(found[3].key, "node-2-unix:")


if __name__ == "__main__":
    unittest.main()
