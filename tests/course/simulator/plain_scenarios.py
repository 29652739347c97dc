"""Scenarios with no fault or a simple one, in which little of Raft is needed."""

from typing import Callable, List

from . import contents
from .client import Operation, digest
from .journal import DELIVERED, LOST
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


def idle_leader(run: ScriptedRun) -> Steps[None]:
    """A busy machine can cause an election, so one pause without any is enough."""
    yield from write(run)
    for _ in run.attempts("replaced their leader in every pause between requests", run.identities):
        followers = run.others((yield from fill(run)))
        if not (yield from run.new_leader(followers, run.election_wait)):
            break
    yield from run.complete("get", KEY)


def lost_append(run: ScriptedRun) -> Steps[None]:
    def ask(leader: str) -> List[Operation]:
        put, followers = run.ask("put", KEY, leader), set(run.others(leader))

        def fate(_: str, receiver: str, raw: bytes) -> str:
            if receiver in followers and contents.contains(raw, str(put.value)):
                followers.remove(receiver)
                return LOST
            return DELIVERED

        run.interfere('the first message with "%s" to each follower is lost' % put.value, fate)
        return [put]

    yield from _demand_replies(
        run, "never replied without further requests to a put whose appends were lost once", ask)
    yield from read(run)


def no_majority(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    run.partition([leader])
    yield from run.wait(run.election_wait)
    majority = run.others(leader)[:3]
    run.partition(majority)
    yield from read(run, majority)


def rare_requests(run: ScriptedRun) -> Steps[None]:
    leader = yield from fill(run)
    yield from run.wait(ATTEMPT_SECONDS, run.ask("get", "missing", leader))
    for value in ("light red", "Dark Blue", "light red", "007", ""):
        yield from run.complete("put", KEY, value=value)
        yield from run.complete("put", KEY.upper())
        yield from run.complete("get", KEY)
