"""Scenarios in which a replica must not win an election."""

from typing import List, Sequence

from .journal import DELIVERED, HELD, LOST, REPEATED
from .scripted import REPLY_TIMEOUT, ScriptedRun, Steps
from .steps import (KEY, SETTLING_WAIT, begin, favor, fill, fill_log, read, write,
                    write_to_bare_majority)


def _offer_election(run: ScriptedRun, leader: str, outdated: Sequence[str]) -> Steps[None]:
    """Lets two outdated replicas ask a third one for its vote, and reads at the winner.

    At first the voter still gets heartbeats, so that it does not become a candidate itself.
    """
    yield from run.wait(0.6)
    voter = run.others(leader, *outdated)[0]
    majority = [*outdated, voter]
    run.partition([leader, voter], majority)
    yield from run.new_leader(majority, run.election_wait)
    run.partition(majority)
    yield from read(run, majority)


def stale_candidate(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    outdated = run.others(leader)[:2]
    majority = run.others(*outdated)
    run.partition(majority)
    leader = yield from write(run, majority)
    yield from _offer_election(run, leader, outdated)


def missed_entry(run: ScriptedRun) -> Steps[None]:
    voter, (candidate, outdated) = yield from write_to_bare_majority(run)
    yield from read(run, (yield from favor(run, candidate, [outdated, voter])))


def longer_log(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    follower, *majority = run.others(leader)
    outdated = [leader, follower]
    run.partition(outdated, majority)
    fill_log(run, leader)
    yield from fill(run, majority)
    # The old leader learns the new term from the replies, but gets no entries.
    run.partition(outdated, majority, *([leader, it] for it in majority if not run.leads(it)))
    yield from run.until(lambda: not run.leads(leader), REPLY_TIMEOUT)
    run.partition(majority)
    yield from _offer_election(run, (yield from write(run, majority)), outdated)


def _campaigns(run: ScriptedRun, candidate: str, voter: str) -> int:
    """Followers send each other only requests for votes."""
    return sum(message[:2] == (candidate, voter) for message in run.held)


def _hold_candidates(run: ScriptedRun, everyone: bool) -> Steps[List[str]]:
    """Holds back the requests of two candidates with complete logs. Returns them, then the rest.

    Some voters refuse while they have a leader. With `everyone`, they lose it too.
    """
    leader = yield from begin(run)
    yield from run.wait(0.6)
    first, second, *voters = run.others(leader)
    run.partition([leader] if everyone else [leader, *voters])
    run.fate = lambda sender, _, raw: HELD if sender in (first, second) else DELIVERED
    yield from run.until(
        lambda: _campaigns(run, first, second) and _campaigns(run, second, first),
        2 * run.election_wait)
    yield from run.wait(SETTLING_WAIT / 5)
    return [first, second, *voters, leader]


def _use_both(run: ScriptedRun, rivals: Sequence[str]) -> Steps[None]:
    if (yield from run.until(lambda: all(map(run.leads, rivals)), REPLY_TIMEOUT)):
        for kind in ("put", "get"):
            for client, rival in enumerate(rivals):
                yield from run.wait(REPLY_TIMEOUT, run.ask(kind, KEY, rival, client))


def double_vote(run: ScriptedRun) -> Steps[None]:
    for everyone, in_turn in ((False, False), (False, True), (True, False)):
        first, second, *voters = yield from _hold_candidates(run, everyone)
        run.partition([first, *voters], [second, *voters])
        run.release([first], voters)
        if in_turn:
            # The appends of the winner must not make the voters forget their votes.
            yield from run.new_leader([first], 3 * SETTLING_WAIT)
            yield from run.wait(SETTLING_WAIT / 5)
        run.release([second], voters)
        yield from _use_both(run, [first, second])
    # Each has one voter, and asks its rival, which has voted for itself.
    first, second, *voters = yield from _hold_candidates(run, False)
    rivals = [first, second]
    run.partition([first, voters[0]], [second, voters[1]], rivals)
    run.fate = lambda sender, to, _: LOST if run.leads(sender) and to in rivals else DELIVERED
    run.release([first], [second, voters[0]])
    run.release([second], [first, voters[1]])
    if (yield from run.until(lambda: all(map(run.leads, rivals)), REPLY_TIMEOUT)):
        run.partition([first, *voters], [second, *voters])
        yield from _use_both(run, rivals)
    run.heal()
    yield from read(run)


def _try_winner(run: ScriptedRun, minority: Sequence[str], seconds: float) -> Steps[None]:
    """If a leader appears in the minority, lets it reach the others, and reads there."""
    if (yield from run.until(lambda: any(map(run.leads, minority)), seconds)):
        winner = next(filter(run.leads, minority))
        run.heal()
        yield from run.wait(REPLY_TIMEOUT, run.ask("put", run.new_key(), winner))
        yield from run.wait(REPLY_TIMEOUT, run.ask("get", KEY, winner))


def minority_election(run: ScriptedRun) -> Steps[None]:
    minority = run.others((yield from begin(run)))[:2]
    majority = run.others(*minority)
    run.partition(minority, majority)
    run.interfere("messages between %s and %s arrive twice" % tuple(minority),
                  lambda sender, _, raw: REPEATED if sender in minority else DELIVERED)
    yield from write(run, majority)
    yield from _try_winner(run, minority, run.election_wait)
    run.partition(majority)
    yield from read(run, majority)


def split_vote(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    yield from run.wait(0.6)
    first, second, *majority = *run.others(leader), leader
    run.partition([first, majority[0]], [second, majority[1]])
    yield from run.wait(run.election_wait)
    run.partition(majority)
    yield from write(run, majority)
    # Each has had one vote in an earlier term, and now gets that of the other.
    run.partition([first, second], majority)
    yield from _try_winner(run, [first, second], run.election_wait)
    run.partition(majority)
    yield from read(run, majority)


def late_vote(run: ScriptedRun) -> Steps[None]:
    leader = yield from begin(run)
    yield from run.wait(0.6)
    candidate, voter = run.others(leader)[:2]
    majority = run.others(candidate)
    run.partition(majority)
    run.fate = lambda sender, to, _: HELD if sender == candidate else DELIVERED
    yield from run.until(lambda: _campaigns(run, candidate, voter), 2 * run.election_wait)
    yield from run.wait(SETTLING_WAIT / 5)
    run.fate = lambda sender, to, _: (
        HELD if candidate in (sender, to) and not run.leads(sender) else DELIVERED)
    run.release([candidate], majority)
    yield from run.wait(2 * SETTLING_WAIT)
    run.fate = lambda sender, to, _: HELD if sender == candidate else DELIVERED
    yield from write(run, majority)
    # Now the candidate's term overtakes that of the majority.
    enough = _campaigns(run, candidate, voter) + 2
    yield from run.until(lambda: _campaigns(run, candidate, voter) >= enough, 2 * run.election_wait)
    run.release(majority, [candidate])
    yield from _try_winner(run, [candidate], REPLY_TIMEOUT)
    run.heal()
    yield from read(run)
