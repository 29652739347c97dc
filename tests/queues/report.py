"""The table of all faults and systems, and the verdict on quorate."""

import math
from typing import Callable, Dict, List, NamedTuple

from bench.report.table import Table

from .accounting import Account
from .faults import CutOff, PowerLoss
from .quorate import Quorate
from .sentinel import SafestValkey, ValkeyAlways, ValkeyEverysec

WRITER = "write"
# The account of the writer, and of each kind of queue.
Accounts = Dict[str, Account]


class Result(NamedTuple):
    """One system with one fault. It has no accounts if its trial could not be completed."""

    fault: str
    system: str
    is_quorate: bool
    accounts: Accounts


def queues(accounts: Accounts) -> List[Account]:
    return [account for kind, account in accounts.items() if kind != WRITER]


ROWS: Dict[str, Callable[[Accounts], str]] = {
    "writes acknowledged": lambda found: f"{found[WRITER].acknowledged:,}",
    "writes lost": lambda found: f"{len(found[WRITER].lost):,}",
    "jobs acknowledged": lambda found: f"{sum(each.acknowledged for each in queues(found)):,}",
    "jobs lost": lambda found: f"{sum(len(each.lost) for each in queues(found)):,}",
    "jobs duplicated": lambda found: f"{sum(len(each.duplicated) for each in queues(found)):,}",
    "errors": lambda found: f"{sum(each.errors for each in found.values()):,}",
    "longest pause, s": lambda found: f"{found[WRITER].longest_write_pause:.2f}",
}


def table(results: List[Result]) -> Table:
    """A column for each system, and a section for each fault."""
    made = Table("", *dict.fromkeys(result.system for result in results))
    for fault in dict.fromkeys(result.fault for result in results):
        made.heading(fault)
        for title, cell in ROWS.items():
            made.add(title, *(cell(result.accounts) if result.accounts else "failed"
                              for result in results if result.fault == fault))
    return made


def readme_rows(results: List[Result], failures: int) -> Table:
    """The lost writes for each failure, in the columns of the README. No loss is rounded to 0."""
    lost = {(result.fault, result.system): math.ceil(len(result.accounts[WRITER].lost) / failures)
            for result in results}
    systems = [Quorate.name, SafestValkey.name, ValkeyAlways.name, ValkeyEverysec.name]
    made = Table("", *systems)
    for fault in (CutOff, PowerLoss):
        made.add(f"acknowledged writes lost each time {fault.title}",
                 *(f"{lost[fault.title, system]:,}" for system in systems))
    return made


def problems(results: List[Result]) -> List[str]:
    """Why the test has failed. What Valkey loses or duplicates is only reported."""
    found = []
    for result in results:
        place = f"{result.system}: {result.fault}"
        if not result.accounts:
            found.append(f"{place}: the trial was not completed")
        for account in result.accounts.values() if result.is_quorate else ():
            for title, jobs in (("lost", account.lost),
                                ("duplicated without a reason", account.unexplained)):
                if jobs:
                    found.append(f"{place}: {title}: {', '.join(jobs[:10])}")
    return found
