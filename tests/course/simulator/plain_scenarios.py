"""Scenarios with no fault or a simple one, in which little of Raft is needed."""

from typing import Callable, List

from .client import Operation, digest
from .scripted import ScriptedRun, Steps
from .steps import KEY, audit, begin, fill, read, write

BURST = 6
# The time for replies, after which the same kind of requests is tried again. It grows each time.
ATTEMPT_SECONDS = 5.0


def _demand_replies(run: ScriptedRun, failure: str,
                    ask: Callable[[str], List[Operation]]) -> Steps[None]:
    """`ask` gets the leader. An election can lose requests, so one good attempt is enough."""
    for attempt, _ in enumerate(run.attempts(failure, run.identities), 1):
        requests = ask((yield from fill(run)))
        yield from run.wait(attempt * ATTEMPT_SECONDS, *requests)
        if all(request.outcome for request in requests):
            return


def ask_everyone(run: ScriptedRun) -> Steps[None]:
    yield from _demand_replies(run, "one of them never replied to a put", lambda _: [
        run.ask("put", run.new_key(), replica, client=1) for replica in run.identities])


def put_and_get(run: ScriptedRun) -> Steps[None]:
    yield from fill(run)
    for client in (0, 0, 1):
        for kind in ("put", "get"):
            for key in (KEY, "shape"):
                yield from run.complete(kind, key, client=client)
        yield from run.complete("put", KEY, client=client)
        yield from run.complete("get", KEY, client=2)
    # As long as the keys and values of the course.
    key = digest(KEY).upper()
    yield from run.complete("put", key, value=digest(key))
    yield from run.complete("get", key)
    failure = "never replied to all of %d simultaneous " % BURST
    yield from _demand_replies(run, failure + "puts", lambda leader: [
        run.ask("put", run.new_key(), leader, number % 3) for number in range(BURST)])
    yield from _demand_replies(run, failure + "gets", lambda leader: [
        run.ask("get", KEY, leader, number % 3) for number in range(BURST)])
    yield from ask_everyone(run)
    yield from audit(run)


def failover(run: ScriptedRun) -> Steps[None]:
    gone = [(yield from begin(run))]
    for _ in range(2):
        rest = run.others(*gone)
        yield from run.wait(0.6)
        run.partition(rest)
        yield from audit(run, rest)
        gone.append((yield from write(run, rest)))
    yield from read(run, rest)


def rare_requests(run: ScriptedRun) -> Steps[None]:
    leader = yield from fill(run)
    yield from run.wait(ATTEMPT_SECONDS, run.ask("get", "missing", leader))
    for value in ("light red", "Dark Blue", "light red", "007", ""):
        yield from run.complete("put", KEY, value=value)
        yield from run.complete("put", KEY.upper())
        yield from run.complete("get", KEY)
