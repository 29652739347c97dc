"""Scenarios about the log: what is replicated, committed, applied and read."""

import contextlib
import sys
from typing import List, Optional, Sequence, Set, Tuple

from . import contents
from .client import Operation, digest
from .journal import DELIVERED, HELD, LOST, REPEATED
from .plain_scenarios import ATTEMPT_SECONDS, ask_everyone
from .scripted import REPLY_TIMEOUT, ScriptedRun, Sent, Stalled, Steps
from .steps import (KEY, SETTLING_WAIT, UNCOMMITTED_PUTS, audit, begin, favor, fill, fill_log,
                    hand_over, read, write, write_and_isolate, write_to_bare_majority)

# More entries than most leaders send at once, but few enough for one message.
BACKLOG, SMALL_BACKLOG = 66, 34
# More puts than the usual limits of an append, such as 100 or 256, and how many are sent at once.
LONG_LOG, LONG_LOG_BURST = 270, 15
# As many puts as the longest test of the course has requests.
COURSE_LOG, COURSE_LOG_BURST = 500, 10
LOSS = 0.15
OTHER_KEY = "shape"


def deposed_leader(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    follower, *majority = run.others(leader)
    run.partition([leader, follower], majority)
    yield from write(run, majority)
    gets = [run.ask("get", KEY, replica, client=1) for replica in (leader, follower)]
    yield from run.wait(REPLY_TIMEOUT, *gets)
    run.heal()
    yield from run.wait(REPLY_TIMEOUT, *gets)
    yield from run.complete("get", KEY)
    yield from ask_everyone(run)
    # A replica without a leader must not answer either.
    candidate = run.others((yield from fill(run)))[0]
    majority = run.others(candidate)
    run.partition(majority)
    yield from write(run, majority)
    yield from run.wait(run.election_wait / 2)
    yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, candidate, client=1))


def first_read(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    followers = yield from write_and_isolate(run, leader, run.identities)
    successor = yield from run.new_leader(followers, 2 * run.election_wait)
    if successor:
        # This get arrives before the replies to the new leader's first message.
        yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, successor, client=1))
    yield from run.complete("get", KEY, followers)
    # These followers reject the first append, so their replies commit nothing.
    successor, outdated = yield from write_to_bare_majority(run)
    majority = yield from favor(run, successor, outdated)
    yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, successor, client=1))
    yield from run.complete("get", KEY, majority)


def returning_leader(run: ScriptedRun) -> Steps[None]:
    first = yield from begin(run)
    run.partition(run.others(first))
    yield from write(run, run.others(first))
    run.heal()
    yield from audit(run, (yield from hand_over(run, first)))


def minority_write(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    follower, *majority = run.others(leader)
    run.partition([leader, follower], majority)
    put = run.ask("put", KEY, leader, client=1)
    yield from run.wait(SETTLING_WAIT, put)
    yield from run.wait(REPLY_TIMEOUT, put, run.ask("get", KEY, leader, client=2))
    yield from read(run, majority)
    # The old leader must not acknowledge the put when another entry is committed in its place.
    run.heal()
    yield from run.wait(REPLY_TIMEOUT, put)
    yield from run.complete("get", KEY)


def lagging_follower(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    lagging = run.others(leader)[:2]
    majority = run.others(*lagging)
    run.partition(majority)
    for _ in range(3):
        yield from write(run, majority)
    leader = yield from fill(run, majority)
    # A new leader must find the ends of their logs, and then one of them must lead.
    yield from fill(run, (yield from favor(run, run.others(leader, *lagging)[0], lagging)))
    yield from audit(run, (yield from favor(run, lagging[0], [lagging[1], leader])))


def _unsent_hint(run: ScriptedRun, sent: Set[str], since: float) -> str:
    """A hint if leaders have sent all acknowledged values, but no later one."""
    puts = run.counters.operations
    acknowledged = [put for put in puts if put.outcome == "ok"]
    waiting = [put for put in puts
               if put.invoked >= since and put.outcome is None and run.leads(str(put.replica))]
    if (not acknowledged or not waiting or any(put.value not in sent for put in acknowledged)
            or any(put.value in sent for put in waiting)):
        return ""

    return ("After %d puts, the leader sent no new value. A leader sends the entries from "
            "the follower's nextIndex on, and advances it with each confirmation. A limit for one "
            "append counts from there, not from the start of the log (Raft, 5.3)."
            % len(acknowledged))


def long_log(run: ScriptedRun) -> Steps[None]:
    # The journal shortens long messages, so it cannot show that a value was never sent.
    sent: Set[str] = set()

    def note_values(sender: str, _: str, raw: bytes) -> str:
        if run.leads(sender):
            sent.update(contents.values_in(raw))
        return DELIVERED

    run.fate = note_values
    try:
        for _ in range(LONG_LOG // LONG_LOG_BURST):
            leader = yield from fill(run)
            puts = [run.ask("put", run.new_key(), leader, client=1) for _ in range(LONG_LOG_BURST)]
            yield from run.wait(ATTEMPT_SECONDS, *puts)
        leader = yield from write(run)
    except Stalled as error:
        stall = error.args[0]
        raise Stalled(stall._replace(hint=_unsent_hint(run, sent, stall.since))) from None

    # The followers must have the end of the log, too.
    yield from run.wait(0.6)
    run.partition(run.others(leader))
    yield from audit(run, run.others(leader))


def dead_follower(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    alive = run.others(run.others(leader)[0])
    run.partition(alive)

    for _ in range(COURSE_LOG // COURSE_LOG_BURST):
        # As long as the keys and values of the course.
        *keys, last = (digest(run.new_key()).upper() for _ in range(COURSE_LOG_BURST))
        for key in keys:
            run.ask("put", key, leader, client=1, value=digest(key))
        leader = yield from run.complete("put", last, alive, value=digest(last))

    # The next leader knows nothing about the logs of the two that are gone.
    yield from run.wait(0.6)
    alive.remove(leader)
    run.partition(alive)
    yield from audit(run, alive)

    # Now the appends are as long as they get.
    run.heal()
    yield from fill(run)
    yield from run.wait(2 * REPLY_TIMEOUT)
    yield from read(run)


def _diverge(run: ScriptedRun, uncommitted: int, committed: int) -> Steps[Tuple[str, str, str]]:
    """Returns the old leader, its follower with the same uncommitted puts, and the new leader."""
    run.heal()
    yield from run.complete("put", OTHER_KEY)
    first = yield from begin(run)
    follower, *majority = run.others(first)
    run.partition([first, follower], majority)
    run.ask("put", OTHER_KEY, first, client=1)
    fill_log(run, first, uncommitted)
    leader = yield from write(run, majority)
    for _ in range(committed):
        leader = yield from fill(run, majority)
    return first, follower, leader


def _compare_stores(run: ScriptedRun, replicas: Sequence[str]) -> Steps[None]:
    for replica in replicas:
        run.heal()
        group = yield from hand_over(run, replica)
        yield from read(run, group)
        yield from run.complete("get", OTHER_KEY, group)


def diverged_log(run: ScriptedRun) -> Steps[None]:
    first, follower, leader = yield from _diverge(run, UNCOMMITTED_PUTS, UNCOMMITTED_PUTS)
    # Empty heartbeats bring the commit index before the entries arrive.
    values = [put.value for put in run.counters.operations if put.value]
    run.heal()
    run.interfere("messages with values are lost", lambda _, to, raw: (
        LOST if any(contents.contains(raw, value) for value in values) else DELIVERED))
    yield from run.wait(0.6)
    run.journal.add_event("messages with values arrive again")
    yield from _compare_stores(run, [first, leader])
    # A third leader begins at the end of its shorter log, and must go back to the conflict.
    first, follower, leader = yield from _diverge(run, 2 * UNCOMMITTED_PUTS, 0)
    run.partition(run.others(leader))
    yield from fill(run, run.others(leader))
    yield from _compare_stores(run, [follower, leader])
    # A voter that has kept the rest of the old entries takes its log for older than it is.
    first, follower, leader = yield from _diverge(run, 2 * UNCOMMITTED_PUTS, 0)
    candidate, outdated = run.others(first, follower, leader)
    run.partition([first, follower, leader])
    leader = yield from write(run, [first, follower, leader])
    voter = follower if leader == first else first
    yield from read(run, (yield from favor(run, candidate, [outdated, voter])))


def old_leader(run: ScriptedRun) -> Steps[None]:
    old = yield from begin(run)
    majority = run.others(old)
    run.partition(majority)
    fill_log(run, old)
    followers = yield from write_and_isolate(run, (yield from fill(run, majority)), majority)
    run.partition([old, *followers])
    run.interfere("%s can send, but not receive" % old,
                  lambda _, receiver, raw: LOST if receiver == old else DELIVERED)
    fill_log(run, old, 1)
    yield from run.wait(0.6)
    run.partition(followers)
    yield from read(run, followers)


def _write_in_minority(run: ScriptedRun, leader: str, follower: str,
                       old_replies: Sequence[Sent] = ()) -> Steps[None]:
    majority = run.others(leader, follower)
    run.partition([leader, follower], majority)
    put = run.ask("put", KEY, leader, client=1)
    if not (yield from run.wait(REPLY_TIMEOUT, put)) and old_replies:
        run.repeat("replies from an earlier term arrive again at %s" % leader, old_replies)
        yield from run.wait(REPLY_TIMEOUT, put)
    yield from read(run, majority)


def reelected_leader(run: ScriptedRun) -> Steps[None]:
    first = yield from begin(run)
    follower, *majority = run.others(first)
    run.partition([first, follower], majority)
    fill_log(run, first, 2 * UNCOMMITTED_PUTS)
    yield from fill(run, majority)
    replies = [message for message in run.recent if message[:2] == (follower, first)]
    run.heal()
    # What the follower has confirmed in the first term is no longer true.
    voter = (yield from hand_over(run, first, follower))[1]
    yield from _write_in_minority(run, first, voter, replies)


def first_write(run: ScriptedRun) -> Steps[None]:
    # Two followers confirm heartbeats while their logs are longer than that of the new leader.
    first = yield from begin(run)
    yield from run.wait(0.6)
    follower, *majority = run.others(first)
    run.partition([first, follower], majority)
    fill_log(run, first)
    if leader := (yield from run.new_leader(majority, 2 * run.election_wait)):
        run.heal()
        yield from run.wait(REPLY_TIMEOUT)
        yield from _write_in_minority(run, leader, follower)
    # A new leader has an uncommitted put, and none of its appends has reached a majority.
    first, _ = yield from _strand_put(run)
    if others := (yield from _regain_lead(run, first)):
        yield from _write_in_minority(run, first, others[-1])


def _late_reply(run: ScriptedRun, kind: str, key: str) -> Steps[None]:
    leader = yield from begin(run)
    yield from run.wait(SETTLING_WAIT)
    run.fate = lambda _, receiver, raw: HELD if receiver == leader else DELIVERED
    run.ask(kind, key, leader, client=2)
    yield from run.until(lambda: len({message[0] for message in run.held}) >= 2, run.election_wait)
    follower, *majority = sorted(
        run.others(leader), key=lambda it: any(message[0] == it for message in run.held))
    run.partition([leader, follower], majority)
    run.interfere("messages of %s arrive twice" % follower,
                  lambda sender, _, raw: REPEATED if sender == follower else DELIVERED)
    put = run.ask("put", KEY, leader, client=1)
    yield from run.wait(SETTLING_WAIT, put)
    run.release(majority, [leader])
    yield from run.wait(REPLY_TIMEOUT, put)
    yield from read(run, majority)


def late_reply(run: ScriptedRun) -> Steps[None]:
    yield from _late_reply(run, "put", run.new_key())
    # The replies complete this get while the log has a newer, uncommitted value.
    yield from _late_reply(run, "get", KEY)


def _mute_next_leader(run: ScriptedRun, replicas: Sequence[str]) -> Steps[Optional[str]]:
    run.fate = lambda sender, _, raw: LOST if run.leads(sender) else DELIVERED
    return (yield from run.new_leader(replicas, 3 * run.election_wait))


def _regain_lead(run: ScriptedRun, first: str) -> Steps[List[str]]:
    """Lets a rival replace the isolated leader and get an entry, and then the first one win again.
    Returns the rival, a bystander and the two voters, if there was a rival.
    """
    rival = yield from _mute_next_leader(run, run.others(first))
    if rival is None:
        return []
    fill_log(run, rival, 1)
    bystander, *voters = run.others(first, rival)
    run.partition([first, *voters])
    yield from run.until(lambda: not run.leads(first), REPLY_TIMEOUT)
    yield from run.until(lambda: run.leads(first), 5 * run.election_wait)
    return [rival, bystander, *voters]


def _strand_put(run: ScriptedRun) -> Steps[Tuple[str, Operation]]:
    """Isolates the leader, and sends it a put."""
    leader = yield from begin(run)
    yield from run.wait(0.6)
    run.partition(run.others(leader))
    return leader, run.ask("put", KEY, leader, client=1)


def _figure_8(run: ScriptedRun, backlog: int, reads: bool = False) -> Steps[None]:
    first, put = yield from _strand_put(run)
    fill_log(run, first, backlog)
    if not (others := (yield from _regain_lead(run, first))):
        return
    rival, bystander, *voters = others
    # Its appends pass slowly, so that none with an entry of the new term overtakes the ok.
    run.fate = lambda sender, to, _: HELD if sender == first and to in voters else DELIVERED
    for _ in run.wait(run.election_wait):
        ready = len(run.held)
        yield from run.wait(SETTLING_WAIT / 10)
        if put.outcome == "ok":
            break
        run.pass_on(ready)
    if reads and put.outcome != "ok":
        # The leader may have forgotten the client. Then only a get shows the commit.
        run.partition([first, *voters])
        yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, first, client=2))
    # The rival's last entry has a newer term than the put.
    majority = [rival, bystander, voters[0]]
    run.partition(majority)
    yield from read(run, majority)
    if reads or put.outcome == "ok":
        return
    # If the first leader has applied the put without an ok, its store differs from the others.
    run.heal()
    yield from audit(run, (yield from hand_over(run, first)))
    run.heal()
    yield from read(run, (yield from hand_over(run, rival)))


def figure_8(run: ScriptedRun) -> Steps[None]:
    yield from _figure_8(run, 0, reads=True)
    yield from _figure_8(run, 0)
    # Many leaders begin with an entry of their own term. A backlog separates it from the put. A
    # correct leader may need a heartbeat for each entry of the backlog, so there is no time limit.
    has_small_messages = run.dialect.name == "seqpacket" or sys.platform == "darwin"
    with contextlib.suppress(Stalled):
        yield from _figure_8(run, SMALL_BACKLOG if has_small_messages else BACKLOG)


def repeated_put(run: ScriptedRun) -> Steps[None]:
    leader = yield from write(run)
    put = run.counters.operations[-1]
    yield from run.complete("put", KEY, client=1)
    for replicas in (run.identities, run.others(leader)):
        if leader not in replicas:
            run.partition(replicas)
        yield from run.complete("put", run.new_key(), replicas, client=1)
        leader = yield from run.complete("get", KEY, replicas, client=1)
        run.repeat('the put of "%s" arrives again at %s, with the same MID' % (put.value, leader),
                   [run.copy_of(put, leader)])
        yield from run.complete("put", run.new_key(), replicas, client=1)
        yield from run.complete("get", KEY, replicas, client=1)


def late_append(run: ScriptedRun) -> Steps[None]:
    yield from begin(run)
    run.recent.clear()
    leader = yield from fill(run)
    late = [message for message in run.recent if message[0] == leader]
    followers = yield from write_and_isolate(run, leader, run.identities)
    run.repeat("%d earlier messages of %s arrive again" % (len(late), leader), late)
    yield from read(run, followers)


def lossy_network(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    run.journal.add_event("%d %% of the messages are lost" % (100 * LOSS))
    run.network.drops = LOSS
    for _ in range(4):
        yield from run.wait(REPLY_TIMEOUT, *(
            run.ask("put", key, leader, client)
            for client, key in enumerate((KEY, run.new_key(), KEY))))
        leader = yield from read(run)
    run.network.drops = 0
    run.partition(run.others(leader))
    yield from audit(run, run.others(leader))
