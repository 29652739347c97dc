"""The choice of a compiler for another system, with scripts in place of rustc and micromamba."""

import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from clients.install import NotAvailable
from developer import toolchains


class Toolchains(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.add_program("rustc", f"echo '{self.folder}'")

    def add_program(self, name, line):
        (self.folder / name).write_text(f"#!/bin/sh\n{line}\n")
        (self.folder / name).chmod(0o755)

    def offer(self, package):
        line = f'case "$*" in *" {package}="*) /bin/mkdir "$6" ;; *) exit 1 ;; esac'
        self.add_program("micromamba", line)

    def environment(self):
        with mock.patch.dict(os.environ, {"PATH": str(self.folder)}, clear=True), \
                mock.patch.object(toolchains, "FOLDER", self.folder):
            return toolchains.environment("other")

    def test_the_usual_compiler_is_preferred(self):
        self.offer("rust-std-other")
        (self.folder / "libstd-1.rlib").touch()
        self.assertEqual(self.environment(), {"PATH": str(self.folder)})

    def test_the_standard_library_is_compiled_only_if_it_cannot_be_installed(self):
        for package, is_compiled in [("rust-src", True), ("rust-std-other", False)]:
            self.offer(package)
            found = self.environment()
            self.assertTrue(found["PATH"].startswith(str(self.folder / package)))
            self.assertEqual("CARGO_UNSTABLE_BUILD_STD" in found, is_compiled)

    def test_without_micromamba_the_error_names_the_command_of_rustup(self):
        with self.assertRaisesRegex(NotAvailable, "rustup target add other"):
            self.environment()
