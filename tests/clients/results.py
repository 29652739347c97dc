"""The results of all checks: a line for each client and check."""

import time
from typing import Callable, Dict, List, Sequence, Tuple

from .endpoint import Endpoint

DETAIL_MAX = 300

# A check gets an address, and raises an exception if something is wrong.
Check = Tuple[str, Callable[[Endpoint], None]]


class Mismatch(Exception):
    """An unexpected reply."""


def expect(what: str, found: object, wanted: object) -> None:
    """Raises an exception if the values differ."""
    if found != wanted:
        raise Mismatch("%s: found %.1000r, wanted %.1000r" % (what, found, wanted))


def expect_true(what: str, holds: bool) -> None:
    if not holds:
        raise Mismatch(what)


def attempt(check: Callable[[Endpoint], None], endpoint: Endpoint) -> List[str]:
    """Runs a check. Returns its failure, if any."""
    try:
        check(endpoint)
    except Exception as error:  # every exception is a failed check
        return ["%s: %s: %s" % (endpoint.name, type(error).__name__, error)]
    return []


class Results:
    """Collects outcomes and prints them, check by check."""

    def __init__(self, write: Callable[[str], None] = lambda line: print(line, flush=True)):
        self.passed = 0
        self.failed = 0
        self.skipped: List[str] = []
        self._write = write

    def skip(self, client: str, why: str) -> None:
        """Reports a client that cannot be installed."""
        self.skipped.append(client)
        self._write("skip  %-16s %s" % (client, why))

    def check(self, client: str, name: str, endpoints: int, failures: Sequence[str],
              seconds: float) -> None:
        """Prints a line for a check, and one for each address where it failed."""
        if failures:
            self.failed += 1
        else:
            self.passed += 1
        self._write("%-5s %-16s %-44s %d of %d addresses, %.1f s" % (
            "FAIL" if failures else "ok", client, name, endpoints - len(failures), endpoints,
            seconds))
        for failure in failures:
            self._write("      " + failure[:DETAIL_MAX].replace("\n", " "))

    def run(self, client: str, endpoints: List[Endpoint], checks: Sequence[Check]) -> None:
        """Runs checks in this process with each address."""
        for name, check in checks:
            began = time.monotonic()
            failures = []
            for endpoint in endpoints:
                failures += attempt(check, endpoint)
            self.check(client, name, len(endpoints), failures, time.monotonic() - began)

    def merge(self, client: str, outcomes: Dict[str, Dict[str, str]], seconds: float) -> None:
        """Adds the outcomes of a client program. They map the name of each endpoint and check to
        an error, or to an empty string. A check that was not run with every endpoint has failed.
        """
        names: List[str] = []
        for checks in outcomes.values():
            names += [name for name in checks if name not in names]
        for name in names:
            failures = []
            for endpoint, checks in outcomes.items():
                why = checks.get(name, "was not run")
                if why:
                    failures.append("%s: %s" % (endpoint, why))
            self.check(client, name, len(outcomes), failures, seconds / max(1, len(names)))
        if not names:
            self.check(client, "runs", len(outcomes),
                       ["%s: no check was run" % endpoint for endpoint in outcomes], seconds)
