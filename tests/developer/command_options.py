"""Exit statuses, and what the command lines have in common."""

import argparse
import json
import random
from typing import Any, Callable, NoReturn, Optional

EXIT_PASSED, EXIT_FAILED, EXIT_USAGE, EXIT_INTERNAL = 0, 1, 64, 70


class UsageError(Exception):
    """Invalid arguments, described in one line."""


class BuildFailed(Exception):
    """The build failed, and has printed the reason."""


class Parser(argparse.ArgumentParser):
    """argparse that raises UsageError for invalid arguments."""

    def error(self, message: str) -> NoReturn:
        raise UsageError("%s (see ./%s --help)" % (message, self.prog))


def at_least(low: int) -> Callable[[str], int]:
    """The type of integers with a minimum, for argparse."""
    def convert(text: str) -> int:
        try:
            value = int(text)
        except ValueError:
            value = low - 1
        if value < low:
            raise argparse.ArgumentTypeError("is %s, must be a whole number, at least %d" % (
                text, low))
        return value
    return convert


def writable(path: str) -> str:
    """The type of writable files. This is checked before the runs."""
    try:
        with open(path, "a", encoding="utf-8"):
            return path
    except OSError as error:
        raise argparse.ArgumentTypeError("%s: %s" % (path, error.strerror)) from error


def new_seed() -> int:
    return random.SystemRandom().randrange(1 << 31)


def write_json(path: Optional[str], results: Any) -> None:
    """Writes the results as JSON."""
    if path is None:
        return
    with open(path, "w", encoding="utf-8") as target:
        json.dump(results, target, indent=1)
        target.write("\n")
