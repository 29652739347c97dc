"""The kit, unpacked outside the repository, on a machine that has only Python."""

import json
import re
import subprocess
import sys
import tarfile
import tempfile
import unittest
from pathlib import Path

from course.simulator import places
from course.simulator.course_runs import ALL
from course.simulator.dialect import names
from course.simulator.scenarios import SCENARIOS
from course.simulator.tests.test_command_line import call
from course.simulator.tests.test_runs import DOCUMENT, launcher


class Kit(unittest.TestCase):
    def setUp(self):
        holder = tempfile.TemporaryDirectory(prefix="my course ")
        self.addCleanup(holder.cleanup)
        self.folder = Path(holder.name)
        (self.folder / "bin").mkdir()
        (self.folder / "bin" / "python3").symlink_to(sys.executable)

    def unpack(self, name, *options):
        archive = self.folder / (name + ".tar.gz")
        done = call("kit", str(archive), *options)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertLess(archive.stat().st_size, 200_000)

        with tarfile.open(archive) as tar:
            tar.extraction_filter = lambda member, _: member
            tar.extractall(self.folder / name)
        return self.folder / name / "raft-kit"

    def start(self, kit, *arguments):
        process = subprocess.Popen(
            [kit / "run.py", *arguments], cwd=kit, env={"PATH": str(self.folder / "bin")},
            text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def finish(self, process, status):
        output = process.communicate()[0]
        self.assertEqual(process.returncode, status, output)
        return output

    def configs(self, **documents):
        directory = self.folder / "configs"
        directory.mkdir(exist_ok=True)
        for name, document in documents.items():
            (directory / (name + ".json")).write_text(json.dumps(document), "utf-8")
        return str(directory)

    def test_each_starter_gets_a_report_that_says_what_to_build(self):
        kits = {dialect: self.unpack(dialect, "--dialect", dialect) for dialect in names()}
        processes = {dialect: self.start(kit, "scenarios") for dialect, kit in kits.items()}

        for dialect, process in processes.items():
            output = self.finish(process, 1)
            self.assertIn("Dialect: %s (the program connects with %s;" % (dialect, dialect), output)
            self.assertIn("Hint: Build the election next", output)
            picture = kits[dialect] / re.search("Picture: (pictures/.*)", output)[1]
            self.assertIn("Build the election next", picture.read_text("utf-8"))

    def test_it_grades_the_configs_and_the_dialect_of_the_teacher(self):
        document = dict(DOCUMENT, start_wait=5, description="a | b")
        kit = self.unpack("kit", "--dialect", "stream", "--configs", self.configs(mine=document))
        self.assertIn("| mine | a \\| b | 60 / 500 / 1000 | 0 / 1 / 2 | 0 / 2 / 5 | 50 / 100 / 200",
                      (kit / "README.md").read_text("utf-8"))

        replica = launcher(str(self.folder), None)
        self.finish(self.start(kit, "all", "--replica", replica, "--json", "grades.json"), 0)
        (result,) = json.loads((kit / "grades.json").read_text("utf-8"))
        self.assertEqual((result["label"], result["dialect"]), ("mine", "stream"))
        self.assertEqual(dict(result["tiers"])["failures"], 1)

    def test_it_has_no_solution_and_needs_no_repository(self):
        kit = self.unpack("kit")
        files = {str(path.relative_to(kit)): path.read_text("utf-8")
                 for path in kit.rglob("*") if path.is_file()}
        for name, text in files.items():
            self.assertNotRegex(name, r"\.rs$|Cargo|small_replica|tests/")
            if not name.startswith("LICENSE"):
                self.assertNotRegex(text, r"(?i)quorate|docs/|tests/|target/|\bcargo |def on_vote")

        for name in ("configs/%s.json" % name for name in ALL):
            self.assertEqual(files[name], Path(places.CONFIGS, Path(name).name).read_text("utf-8"))
        milestones = re.findall(r"^\| \d \|.*", files["README.md"], re.MULTILINE)
        checks = set(re.findall(r"`([a-z0-9-]+)`", "".join(milestones)))
        self.assertTrue(checks and checks <= set(SCENARIOS), checks)
        self.assertNotRegex(files["README.md"] + files["3700kvstore"], r"\{\{|# if |# end")

        for command in ([], ["random"], ["scenarios"]):
            self.finish(self.start(kit, *command, "--help"), 0)
        self.assertIn("of that name in configs", self.finish(self.start(kit, "build"), 64))

    def test_unknown_fields_and_descending_limits_are_refused(self):
        archive = self.folder / "kit.tar.gz"
        tests = DOCUMENT["tests"]
        descending = dict(tests["benchmarks"], failures=[5, 3, 1])
        for changes, part in (
                ({"drop": 0.1}, "drop: is 0.1, must be absent: the names are description, drops"),
                ({"tests": dict(tests, benchmark={})}, "tests.benchmark: is {}, must be absent"),
                ({"events": [{"type": "part_end", "time": 1, "id": 2}]}, "events[0].id: is 2"),
                ({"tests": {"benchmarks": descending}},
                 "tests.benchmarks.failures: is [5, 3, 1], must be in ascending order"),
                ({"tests": dict(tests, benchmarks_0_8=descending)},
                 "tests.benchmarks_0_8.failures: is [5, 3, 1]")):
            done = call("kit", str(archive), "--configs", self.configs(bad={**DOCUMENT, **changes}))
            self.assertEqual(done.returncode, 64, changes)
            self.assertIn("bad.json: " + part, done.stderr)
            self.assertFalse(archive.exists())

    def test_mistakes_of_the_teacher_are_named_and_write_nothing(self):
        archive = str(self.folder / "kit.tar.gz")
        for arguments, part in (
                ([str(self.folder / "kit.zip")], "must end with .tar.gz"),
                ([str(self.folder / "a" / "b" / "kit.tgz")], "No such file"),
                ([archive, "--configs", str(self.folder / "bin")], "a directory with JSON files"),
                ([archive, "--configs", self.configs(bad=dict(DOCUMENT, replicas=2))],
                 "bad.json: replicas: is 2")):
            done = call("kit", *arguments)
            self.assertEqual(done.returncode, 64)
            self.assertIn(part, done.stderr)
        self.assertEqual(sorted(path.name for path in self.folder.iterdir()), ["bin", "configs"])
