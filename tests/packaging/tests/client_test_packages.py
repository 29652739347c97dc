"""Packages of the program under test. `run.py packages wheel npm` has the longer checks."""

import platform
import tempfile
import unittest
from pathlib import Path

from clients import install
from developer import build

from .. import fixtures, language_packages

PROGRAM = Path(build.BINARY)


class Packages(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.project = fixtures.Project(folder.name)
        self.folder = self.project.folder

    def check_notices(self, folder):
        [file] = self.folder.glob(f"{folder}/THIRD-PARTY-NOTICES")
        text = file.read_text("utf-8")
        self.assertIn("\nbincode 2.0.1: MIT\n", text)
        self.assertIn("Microsoft Corporation", text, "the C code of the allocator")
        self.assertIn("Copyright notices for The Rust Standard Library", text)
        self.assertIn("GNU LESSER GENERAL PUBLIC LICENSE", text, "glibc")
        self.assertNotIn("proptest", text)

    def test_the_example_passes_with_the_wheel(self):
        wheel = language_packages.build_wheel(PROGRAM, platform.machine(), self.folder, 0)
        self.assertNotIn("manylinux", wheel.name, "this program is not static")
        python = install.redis_py()
        self.project.run(python, "-m", "pip", "install", "--no-index", "--target=.", wheel.name)
        self.assertIn("quorate", self.project.run(python, "-m", "quorate_server", "version"))
        self.check_notices("*.dist-info/licenses")
        fixtures.check_python_example(self.project, python, 1)

    def test_the_example_passes_with_the_npm_package(self):
        package = language_packages.build_npm_package({platform.machine(): PROGRAM}, self.folder, 0)
        self.project.write("package.json", "{}")
        self.project.run(*fixtures.NPM_INSTALL, "--offline", str(package))
        ioredis = "node_modules/ioredis"
        (self.folder / ioredis).symlink_to(Path(install.ioredis(), ioredis))
        self.check_notices("node_modules/quorate-server")
        fixtures.check_node_example(self.project, 1)

    def test_a_program_for_another_platform_is_refused(self):
        for other in language_packages.PLATFORMS.keys() - {platform.machine()}:
            with self.assertRaisesRegex(ValueError, f"not a program for {other}"):
                language_packages.build_wheel(PROGRAM, other, self.folder)
