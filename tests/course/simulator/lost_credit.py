"""Explains in ten lines why a run that has passed gets partial or no credit."""

import statistics
from collections import Counter
from typing import Callable, Dict, List, NamedTuple, Optional, Sequence, Tuple

from . import contents, unanswered
from .checks import NO_CREDIT, TIER_TITLES
from .client import Operation
from .dialect import thresholds
from .evidence import Evidence, Focus, end_of, listed
from .explanation import LINES, Explanation, overflow, printable, timed
from .journal import ARRIVED, DOWN, Message, fields_of
from .simulation import Simulation
from .unanswered import Unanswered, counted

FULL_CREDIT = 1
TYPES_SHOWN = 4


class Account(NamedTuple):
    """What one grade has counted, and the lines about it, the most important first."""

    amount: str
    lines: List[str]
    focus: Focus
    key: Optional[str] = None


def explain(simulation: Simulation, tiers: Sequence[Tuple[str, int]]) -> Optional[Explanation]:
    """None if all grades have full credit. The worst grade is first, and the picture shows it."""
    reached = dict(tiers)
    lost = sorted((name for name in ACCOUNTS if reached[name] > FULL_CREDIT),
                  key=lambda name: -reached[name])
    if not lost:
        return None

    evidence = Evidence(simulation)
    accounts = [ACCOUNTS[name](simulation, evidence) for name in lost]
    # The grades take turns until the lines are used up.
    turns = sorted((rank, number) for number, account in enumerate(accounts)
                   for rank in range(len(account.lines)))
    shares = Counter(number for _, number in turns[:LINES - len(lost)])

    lines = []
    for number, (name, account) in enumerate(zip(lost, accounts)):
        limit = thresholds(simulation.config, simulation.dialect)[name][FULL_CREDIT]
        lines.append("%s credit for %s: %s. Full credit needs less than %s." % (
            "No" if reached[name] == NO_CREDIT else "Partial", TIER_TITLES[name].lower(),
            account.amount, _milliseconds(limit) if name == "median_latency" else "%g" % limit))
        lines += account.lines[:shares[number]]

    focus = accounts[0].focus
    return Explanation(printable(lines), focus.time, focus.time, focus.lane, accounts[0].key,
                       focus, has_passed=True)


def _milliseconds(seconds: float) -> str:
    return "%.1f ms" % (1000 * seconds)


def _failures(simulation: Simulation, evidence: Evidence) -> Account:
    failed = [it for it in evidence.operations if it.outcome == "fail"]
    waiting = [it for it in evidence.operations if it.outcome is None]
    amount = "%d" % (len(failed) + len(waiting))

    about_fails = []
    if failed:
        about_fails = [
            "Seen: %s sent %s, from %.3f s to %.3f s." % (
                listed({str(it.replier) for it in failed}), counted(len(failed), "fail"),
                end_of(failed[0]) - simulation.started, end_of(failed[-1]) - simulation.started),
            "Rule: Each fail counts. A redirect also makes the client ask again, and is free."]
    if not waiting:
        moment = end_of(failed[0]) if failed else simulation.ended
        return Account(amount, about_fails, Focus(moment, None, "first fail"))

    requests = Unanswered(evidence, waiting, simulation.started, simulation.ended)
    largest, *others = ("Seen: " + fact for fact in requests.facts())
    lines = [largest, timed(simulation, requests.story()), *others]
    if full := overflow(simulation):
        lines.insert(1, "Seen: " + full)
    if simulation.ended_early:
        lines.append("Seen: The run was stopped early, because of the number of messages.")
    elif list(requests.groups) != [unanswered.KILLED]:
        lines.append("Rule: " + unanswered.RULE)

    if len(failed) > len(waiting):
        return Account(amount, about_fails + lines, Focus(end_of(failed[0]), None, "first fail"))
    example = requests.example
    return Account(amount, lines + about_fails,
                   Focus(example.invoked, example.replica, "no reply"), example.key)


def _messages(simulation: Simulation, evidence: Evidence) -> Account:
    messages = evidence.between(0, float("inf"))
    types = Counter("%.40s" % contents.kind_of(it[3]) for it in messages)
    which = "The last %d by type" % len(messages) if evidence.journal.omitted else "By type"
    lines = ["Seen: %s: %s." % (which, ", ".join(
        "%s %d (%.0f %%)" % (name, count, 100 * count / len(messages))
        for name, count in types.most_common(TYPES_SHOWN)) or "none")]

    seconds = Counter(int(it[0] - simulation.started) for it in messages)
    busiest, most = max(seconds.items(), key=lambda it: it[1], default=(0, 0))
    lines.append("Seen: A typical second had %d. The busiest had %d, and began at %d s." % (
        statistics.median_low(seconds.values() or [0]), most, busiest))
    idle = int(simulation.schedule.start_wait) - 1
    if idle > 0 and not evidence.journal.omitted:
        lines.append("Seen: The last second before the first request had %d." % seconds[idle])

    ends = {it.lane: it.time for it in evidence.journal.states if it.kind == DOWN}
    if wasted := sum(it[0] > ends.get(it[2], it[0]) for it in messages):
        lines.append("Seen: %d were for replicas that had been killed." % wasted)
    if simulation.ended_early:
        lines.insert(1, "Seen: They stopped the run after %.1f s." % (
            simulation.ended - simulation.started))
    lines.append("Rule: A broadcast counts once for each receiver, and lost messages count too.")
    return Account("%d" % simulation.messages, lines,
                   Focus(simulation.started + busiest + 0.5, None, "busiest second"))


def _duplicates(simulation: Simulation, evidence: Evidence) -> Account:
    completed = {it.mid: it for it in evidence.operations if it.outcome == "ok"}
    copies: List[Tuple[float, str, Operation]] = []
    for moment, sender, receiver, raw, _ in evidence.journal.messages:
        mid = str(fields_of(raw).get("MID")) if receiver in simulation.clients else ""
        if mid in completed and end_of(completed[mid]) < moment:
            copies.append((moment, sender, completed[mid]))

    amount = "%d" % simulation.counters.duplicates
    rule = "Rule: A request gets one ok, from one replica."
    if not copies:
        return Account(amount, [rule], Focus(simulation.ended, None, "end"))

    moment, sender, request = copies[0]
    same = sum(replica == it.replier for _, replica, it in copies)
    followers = sum(not evidence.leadership(replica, time) for time, replica, _ in copies)
    lines = [
        "Seen: %d came from the replica that had sent the ok, and %d from another. %d came from a "
        "replica that did not lead." % (same, len(copies) - same, followers),
        timed(simulation, (moment, "%s answers %s %s again, %s after the ok of %s" % (
            sender, request.kind, request.mid, _milliseconds(moment - end_of(request)),
            request.replier))),
        rule]
    return Account(amount, lines, Focus(moment, sender, "duplicate"), request.key)


def _stages(evidence: Evidence, request: Operation) -> str:
    """Divides the time of a request at the messages of its replica."""
    replica = str(request.replica)
    end = end_of(request)
    carriers = [it for it in evidence.carriers(request, end) if it[1] == replica]
    sent = carriers or evidence.sent(replica, request.invoked, end)
    if not sent:
        return "%s sent nothing to other replicas in that time." % replica

    first = sent[0][0]
    text = "It waited %s until %s %s" % (
        _milliseconds(first - request.invoked), replica,
        "sent it on" if carriers else "next sent a message to a replica")
    replies = _first_replies(evidence, sent, end)
    if len(replies) < evidence.majority - 1:
        return "%s, and %s more until the reply." % (text, _milliseconds(end - first))

    enough = replies[evidence.majority - 2]
    return "%s, %s until %d receivers had sent something back, and %s more until the reply." % (
        text, _milliseconds(enough - first), evidence.majority - 1, _milliseconds(end - enough))


def _first_replies(evidence: Evidence, sent: List[Message], end: float) -> List[float]:
    """When each receiver of these messages was next heard from, in order."""
    arrivals = {it[2]: it[0] for it in reversed(sent) if it[4] in ARRIVED}
    replies: Dict[str, float] = {}
    for moment, sender, *_ in evidence.received(sent[0][1], sent[0][0], end):
        if moment > arrivals.get(sender, end):
            replies.setdefault(sender, moment)
    return list(replies.values())


def _latency(simulation: Simulation, evidence: Evidence) -> Account:
    def latency(operation: Operation) -> float:
        return end_of(operation) - operation.invoked

    answered = sorted((it for it in evidence.operations if it.outcome), key=latency)
    median = answered[len(answered) // 2]
    lines = [timed(simulation, (median.invoked, "the median request: %s %s at %s -> %s" % (
        median.kind, median.mid, median.replica, median.outcome)))]
    if not evidence.journal.omitted:
        lines.append("Seen: " + _stages(evidence, median))

    groups: Dict[str, List[float]] = {}
    for operation in answered:
        name = operation.kind if operation.outcome == "ok" else str(operation.outcome)
        groups.setdefault(name, []).append(latency(operation))
    lines.append("Seen: The medians: %s." % ", ".join(
        "%s for %s" % (_milliseconds(statistics.median_high(times)), counted(len(times), name))
        for name, times in sorted(groups.items())))
    lines.append("Rule: All replies count. The time includes the simulator, and waiting for a "
                 "processor on a busy machine.")
    return Account(_milliseconds(latency(median)), lines,
                   Focus(median.invoked, median.replica, "median request"), median.key)


ACCOUNTS: Dict[str, Callable[[Simulation, Evidence], Account]] = {
    "failures": _failures, "duplicates": _duplicates, "total_msgs": _messages,
    "median_latency": _latency,
}
