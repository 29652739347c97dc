"""Scenarios that lead five replicas into the situations in which the classic mistakes show.

They do not understand the messages between replicas. They only cut the network, deliver messages
again, and send requests, so every correct implementation passes, whatever its timing.
"""

from typing import Callable, Dict, List, NamedTuple, Sequence

from .linearizability import check_history
from .results import history
from .scripted import REPLY_TIMEOUT, ScriptedRun, Steps

# The key that shows the mistake, and one that only fills the logs.
KEY, FILLER = "color", "filler"
# The time for an election that a correct implementation may refuse, in seconds.
ELECTION_WAIT = 4.0
# More entries than a new leader appends with its first puts.
UNCOMMITTED_PUTS = 8
# The time in which messages that are on the way usually arrive.
SETTLING_WAIT = 0.1


def _write(run: ScriptedRun, replicas: Sequence[str] = ()) -> Steps[str]:
    """Puts the key, and returns the leader.

    A put without an ok may take effect at any time, and so could excuse an old value. Therefore
    the leader is first found with another key.
    """
    yield from run.complete("put", FILLER, replicas)
    return (yield from run.complete("put", KEY, replicas))


def _read(run: ScriptedRun, replicas: Sequence[str]) -> Steps[None]:
    """Gets the key after a put, so that the mistake of `first_read` does not show here."""
    yield from run.complete("put", FILLER, replicas)
    yield from run.complete("get", KEY, replicas)


def _begin(run: ScriptedRun) -> Steps[str]:
    """Puts the key, gives all followers time to apply that, and returns the leader."""
    yield from _write(run)
    yield from run.wait(0.6)
    return (yield from run.complete("put", FILLER))


def _confirmations(run: ScriptedRun, leader: str) -> int:
    """The number of followers that have sent something after they got the key in plain text."""
    informed, replied = set(), set()
    for sender, receiver, raw in run.recent:
        if sender == leader and KEY.encode() in raw:
            informed.add(receiver)
        elif sender in informed:
            replied.add(sender)
    return len(replied)


def _write_and_isolate(run: ScriptedRun, leader: str) -> Steps[List[str]]:
    """Puts the key, and cuts off the leader before it can announce the commit. Returns the rest."""
    yield from run.wait(SETTLING_WAIT)
    run.recent.clear()
    put = run.ask("put", KEY, leader)
    for _ in run.wait(REPLY_TIMEOUT, put):
        if _confirmations(run, leader) >= 2:
            break
        yield
    run.partition(run.others(leader))
    yield from run.wait(SETTLING_WAIT, put)
    if put.outcome != "ok":
        # The two followers had replied to something else. The next best moment is that of an ok.
        run.heal()
        leader = yield from run.complete("put", KEY)
        run.partition(run.others(leader))
    return run.others(leader)


def _fill_log(run: ScriptedRun, leader: str) -> None:
    for _ in range(UNCOMMITTED_PUTS):
        run.ask("put", FILLER, leader, client=1)


def _offer_election(run: ScriptedRun, leader: str, voter: str,
                    outdated: Sequence[str]) -> Steps[None]:
    """Lets two outdated replicas ask a third one for its vote, and reads at the winner.

    At first the voter still gets heartbeats, so that it does not become a candidate itself.
    """
    majority = [*outdated, voter]
    run.partition([leader, voter], majority)
    yield from run.new_leader(majority, ELECTION_WAIT)
    run.partition(majority)
    yield from _read(run, majority)


def deposed_leader(run: ScriptedRun) -> Steps[None]:
    leader = yield from _begin(run)
    follower, *majority = run.others(leader)
    run.partition([leader, follower], majority)
    yield from _write(run, majority)
    gets = [run.ask("get", KEY, replica, client=1) for replica in (leader, follower)]
    yield from run.wait(REPLY_TIMEOUT, *gets)
    run.heal()
    yield from run.wait(REPLY_TIMEOUT, *gets)
    yield from run.complete("get", KEY)


def minority_write(run: ScriptedRun) -> Steps[None]:
    leader = yield from _begin(run)
    follower, *majority = run.others(leader)
    run.partition([leader, follower], majority)
    put = run.ask("put", KEY, leader, client=1)
    yield from run.wait(SETTLING_WAIT, put)
    yield from run.wait(REPLY_TIMEOUT, put, run.ask("get", KEY, leader, client=2))
    yield from _read(run, majority)
    # The old leader must not acknowledge the put when another entry is committed in its place.
    run.heal()
    yield from run.wait(REPLY_TIMEOUT, put)
    yield from run.complete("get", KEY)


def stale_candidate(run: ScriptedRun) -> Steps[None]:
    leader = yield from _begin(run)
    outdated = run.others(leader)[:2]
    majority = run.others(*outdated)
    run.partition(majority)
    leader = yield from _write(run, majority)
    yield from _offer_election(run, leader, run.others(leader, *outdated)[0], outdated)


def longer_log(run: ScriptedRun) -> Steps[None]:
    leader = yield from _begin(run)
    follower, *majority = run.others(leader)
    outdated = [leader, follower]
    run.partition(outdated, majority)
    _fill_log(run, leader)
    leader = yield from _write(run, majority)
    yield from _offer_election(run, leader, run.others(leader, *outdated)[0], outdated)


def diverged_log(run: ScriptedRun) -> Steps[None]:
    first = yield from _begin(run)
    follower, *majority = run.others(first)
    diverged = [first, follower]
    run.partition(diverged, majority)
    _fill_log(run, first)
    yield from _write(run, majority)
    for _ in range(UNCOMMITTED_PUTS):
        yield from run.complete("put", FILLER, majority)
    run.heal()
    yield from run.wait(1.0)
    leader = yield from run.complete("get", KEY)
    if leader not in diverged:
        # The voter misses a put, so only one of the repaired replicas can win the election.
        voter = run.others(leader, *diverged)[0]
        run.partition([leader, *diverged])
        yield from run.complete("put", FILLER, [leader, *diverged])
        run.partition([voter, *diverged])
        yield from _read(run, [voter, *diverged])


def repeated_put(run: ScriptedRun) -> Steps[None]:
    leader = yield from _write(run)
    put = run.counters.operations[-1]
    yield from run.complete("put", KEY, client=1)
    for replicas in (run.identities, run.others(leader)):
        if leader not in replicas:
            run.partition(replicas)
        leader = yield from run.complete("put", FILLER, replicas, client=1)
        run.repeat('the put of "%s" arrives again at %s, with the same MID' % (put.value, leader),
                   [run.copy_of(put, leader)])
        yield from run.complete("put", FILLER, replicas, client=1)
        yield from run.complete("get", KEY, replicas, client=1)


def late_append(run: ScriptedRun) -> Steps[None]:
    yield from _begin(run)
    run.recent.clear()
    leader = yield from run.complete("put", FILLER)
    late = [message for message in run.recent if message[0] == leader]
    followers = yield from _write_and_isolate(run, leader)
    run.repeat("%d earlier messages of %s arrive again" % (len(late), leader), late)
    yield from _read(run, followers)


def first_read(run: ScriptedRun) -> Steps[None]:
    leader = yield from _begin(run)
    followers = yield from _write_and_isolate(run, leader)
    successor = yield from run.new_leader(followers, 2 * ELECTION_WAIT)
    if successor:
        # This get arrives before the replies to the new leader's first message.
        yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, successor, client=1))
    yield from run.complete("get", KEY, followers)


class Scenario(NamedTuple):
    """`hint` names the usual cause of a wrong value. If chance can hide the mistake, the script
    runs for several `rounds`.
    """

    script: Callable[[ScriptedRun], Steps[None]]
    description: str
    hint: str
    rounds: int = 1

    def play(self, run: ScriptedRun) -> Steps[None]:
        yield from self.script(run)
        for _ in range(self.rounds - 1):
            if check_history(history(run.counters.operations, trusts_redirects=False)):
                return
            run.heal()
            yield from self.script(run)


SCENARIOS: Dict[str, Scenario] = {
    "deposed-leader": Scenario(
        deposed_leader, "reads at a leader that has been replaced",
        "Before a read, a majority must confirm that the leader still leads (Raft, 8)."),
    "first-read": Scenario(
        first_read, "a get is the first request of a new leader",
        "A new leader commits an entry of its own term before it answers a get (Raft, 8).",
        rounds=3),
    "minority-write": Scenario(
        minority_write, "a put at a leader that reaches only one follower",
        "Apply and acknowledge a put only when its own entry is committed (Raft, 5.3)."),
    "stale-candidate": Scenario(
        stale_candidate, "replicas that have missed a put ask for votes",
        "Vote only for a candidate whose log is at least as up to date as yours (Raft, 5.4.1).",
        rounds=2),
    "longer-log": Scenario(
        longer_log, "replicas with a longer but older log ask for votes",
        "A vote compares the terms of the last entries first, then the lengths (Raft, 5.4.1).",
        rounds=2),
    "diverged-log": Scenario(
        diverged_log, "a replica whose log had to be repaired becomes the leader",
        "A follower checks the term of the previous entry, and replaces conflicts (Raft, 5.3)."),
    "repeated-put": Scenario(
        repeated_put, "a put arrives again after a newer one",
        "All replicas remember the MIDs that they have applied, and skip repetitions (Raft, 8)."),
    "late-append": Scenario(
        late_append, "an old append arrives after a newer one",
        "A follower cuts its log only at an entry with another term (Raft, figure 2).", rounds=3),
}
