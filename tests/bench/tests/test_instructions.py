"""The calculation of `bench instructions`, and its check of the replies."""

import socket
import unittest
from contextlib import ExitStack

from bench import instructions
from bench.callgrind import Cost
from bench.drivers.outcome import LoadFailed
from bench.instructions import DEEP, FEW, MANY, Costs


class Instructions(unittest.TestCase):
    def test_three_shapes_give_the_three_figures(self):
        def cost_of(shape):
            leader = 90_000 + shape.connections * (8_000 + (shape.pipeline - 1) * 3_000)
            return Cost(leader, leader / 10)

        found = instructions.separate(*map(cost_of, (FEW, MANY, DEEP)))
        self.assertEqual([[round(count) for count in cost] for cost in found],
                         [[8_000, 800], [3_000, 300], [90_000, 9_000]])

    def test_the_mean_counts_both_followers_and_no_rounds(self):
        ours = Costs(Cost(2_000, 1_000), Cost(1_000, -10), Cost(90_000, 0))
        theirs = Costs(Cost(2_000, 7_000), Cost(980, 0), Cost(1_000, 0))
        table, notes = instructions.report({"quorate": {"SET": ours}, "Valkey": {"SET": theirs}})

        self.assertEqual([row[1:] for row in table.rows if row[0] == "SET"], [
            ("2.0 + 1.0", "2.0 + 7.0", "0.25"),
            ("1.0 + 0.0", "1.0 + 0.0", "1.00"),
            ("90.0 + 0.0", "1.0 + 0.0", "-")])
        self.assertRegex(notes[-1], r"Valkey.* 0\.50\.$")
        self.assertEqual(instructions.report({"quorate": {"SET": ours}})[1], [instructions.LEGEND])

    def test_a_wrong_or_missing_reply_is_a_failure(self):
        expected = instructions.bulk(b"value")
        for second in (b"-ERR\r\n", instructions.bulk(b"other"), b""):
            with self.subTest(second), ExitStack() as stack:
                client, server = socket.socketpair()
                connection = instructions.LoadConnection(client, stack)
                with server:
                    server.sendall(expected + second)

                connection.expect(expected, 1)
                with self.assertRaises(LoadFailed):
                    connection.expect(expected, 1)
