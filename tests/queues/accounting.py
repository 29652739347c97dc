"""Which jobs are lost or duplicated, according to the history of all clients.

The events of a job:

* acknowledged: its producer got the reply to LPUSH or XADD
* done: a consumer has done it
* claimed: a consumer has done it, which took it over from a lost consumer
* uncertain: a client got UNCERTAIN or lost its connection, so it does not know whether it has added
  or acknowledged the job

The writer's events have the same form: `done` means that its write was found at the end.

The event `error` names a queue instead of a job: a command has ended with an exception.
"""

import json
from collections import Counter
from dataclasses import dataclass
from typing import Any, Dict, Iterable, List

Event = Dict[str, Any]


@dataclass(frozen=True)
class Account:
    """The result of a run."""

    acknowledged: int
    # Acknowledged, but never done.
    lost: List[str]
    # Done more than once.
    duplicated: List[str]
    # Duplicated, although the result of every command with this job was known.
    unexplained: List[str]
    # The longest time in which no job was done for the first time, in seconds. Claimed jobs do not
    # count, because they are done only some time after their consumer was lost.
    longest_pause: float
    # The longest time between two acknowledgements, in seconds.
    longest_write_pause: float
    # Commands that have ended with an exception.
    errors: int


def longest_gap(times: List[float]) -> float:
    return max((after - before for before, after in zip(times, times[1:])), default=0.0)


def account(events: Iterable[Event]) -> Account:
    """Evaluates the events of a run, which are ordered by time."""
    acknowledged, uncertain = set(), set()
    done: "Counter[str]" = Counter()
    times, write_times = [], []
    errors = 0
    for event in events:
        if event["event"] == "acknowledged":
            acknowledged.add(event["job"])
            write_times.append(event["time"])
        elif event["event"] == "uncertain":
            uncertain.add(event["job"])
        elif event["event"] == "error":
            errors += 1
        else:
            done[event["job"]] += 1
            if done[event["job"]] == 1 and event["event"] == "done":
                times.append(event["time"])
    duplicated = sorted(job for job, count in done.items() if count > 1)
    return Account(
        acknowledged=len(acknowledged),
        lost=sorted(acknowledged - set(done)),
        duplicated=duplicated,
        unexplained=[job for job in duplicated if job not in uncertain],
        longest_pause=longest_gap(times),
        longest_write_pause=longest_gap(write_times),
        errors=errors)


def accounts(path: str) -> Dict[str, Account]:
    """Evaluates the events in a file, for each kind of queue and for the writer. The name of a job
    begins with the kind.
    """
    events: Dict[str, List[Event]] = {}
    with open(path, encoding="utf-8") as lines:
        for event in map(json.loads, lines):
            events.setdefault(event["job"].split("-")[0], []).append(event)
    return {kind: account(found) for kind, found in events.items()}
