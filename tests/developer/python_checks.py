"""Checks Python files with ruff, and their types with mypy; see ruff.toml for which."""

import os
import subprocess
import sys
from typing import List

from clients.install import NotAvailable, python_environment

from .command_options import EXIT_FAILED, EXIT_PASSED

HERE = os.path.dirname(os.path.abspath(__file__))
TESTS = os.path.dirname(HERE)
PACKAGE = os.path.join(os.path.dirname(TESTS), "packaging", "python")
MYPY = ["-m", "mypy", "--strict", "--allow-untyped-decorators", "--ignore-missing-imports",
        "--follow-imports=silent", "--cache-dir", os.devnull]


def is_unit_test(path: str) -> bool:
    return os.path.basename(os.path.dirname(path)) == "tests" or "test_" in os.path.basename(path)


def main() -> int:
    try:
        python = python_environment("python_checks", os.path.join(HERE, "requirements.txt"))
    except NotAvailable as error:
        print("cannot install ruff and mypy: %s" % error)
        return EXIT_FAILED

    def run(words: List[str]) -> bool:
        return subprocess.run([python, *words], cwd=TESTS, check=False).returncode == 0

    ruff = ["-m", "ruff", "check", "--no-cache", "--config", "ruff.toml", ".", PACKAGE]
    listed = subprocess.run([python, *ruff, "--show-files"], cwd=TESTS, check=True, text=True,
                            stdout=subprocess.PIPE).stdout.splitlines()
    typed = [path for path in listed if path.endswith(".py") and not is_unit_test(path)]
    # Both run, so that one call reports everything.
    results = [run(ruff), run([*MYPY, *typed])]
    return EXIT_PASSED if all(results) else EXIT_FAILED


if __name__ == "__main__":
    sys.exit(main())
