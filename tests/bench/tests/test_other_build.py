"""Which build a benchmark compares with, and when that is built."""

import os
import sys
import unittest
from unittest import mock

from bench import bench_command, other_build
from developer import build, last_release
from developer.command_options import BuildFailed, UsageError

LAST = f"/nowhere/{last_release.COMMIT[:8]}/release/quorate"


def chosen(line, folder=None, status=0):
    """The other program, and the profiles that were built."""
    with mock.patch.dict(os.environ, {build.FOLDER_VARIABLE: folder} if folder else {}, True), \
            mock.patch.object(build, "BINARIES", folder or "target/release"), \
            mock.patch.object(last_release, "FOLDER", "/nowhere/last"), \
            mock.patch.object(last_release, "build_missing", return_value=status) as builder:
        options = bench_command.parse(line.split())
        other_build.provide(options)
    return options.against, [call.args[1] for call in builder.call_args_list]


class OtherBuild(unittest.TestCase):
    def test_a_release_has_the_profile_of_this_build(self):
        self.assertEqual(chosen(""), (LAST, ["release"]))
        self.assertEqual(chosen("commands --against 3a6c1e92", "target/cluster/"),
                         ("/nowhere/3a6c1e92/cluster/quorate", ["cluster"]))
        with self.assertRaises(UsageError):
            chosen("--against last-release", "/usr/bin")

    def test_nothing_is_built_for_short_runs_and_given_programs(self):
        for line in ("--quick", "--against none", "--only quorate", "goals", "small"):
            self.assertEqual(chosen(line), (None, []), line)
        self.assertEqual(chosen("", "target/release"), (None, []))
        self.assertEqual(chosen(f"--against {sys.executable}"), (sys.executable, []))

    def test_only_a_named_release_needs_the_git_history(self):
        self.assertEqual(chosen("", status=1), (None, ["release"]))
        with self.assertRaises(BuildFailed):
            chosen("--against last-release", status=1)
