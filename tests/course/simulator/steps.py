"""The steps that several scenarios share. They work with any format of messages."""

from typing import List, Sequence, Tuple

from . import contents
from .scripted import REPLY_TIMEOUT, ScriptedRun, Steps

# The key that shows most mistakes.
KEY = "color"
# More entries than a new leader appends with its first puts.
UNCOMMITTED_PUTS = 8
# The time in which messages that are on the way usually arrive.
SETTLING_WAIT = 0.1
AUDITED_KEYS = 16


def fill(run: ScriptedRun, replicas: Sequence[str] = ()) -> Steps[str]:
    """Puts a new key, and returns the leader."""
    return (yield from run.complete("put", run.new_key(), replicas))


def write(run: ScriptedRun, replicas: Sequence[str] = ()) -> Steps[str]:
    """Puts the key, and returns the leader.

    A put without an ok may take effect at any time, and so could excuse an old value. Therefore
    the leader is first found with another key.
    """
    yield from fill(run, replicas)
    return (yield from run.complete("put", KEY, replicas))


def read(run: ScriptedRun, replicas: Sequence[str] = ()) -> Steps[str]:
    """Gets the key after a put, so that the mistake of `first_read` does not show here."""
    yield from fill(run, replicas)
    return (yield from run.complete("get", KEY, replicas))


def audit(run: ScriptedRun, replicas: Sequence[str] = ()) -> Steps[None]:
    """Also gets the latest other keys, in case a single entry was skipped."""
    leader = yield from read(run, replicas)
    keys = dict.fromkeys(it.key for it in run.counters.operations if it.outcome == "ok")
    yield from run.wait(REPLY_TIMEOUT, *(
        run.ask("get", key, leader, client=1) for key in list(keys)[-AUDITED_KEYS:]))


def begin(run: ScriptedRun) -> Steps[str]:
    """Overwrites and reads the key, so that no fault is blamed if that fails. Then gives all
    followers time to apply it, and returns the leader.
    """
    run.heal()
    yield from write(run)
    yield from run.complete("put", KEY)
    yield from run.complete("get", KEY)
    yield from run.wait(0.6)
    return (yield from fill(run))


def fill_log(run: ScriptedRun, leader: str, count: int = UNCOMMITTED_PUTS) -> None:
    for _ in range(count):
        run.ask("put", run.new_key(), leader, client=1)


def _confirmations(run: ScriptedRun, leader: str, value: str) -> int:
    """The number of followers that have sent something after they visibly got the value."""
    informed, replied = set(), set()
    for sender, receiver, raw in run.recent:
        if sender == leader and contents.contains(raw, value):
            if run.network.connects(sender, receiver):
                informed.add(receiver)
        elif sender in informed:
            replied.add(sender)
    return len(replied)


def write_and_isolate(run: ScriptedRun, leader: str, group: Sequence[str]) -> Steps[List[str]]:
    """Puts the key, and cuts off the leader before it can announce the commit. Returns the rest."""
    yield from run.wait(SETTLING_WAIT)
    run.recent.clear()
    put = run.ask("put", KEY, leader)
    yield from run.until(
        lambda: put.outcome or _confirmations(run, leader, str(put.value)) >= 2, REPLY_TIMEOUT)
    run.partition([replica for replica in group if replica != leader])
    yield from run.wait(SETTLING_WAIT, put)
    if put.outcome != "ok":
        # The two followers had replied to something else. The next best moment is that of an ok.
        run.partition(group)
        leader = yield from run.complete("put", KEY, group)
        run.partition([replica for replica in group if replica != leader])
    return [replica for replica in group if replica != leader]


def favor(run: ScriptedRun, candidate: str, voters: Sequence[str]) -> Steps[List[str]]:
    """Lets only the candidate reach a majority, until it wins or its time is over. Then also
    connects the two voters with each other, and returns all three.
    """
    run.partition(*([candidate, voter] for voter in voters))
    yield from run.new_leader([candidate], 2 * run.election_wait)
    majority = [candidate, *voters]
    run.partition(majority)
    return majority


def write_to_bare_majority(run: ScriptedRun) -> Steps[Tuple[str, List[str]]]:
    """Returns a follower that has the last put but not its commit, and two that lack only it."""
    leader = yield from begin(run)
    yield from run.wait(0.6)
    outdated = run.others(leader)[:2]
    run.partition(run.others(*outdated))
    followers = yield from write_and_isolate(run, leader, run.others(*outdated))
    return followers[0], outdated


def hand_over(run: ScriptedRun, successor: str, helper: str = "") -> Steps[List[str]]:
    """Lets two replicas miss a put, and leaves them with the successor, so that only it can win.
    Returns these three. `helper` is not among them.
    """
    leader = yield from fill(run)
    current = list(dict.fromkeys([successor, leader, helper or leader, *run.others()]))[:3]
    run.partition(current)
    yield from fill(run, current)
    majority = [successor, *run.others(*current)]
    run.partition(majority)
    yield from fill(run, majority)
    return majority
