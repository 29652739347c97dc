"""`run.py cluster`: its help, and commands that run with a cluster."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from cluster import cluster_command
from developer import build

RUN = [sys.executable, "-B", os.path.join(build.REPOSITORY, "run.py"), "cluster"]


class ClusterCommand(unittest.TestCase):
    def test_the_help_needs_no_build(self):
        # Without the directories of PATH, run.py finds no cargo.
        done = subprocess.run([*RUN, "--help"], capture_output=True, text=True, check=True,
                              env={"PATH": ""})
        self.assertIn("--exec COMMAND", done.stdout)
        self.assertEqual(done.stderr, "")
        self.assertEqual(build.build_if_needed(), 0)
        printed = subprocess.run([build.BINARY, "demo", "--help"], capture_output=True, text=True,
                                 check=True)
        options = set(re.findall(r"^ +(--[a-z]+)", printed.stdout, re.MULTILINE))
        self.assertIn("--nodes", options)
        self.assertEqual([option for option in options if option not in done.stdout], [])

    def test_the_build_is_optimized_unless_it_has_to_be_quick(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        link = os.path.join(folder.name, "quorate")

        for arguments, profile in (([], "cluster"), (["--quick"], "quick")):
            with mock.patch.dict(os.environ, clear=True), mock.patch("sys.stderr"), \
                    mock.patch.object(build, "is_outdated", return_value=True), \
                    mock.patch.object(build, "_run_cargo", return_value=0) as cargo, \
                    mock.patch.object(cluster_command, "LINK", link), \
                    mock.patch("os.execv") as execute:
                cluster_command.main([*arguments, "--dir", "d"])
            self.assertEqual(cargo.call_args[0][0][:2], ["--profile", profile])
            binary = os.path.join(build.REPOSITORY, "target", profile, "quorate")
            execute.assert_called_once_with(binary, [binary, "demo", "--dir", "d"])
            self.assertEqual(os.path.realpath(link), os.path.realpath(binary))

    def test_a_command_gets_the_addresses_of_the_nodes(self):
        self.assertEqual(build.build_if_needed(), 0)
        script = ('"$CLUSTER_PROGRAM" cli --connect "unix:${CLUSTER_UNIX%%,*}" set a 1 && '
                  '"$CLUSTER_PROGRAM" cli --connect "tcp:${CLUSTER_TCP##*,}" get a && '
                  '"$CLUSTER_PROGRAM" status --connect "$CLUSTER_CONNECT" > /dev/null && exit 7')
        with tempfile.TemporaryDirectory() as folder:
            done = subprocess.run(
                [*RUN, "--nodes", "3", "--dir", os.path.join(folder, "c"), "--exec", script],
                capture_output=True, text=True, check=False,
                env=dict(os.environ, **{build.FOLDER_VARIABLE: build.BINARIES}))
        self.assertEqual((done.stdout, done.returncode), ("OK\n1\n", 7), done.stderr)


if __name__ == "__main__":
    unittest.main()
