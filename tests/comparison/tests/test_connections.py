"""The shared connection, with a server that returns the last word of each command."""

import contextlib
import socket
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from cluster.ports import HOST
from comparison.connections import EXCESS_BEFORE, Route, SharedConnection, encode
from comparison.plan import Excess


class Sharing(unittest.TestCase):
    def setUp(self):
        self.listener = socket.create_server((HOST, 0))
        self.addCleanup(self.listener.close)
        self.shared = SharedConnection(self.listener.getsockname()[1], Route(), Excess.KEY)
        self.addCleanup(self.shared.close)
        self.words = []

    def serve_one_connection(self):
        def serve():
            connection, _ = self.listener.accept()
            with connection, connection.makefile("rb") as file, contextlib.suppress(OSError):
                while header := file.readline():
                    *_, length, word = [file.readline() for _ in range(2 * int(header[1:]))]
                    if word == b"quit\r\n":
                        return
                    self.words.append(word)
                    connection.sendall(length + word)

        threading.Thread(target=serve, daemon=True).start()

    def echo(self, *words):
        return self.shared.exchange(b"".join(encode(["ECHO", each]) for each in words), len(words))

    def test_each_thread_gets_its_own_replies_and_none_of_an_excess(self):
        self.serve_one_connection()
        batches = [[b"%d" % number] * (1 + number % 3) for number in range(200)]
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(lambda words: self.echo(*words), batches)), batches)
        self.assertEqual(sum(len(word) > 1 << 16 for word in self.words), len(EXCESS_BEFORE))

    def test_a_broken_connection_is_replaced(self):
        self.serve_one_connection()
        with self.assertRaises(ConnectionError):
            self.echo("first", "quit")
        self.serve_one_connection()
        self.assertEqual(self.echo("second"), [b"second"])
