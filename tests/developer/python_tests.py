"""Lists the classes with tests of the Python tools."""

import glob
import importlib
import os
import unittest
from collections.abc import Iterator

from . import build


def find(pattern: str) -> Iterator[str]:
    """The full names of the classes in the files below `tests` that match the pattern."""
    for path in sorted(glob.glob(os.path.join(glob.escape(build.TESTS), pattern), recursive=True)):
        name = os.path.splitext(os.path.relpath(path, build.TESTS))[0].replace(os.sep, ".")
        for item in vars(importlib.import_module(name)).values():
            if (isinstance(item, type) and issubclass(item, unittest.TestCase)
                    and item.__module__ == name
                    and unittest.defaultTestLoader.getTestCaseNames(item)):
                yield f"{name}.{item.__name__}"
