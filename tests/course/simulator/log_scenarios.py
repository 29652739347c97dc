"""Scenarios about the log: what is replicated, committed, applied and read."""

import contextlib
from typing import Optional, Sequence, Tuple

from . import contents
from .journal import DELIVERED, HELD, LOST, REPEATED
from .plain_scenarios import ask_everyone
from .scripted import REPLY_TIMEOUT, ScriptedRun, Stalled, Steps
from .steps import (KEY, SETTLING_WAIT, UNCOMMITTED_PUTS, audit, begin, fill, fill_log, hand_over,
                    read, write, write_and_isolate)

# More entries than most leaders send at once, but few enough for one message of the dialect.
BACKLOG, SEQPACKET_BACKLOG = 66, 34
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


def first_read(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    followers = yield from write_and_isolate(run, leader, run.identities)
    successor = yield from run.new_leader(followers, 2 * run.election_wait)
    if successor:
        # This get arrives before the replies to the new leader's first message.
        yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, successor, client=1))
    yield from run.complete("get", KEY, followers)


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
        leader = yield from write(run, majority)
    # A new leader must find the ends of their logs, and then one of them must lead.
    majority = [run.others(leader, *lagging)[0], *lagging]
    run.partition(majority)
    yield from fill(run, majority)
    majority = [leader, *lagging]
    run.partition(majority)
    yield from audit(run, majority)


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


def reelected_leader(run: ScriptedRun) -> Steps[None]:
    first = yield from begin(run)
    follower, *majority = run.others(first)
    run.partition([first, follower], majority)
    fill_log(run, first, 2 * UNCOMMITTED_PUTS)
    yield from fill(run, majority)
    run.heal()
    # What the follower has confirmed in the first term is no longer true.
    minority = (yield from hand_over(run, first, follower))[:2]
    run.partition(minority, run.others(*minority))
    yield from run.wait(REPLY_TIMEOUT, run.ask("put", KEY, first, client=1))
    yield from read(run, run.others(*minority))


def late_reply(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    run.fate = lambda _, receiver, raw: HELD if receiver == leader else DELIVERED
    fill_log(run, leader, 1)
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


def _mute_next_leader(run: ScriptedRun, replicas: Sequence[str]) -> Steps[Optional[str]]:
    run.fate = lambda sender, _, raw: LOST if run.leads(sender) else DELIVERED
    return (yield from run.new_leader(replicas, 3 * run.election_wait))


def _figure_8(run: ScriptedRun, backlog: int, reads: bool = False) -> Steps[None]:
    first = yield from begin(run)
    yield from run.wait(0.6)
    run.partition(run.others(first))
    put = run.ask("put", KEY, first, client=1)
    fill_log(run, first, backlog)
    rival = yield from _mute_next_leader(run, run.others(first))
    if rival is None:
        return
    fill_log(run, rival, 1)
    bystander, *voters = run.others(first, rival)
    # Only the first leader can win here. It gives its old entry to a majority.
    run.partition([first, *voters])
    yield from run.until(lambda: not run.leads(first), REPLY_TIMEOUT)
    yield from run.until(lambda: run.leads(first), 5 * run.election_wait)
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
    with contextlib.suppress(Stalled):
        yield from _figure_8(run, SEQPACKET_BACKLOG if run.dialect.name == "seqpacket" else BACKLOG)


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
