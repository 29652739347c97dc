"""Which programs cargo builds and installs."""

import json
import subprocess
import unittest

from developer import build


class Programs(unittest.TestCase):
    def test_cargo_install_installs_only_the_server(self):
        done = subprocess.run(["cargo", "metadata", "--no-deps", "--format-version", "1"],
                              cwd=build.REPOSITORY, capture_output=True, check=True)
        packages = json.loads(done.stdout)["packages"]
        [package] = [package for package in packages if package["name"] == "quorate"]
        programs = [target["name"] for target in package["targets"]
                    if target["kind"] == ["bin"] and not target.get("required-features")]
        self.assertEqual(programs, ["quorate"])

    def test_the_tests_can_reuse_the_dependencies_of_the_program(self):
        def crates(*options):
            command = ["cargo", "tree", "--locked", "--prefix=none", "--format={p} {f}", *options]
            text = subprocess.check_output(command, cwd=build.REPOSITORY, text=True)
            return set(text.replace(" (*)", "").splitlines()[1:])

        of_program = crates(*build.WITHOUT_SIMULATOR, "--edges=no-dev")
        self.assertEqual(of_program - crates("--workspace", "--all-features"), set())


if __name__ == "__main__":
    unittest.main()
