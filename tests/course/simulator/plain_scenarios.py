"""Scenarios with no fault or a simple one, in which little of Raft is needed."""

import time
from typing import Callable, List

from . import contents
from .client import Operation, digest
from .journal import DELIVERED, LEADER, LOST, Stall
from .scripted import ScriptedRun, Stalled, Steps
from .steps import KEY, audit, begin, fill, read, write

BURST = 6
# The time for replies, after which the same kind of requests is tried again. It grows each time.
ATTEMPT_SECONDS = 5.0
# Heartbeats every 10 ms and their replies stay below this number of messages in a second.
IDLE_RATE_MAX = 1000

# These four hints are given only while single requests keep getting their replies.
SIMULTANEOUS = ("Single requests get their replies. Each request needs its own, also if several "
                "arrive at once, need several appends, or are committed together.")
REDIRECT = ("The leader answers its requests. A replica that is not the leader answers, too: with "
            "a redirect (Raft, 8).")
HEARTBEATS = ("A leader stays without requests: it sends heartbeats well within the election "
              "timeout and starts no election, and each heartbeat restarts the timer of a follower "
              "(Raft, 5.2).")
RESEND = ("A leader sends an entry again until the follower has confirmed it, also if no further "
          "request arrives (Raft, 5.3).")

MAJORITY = ("The leader answered until two followers fell silent. It commits an entry as soon as "
            "any majority has it, and counts itself (Raft, 5.3).")

START = ("The tests of the course fail if a message is for a replica that has not connected. A "
         "replica sends nothing to the others until its first election timeout.")
TRAFFIC = "A test of the course is stopped after 20,000 messages between replicas."


def _demand_replies(run: ScriptedRun, failure: str,
                    ask: Callable[[str], List[Operation]], hint: str) -> Steps[None]:
    """`ask` gets the leader. An election can lose requests, so one good attempt is enough."""
    for attempt, _ in enumerate(run.attempts(failure, run.identities, hint), 1):
        requests = ask((yield from fill(run)))
        yield from run.wait(attempt * ATTEMPT_SECONDS, *requests)
        if all(request.outcome for request in requests):
            return


def ask_everyone(run: ScriptedRun, hint: str = "") -> Steps[None]:
    yield from _demand_replies(run, "one of them never replied to a put", lambda _: [
        run.ask("put", run.new_key(), replica, client=1) for replica in run.identities], hint)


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
        run.ask("put", run.new_key(), leader, number % 3) for number in range(BURST)], SIMULTANEOUS)
    yield from _demand_replies(run, failure + "gets", lambda leader: [
        run.ask("get", KEY, leader, number % 3) for number in range(BURST)], SIMULTANEOUS)
    yield from ask_everyone(run, REDIRECT)
    yield from audit(run)


def silent_followers(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    yield from run.wait(0.6)
    majority = [leader, *run.others(leader)[:2]]
    run.partition(majority)
    since = time.monotonic()

    try:
        yield from write(run, majority)
    except Stalled as error:
        # After an election, the cause may be in the start of the new leader.
        has_election = any(change.kind == LEADER and change.text and change.time > since
                           for change in run.journal.states)
        raise Stalled(error.args[0]._replace(hint="" if has_election else MAJORITY)) from None

    yield from read(run, majority)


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
    failure = "replaced their leader in every pause between requests"
    for _ in run.attempts(failure, run.identities, HEARTBEATS):
        followers = run.others((yield from fill(run)))
        since = time.monotonic()
        earlier = run.messages
        if not (yield from run.new_leader(followers, run.election_wait)):
            break

    rate = (run.messages - earlier) / (time.monotonic() - since)
    if rate > IDLE_RATE_MAX:
        text = "without requests and faults, the replicas sent %d messages in a second" % rate
        raise Stalled(Stall(text, run.identities, since, False, rule=TRAFFIC))
    yield from run.complete("get", KEY)


def early_start(run: ScriptedRun) -> Steps[None]:
    if run.hasty:
        moment, sender, receiver = run.hasty
        text = "%s sent a message as soon as it had connected, before %s had" % (sender, receiver)
        raise Stalled(Stall(text, run.identities, moment, False, rule=START))
    yield from write(run)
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
        run, "never replied without further requests to a put whose appends were lost once", ask,
        RESEND)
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
