"""Decides from the runs so far which program must run next, or what the result of a seed is."""

import enum
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Union

from .outcome import Harm, Outcome, Symptom
from .plan import Event

OURS, VALKEY, ETCD = "this build", "Valkey", "etcd"
# How many times as long or as often is worse. Anything is worse than nothing.
FACTOR = 10
# The fastest of several transfers varies far less than the longest wait.
SLOW_FACTOR = 3
# A symptom must occur in this many runs of ours, with at most one run without it, and in none of
# as many runs of a release.
REPETITIONS = 3
# A release is given up after this many runs that do not count.
BROKEN_RUNS_MAX = 2
# Shorter waits are not compared: a busy machine causes them, too.
STALL_SECONDS_MIN = 2.0
# Faster transfers are not compared: their time depends more on the machine than on the distance.
SLOW_SECONDS_MIN = 0.4
# No release replaces a hanging leader faster.
ELECTION_SECONDS = 1.0

Runs = Mapping[str, Sequence[Outcome]]
# Why this build may be worse in a symptom than a release, or "".
Prices = Callable[[Symptom, str], str]


class Kind(enum.Enum):
    FAILURE = "FAILED"
    KNOWN_PRICE = "known price"
    PEER_IS_BETTER = "only another server does better"
    NOT_REPEATED = "did not repeat"
    NOT_COMPARED = "no run of a release counts"
    NO_WORSE = "no worse"


class Row(NamedTuple):
    kind: Kind
    symptom: Symptom
    # The program that does better.
    name: str = ""
    # For a known price, what it is paid for.
    reason: str = ""


class Needs(NamedTuple):
    """The verdict needs another run of this program."""

    program: str


def flaws(outcome: Outcome) -> list[Symptom]:
    """The symptoms in which another program could be better."""
    def is_flaw(symptom: Symptom, amount: float) -> bool:
        if symptom.harm is Harm.SLOW:
            return amount >= SLOW_SECONDS_MIN
        if symptom.harm is not Harm.STALLED:
            return True
        is_failover = symptom.action == Event.FROZEN_LEADER.value
        return amount >= (FACTOR * ELECTION_SECONDS if is_failover else STALL_SECONDS_MIN)

    return [symptom for symptom, amount in outcome.amounts.items() if is_flaw(symptom, amount)]


def judge(runs: Runs, releases: Sequence[str], prices: Prices) -> Union[Needs, list[Row]]:
    """One row for each flaw of our first run, and for each loss in a repetition."""
    if not runs.get(OURS):
        return Needs(OURS)
    first, *repetitions = runs[OURS]
    losses = [each for run in repetitions for each in run.amounts if each.harm is Harm.LOST]
    rows = []
    for symptom in dict.fromkeys(flaws(first) + losses):
        if symptom.harm is Harm.LOST:
            row = _judge_loss(symptom, runs, releases)
        else:
            row = _judge_symptom(symptom, runs, releases, prices)
        if isinstance(row, Needs):
            return row
        rows.append(row)
    return rows


def _counting(outcomes: Sequence[Outcome]) -> list[Outcome]:
    return [outcome for outcome in outcomes if not outcome.broken_guarantees]


def _comparable(symptom: Symptom, ours: Outcome, outcomes: Sequence[Outcome]) -> list[Outcome]:
    """A program that refuses what this build stores has less reason to evict. One that has
    completed no transfer has no time for it.
    """
    if symptom.harm is Harm.SLOW:
        return [other for other in _counting(outcomes) if other.amount_like(symptom)]

    def has_done_less(other: Outcome) -> bool:
        return any(each.harm is Harm.REFUSED and not ours.amount_like(each)
                   for each in other.amounts)

    return [other for other in _counting(outcomes)
            if symptom.harm is not Harm.EVICTED or not has_done_less(other)]


def _is_worse(symptom: Symptom, ours: Outcome, theirs: Sequence[Outcome]) -> bool:
    factor = SLOW_FACTOR if symptom.harm is Harm.SLOW else FACTOR
    return symptom in flaws(ours) and all(
        ours.amounts[symptom] >= factor * other.amount_like(symptom) for other in theirs)


def _judge_loss(symptom: Symptom, runs: Runs, releases: Sequence[str]) -> Union[Needs, Row]:
    """A busy machine explains no loss, so a single one fails."""
    for release in releases:
        if not runs.get(release):
            return Needs(release)
        if _counting(runs[release]):
            return Row(Kind.FAILURE, symptom, release)
    return Row(Kind.FAILURE, symptom)


def _judge_symptom(symptom: Symptom, runs: Runs, releases: Sequence[str],
                   prices: Prices) -> Union[Needs, Row]:
    ours = runs[OURS]
    kind = Kind.NOT_COMPARED
    price = None
    for release in releases:
        theirs = _comparable(symptom, ours[0], runs.get(release, ()))
        if len(runs.get(release, ())) - len(theirs) >= BROKEN_RUNS_MAX:
            continue
        if not theirs:
            return Needs(release)
        worse = sum(_is_worse(symptom, run, theirs) for run in ours)
        if not worse:
            kind = Kind.NO_WORSE if kind is Kind.NOT_COMPARED else kind
        elif reason := prices(symptom, release):
            # It fails nothing, so it needs no repetition.
            price = Row(Kind.KNOWN_PRICE, symptom, release, reason)
        elif len(ours) - worse > 1:
            kind = Kind.NOT_REPEATED
        elif len(theirs) < min(worse, REPETITIONS):
            # The programs take turns, so that both see the same load of the machine.
            return Needs(release)
        else:
            return Needs(OURS) if worse < REPETITIONS else Row(Kind.FAILURE, symptom, release)

    # The price hides nothing that another release has left open.
    if price and (kind is Kind.NO_WORSE or len(releases) == 1):
        return price
    return Row(kind, symptom) if kind is Kind.NOT_REPEATED else _beside_peer(symptom, runs, kind)


def _beside_peer(symptom: Symptom, runs: Runs, otherwise: Kind) -> Union[Needs, Row]:
    peer = ETCD if symptom.load == "etcd" else VALKEY
    if not runs.get(peer):
        return Needs(peer)
    theirs = _counting(runs[peer])
    if symptom.harm is Harm.SLOW:
        theirs = _comparable(symptom, runs[OURS][0], theirs)
    if theirs and _is_worse(symptom, runs[OURS][0], theirs):
        return Row(Kind.PEER_IS_BETTER, symptom, peer)
    return Row(otherwise, symptom)
