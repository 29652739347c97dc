"""Runs libraries that need JSON and search through a follower, and kills the leader meanwhile."""

import os
import subprocess
import unittest
from pathlib import Path

from manual import pages
from packaging.tests.test_control import Cluster

from .. import install

HERE = Path(install.HERE)
LIBRARIES = ("checkpointer", "shallow_checkpointer", "store", "redisvl", "langchain", "redis_om",
             "redis_py")


def python():
    """Ignores PYTHONPATH, in which our `packaging` would hide that of the libraries."""
    recipe = HERE / "documents" / "requirements.txt"
    return [install.python_environment("documents", str(recipe)), "-E"]


class Documents(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)

    def roles(self):
        leader = self.cluster.leader()
        return leader, next(node for node in self.cluster.nodes if node != leader)

    def check(self, words, **environment):
        leader, follower = self.roles()
        environment = dict(os.environ, REDIS_OM_URL=follower.url, **environment)
        with subprocess.Popen([*words, follower.url], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              text=True, env=environment) as client:
            self.assertIn("kill the leader\n", client.stdout)
            leader.kill()
            client.communicate("killed\n")
        leader.restart()
        self.assertEqual(client.returncode, 0)

    def test_python_libraries(self):
        for name in LIBRARIES:
            with self.subTest(name):
                self.check([*python(), HERE / "documents" / "check.py", name])

    def test_node_redis(self):
        modules = os.path.join(install.node_modules("node_redis"), "node_modules")
        for protocol in "23":
            self.check(["node", HERE / "node_redis" / "documents.js", protocol], NODE_PATH=modules)

    def test_the_agent_of_the_guide_survives_a_failover(self):
        [program] = pages.blocks("build/agents.md", "python")
        leader, follower = self.roles()
        program = program.replace("redis://localhost:6379", follower.url)

        for block in pages.blocks("build/agents.md", "console"):
            *commands, expected = block.splitlines()
            if "$ kill -9 PID_OF_THE_LEADER" in commands:
                leader.kill()
            words = [*python(), "-c", program, commands[-1].split('"')[1]]
            self.assertEqual(subprocess.check_output(words, text=True).strip(), expected)
        self.assertNotEqual(self.cluster.leader(), leader)
