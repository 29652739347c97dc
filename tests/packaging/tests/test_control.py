"""`quorate demo --control`, by itself and through the source of the Python package."""

import importlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from cluster.resp import Connection
from developer import build

from ..fixtures import TIMEOUT, remains

with mock.patch("sys.path", [os.path.join(build.REPOSITORY, "packaging", "python"), *sys.path]):
    package = importlib.import_module("quorate_server")
package.PROGRAM = build.BINARY
Cluster, ClusterError = package.Cluster, package.ClusterError
DEMO = [build.BINARY, "demo", "--control", "--nodes=1"]


def ask(node, *words, timeout=TIMEOUT):
    with Connection((node.host, node.port), timeout) as connection:
        return connection.ask(*words)


class Control(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name).resolve()
        environment = mock.patch.dict(os.environ, TMPDIR=folder.name)
        environment.start()
        self.addCleanup(environment.stop)

    def tearDown(self):
        self.assertEqual(remains(self.folder), [])

    def test_a_frozen_leader_is_replaced_and_a_lost_majority_returns(self):
        with Cluster() as cluster:
            old = cluster.leader()
            old.freeze()
            self.assertRaises(socket.timeout, ask, old, "PING", timeout=0.1)
            new = cluster.leader()
            self.assertNotEqual(new, old)
            ask(new, "SET", "key", "value")
            new.kill()
            self.assertRaises(ConnectionRefusedError, ask, new, "PING")
            self.assertRaisesRegex(ClusterError, "no majority", cluster.leader)
            self.assertRaisesRegex(ClusterError, "is not running", new.freeze)
            old.resume()
            self.assertEqual(ask(old, "GET", "key"), b"value")
            for node in cluster.nodes:
                node.kill()
            for node in [*cluster.nodes, old]:
                node.restart()
            self.assertEqual(ask(old, "GET", "key"), b"value")
        self.assertRaisesRegex(ClusterError, "was stopped", cluster.leader)

    def test_the_first_node_does_not_wait_for_its_election(self):
        # The usual delay would be 12 seconds.
        with Cluster(1, settings={"election-timeout": 60_000, "leases": False}) as cluster:
            uptime = ask(cluster.nodes[0], "INFO").split(b"uptime_in_seconds:")[1].split()[0]
            self.assertLess(int(uptime), 11)

    def test_the_url_survives_the_first_failover(self):
        # With the same delay for all nodes, node 1 wins the election, and must hand over.
        for settings in ({}, {"first-election-delay": 200}):
            with self.subTest(settings=settings), Cluster(settings=settings) as cluster:
                first = cluster.nodes[0]
                self.assertEqual(cluster.url, first.url)
                self.assertEqual(ask(first, "INCR", "visits"), 1)

                cluster.leader().kill()
                cluster.leader()
                self.assertEqual(ask(first, "INCR", "visits"), 2)

    def test_each_shard_has_its_leader(self):
        with Cluster(1, shards=2) as cluster:
            cluster.nodes[0].kill()
            self.assertEqual(cluster.leader(2).shard, 2)
            self.assertRaisesRegex(ClusterError, "from 1 to 2", cluster.leader, 3)

    def test_a_failed_start_names_its_cause(self):
        self.assertRaisesRegex(ClusterError, '--nodes is "8"', Cluster, 8)
        self.assertRaisesRegex(ClusterError, "did you mean --maxmemory", Cluster,
                               settings={"maxmemor": 1})

    def test_nodes_with_a_password_need_the_variable(self):
        settings = {"password-file": self.folder / "password"}
        settings["password-file"].write_text("sesame")
        self.assertRaisesRegex(ClusterError, "QUORATE_PASSWORD", Cluster, 1, settings=settings)
        os.environ["QUORATE_PASSWORD"] = "sesame"
        Cluster(settings=settings).stop()

    def test_each_line_gets_one_reply_and_a_chosen_directory_stays(self):
        lines = b"\xef\xbb\xbfleader 1\r\n\n" + b"\xff" * 100_000 + b"\nkill 0\n kill  1"
        done = subprocess.run([*DEMO, "--dir", self.folder / "data"], input=lines, check=False,
                              stdout=subprocess.PIPE, timeout=TIMEOUT)
        replies = [list(json.loads(line)) for line in done.stdout.splitlines()[1:]]
        self.assertEqual((replies, done.returncode), ([["leader"], ["error"], ["error"], []], 1))
        self.assertTrue((self.folder / "data" / "node1").exists())

    def test_closed_pipes_during_the_start_leave_nothing(self):
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        subprocess.run([*DEMO, "--shards=2"], stdin=subprocess.DEVNULL, stdout=writer,
                       stderr=writer, timeout=TIMEOUT, check=True)
