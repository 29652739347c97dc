"""The count of instructions and many profilers need a program that runs under valgrind."""

import os
import shutil
import subprocess
import tempfile
import unittest

from bench.systems.process import ServerProcess, wait_until
from developer import build

PROGRAM = ["env", "--unset=" + build.FOLDER_VARIABLE,
           "valgrind", "--tool=none", "--trace-children=yes", build.BINARY]
TIMEOUT = 200.0


@unittest.skipUnless(shutil.which("valgrind"), "valgrind is not installed")
class Valgrind(unittest.TestCase):
    def test_a_node_confirms_a_write(self):
        if build.build_if_needed() != 0:
            self.skipTest("the binary could not be built")
        home = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, home)
        socket = os.path.join(home, "client.sock")
        node = ServerProcess([*PROGRAM, "serve", "--bootstrap", "--data", "data",
                              "--client", f"unix:{socket}"], home, "node")
        self.addCleanup(node.end)

        def confirms_a_write():
            command = [build.BINARY, "cli", "-s", socket, "SET", "key", "value"]
            return subprocess.run(command, capture_output=True, check=False).stdout == b"OK\n"

        wait_until(confirms_a_write, [node], TIMEOUT)
        self.assertIsNone(node.ended())
