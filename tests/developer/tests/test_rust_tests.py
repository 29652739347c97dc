"""Which failed tests are repeated, with a program that stands in for cargo."""

import os
import sys
import tempfile
import unittest

from developer import rust_tests

# Prints the file "output" and deletes it. Without that file, writes its arguments to "repeated".
STAND_IN = """
import os, sys
folder = sys.argv[1]
if os.path.exists(folder + "/output"):
    print(open(folder + "/output").read())
    os.remove(folder + "/output")
    sys.exit(101)
open(folder + "/repeated", "w").write(" ".join(sys.argv[2:]))
"""


def run(output):
    """Returns the exit status and the arguments of the repetition."""
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, "output"), "w", encoding="utf-8") as file:
            file.write(output)
        command = [sys.executable, "-c", STAND_IN, folder]
        saved, sys.stdout = sys.stdout, open(os.devnull, "w", encoding="utf-8")
        try:
            status, _, _ = rust_tests.run(command, dict(os.environ))
        finally:
            sys.stdout.close()
            sys.stdout = saved
        repeated = os.path.join(folder, "repeated")
        if not os.path.exists(repeated):
            return status, None
        with open(repeated, encoding="utf-8") as file:
            return status, file.read()


class RustTests(unittest.TestCase):
    def test_failed_tests_are_repeated_alone(self):
        output = "test a::b ... FAILED\ntest c ... ok\ntest d - should panic ... FAILED\n"
        self.assertEqual(run(output), (0, "-- --show-output --exact --test-threads=1 a::b d"))

    def test_other_failures_are_final(self):
        many = "".join("test t%d ... FAILED\n" % number for number in range(6))
        for output in ("error: could not compile", many, "test a ... FAILED\n(signal: 6, SIGABRT)",
                       "test a ... FAILED\nsafety violation: k was acknowledged"):
            self.assertEqual(run(output), (101, None), output)


if __name__ == "__main__":
    unittest.main()
