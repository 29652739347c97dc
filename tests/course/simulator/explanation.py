"""Explains a failed run in ten lines: what went wrong first, what led to it, and the broken rule.

The rule and what was seen are facts. `diagnosis` decides whether they justify a hint.
"""

import json
import re
from collections import Counter
from typing import Any, List, NamedTuple, Optional, Sequence, Tuple

from . import unanswered
from .client import Operation
from .diagnosis import NoProgress, OldValue, of_stall
from .evidence import Evidence, Focus, end_of
from .journal import (DELIVERED, LEADER, MESSAGE_BYTES_MAX, Message, Mistake, Stall, fields_of,
                      type_of)
from .linearizability import NEVER
from .simulation import Simulation
from .unanswered import Unanswered
from .wire import RECEIVE_MAX

LINES = 10
HISTORY_LINES = 7
VALUE_LENGTH = 10
MESSAGE_LENGTH = 160
# In a graded run, a shorter time without an ok may only be a slow election.
STALL_SECONDS = 10.0

ENVELOPE = "A message is one JSON object in UTF-8, with src, dst, leader and type."
IDS = 'src, dst and leader are strings of four hexadecimal digits; "FFFF" is all, or unknown.'
# A part of the description of a mistake, and the rule. The first match counts.
PROTOCOL_RULES = (
    ("did not end on SIGTERM", "A replica exits when it gets SIGTERM."),
    ("exited", "A replica runs until it is killed."),
    ("by signal", "A replica runs until it is killed."),
    ("hello", 'The first message of a replica is {"src": ID, "dst": "FFFF", "leader": "FFFF", '
              '"type": "hello"}.'),
    ("had not connected", "A replica first connects to the Unix socket that has its id as name."),
    ("connection", "A replica keeps its connection open."),
    ("did not accept", "A replica always reads its socket, also while it waits for something."),
    ("matches no pending", "A reply goes to the client that sent the MID. After a redirect or a "
                           "fail, no replica may answer that MID."),
    ("without a MID", "A reply has the MID of its request."),
    ("of an unknown type", "A message to a client has the type ok, redirect or fail."),
    ("without a value", 'The ok to a get has a value, which is "" if the key does not exist.'),
    ("unknown recipient", "dst is the id of a replica or of a client, or FFFF for all replicas."),
    ("bad type", "The type of a message is a string."),
    ("with a bad", IDS),
)
# What shells, Python, Java and Node.js say if a launcher names a file that is not there.
MISSING_FILE = re.compile(r": not found|line \d+: .*No such file|can't open file|jarfile|"
                          r"ClassNotFound|Cannot find module")

FIRST_STEP = ("Build the election next: after a random timeout, a replica asks the others for "
              "their votes. The winner sends heartbeats, and names itself in the field leader "
              "(Raft, 5.2).")
SECOND_STEP = ("Build the requests next: the leader answers a put with ok when a majority has it, "
               "and the other replicas answer with a redirect (Raft, 5.3 and 8).")

Line = Tuple[float, str]


class Explanation(NamedTuple):
    """The text, and what the picture marks. `since` is the time of the first line of history.
    The picture opens at the `focus`, if there is one. A run that `has_passed` has only lost credit.
    """

    lines: List[str]
    time: float
    since: float
    lane: Optional[str] = None
    key: Optional[str] = None
    focus: Optional[Focus] = None
    has_passed: bool = False


def explain(simulation: Simulation, wrong_get: Optional[Operation],
            failed_checks: Sequence[str]) -> Optional[Explanation]:
    """Explains the first failure of a run; None if it has passed."""
    mistake = simulation.journal.mistake
    if wrong_get and not (mistake and mistake.time < end_of(wrong_get)):
        return _wrong_value(simulation, wrong_get)
    if mistake:
        return _protocol(simulation, mistake)
    if simulation.ended_early and failed_checks:
        return _too_many_messages(simulation)
    if not failed_checks:
        return None

    stall = simulation.stall
    if stall and stall.rule:
        return _broken_rule(simulation, stall)
    if stall and stall.requests:
        return _lost_requests(simulation, stall.text, stall.requests)
    return _no_progress(simulation, failed_checks[0])


def printable(lines: Sequence[str]) -> List[str]:
    """A replica's message must not break lines or control the terminal."""
    return ["".join(c if c.isprintable() else ascii(c)[1:-1] for c in line) for line in lines]


def timed(simulation: Simulation, line: Line) -> str:
    return "%9.3f s  %s" % (line[0] - simulation.started, line[1])


def _short(value: Any) -> str:
    if isinstance(value, str) and len(value) > VALUE_LENGTH:
        return json.dumps(value[:VALUE_LENGTH - 2] + "..")
    return "%.40s" % json.dumps(value)


def _excerpt(text: str) -> str:
    if len(text) <= MESSAGE_LENGTH:
        return text
    size = ("at least %d" if len(text) == MESSAGE_BYTES_MAX else "%d") % len(text)
    return "%s... (%s characters)" % (text[:MESSAGE_LENGTH], size)


def _line(operation: Operation) -> Line:
    request = "put " + _short(operation.value) if operation.kind == "put" else "get"
    reply = operation.outcome or "no reply"
    if (operation.kind, reply) == ("get", "ok"):
        reply = _short(operation.result)
    if operation.replier not in (None, operation.replica):
        reply += " from %s" % operation.replier
    if end_of(operation) - operation.invoked > 0.1:
        reply += ", after %.1f s" % (end_of(operation) - operation.invoked)
    return end_of(operation), "client %s: %s at %s -> %s" % (
        operation.client, request, operation.replica, reply)


def _context(simulation: Simulation, until: float, focus: float) -> List[Line]:
    """Faults and new leaders, the most relevant first: those around `focus`, then the latest."""
    faults = [event for event in simulation.journal.events if event[0] <= until]
    leaders = [(change.time, "%s becomes leader" % change.lane)
               for change in simulation.journal.states
               if change.kind == LEADER and change.text and change.time <= until]
    before = [fault for fault in faults if fault[0] <= focus]
    around = before[-1:] + faults[len(before):][:1]
    return around + leaders[-1:] + sorted(faults + leaders, reverse=True)


def _compose(simulation: Simulation, headline: str, history: List[Line], rule: str,
             hint: str = "", facts: Sequence[str] = (), stderr: Sequence[str] = ()) -> Explanation:
    """`history` has the most relevant lines first, beginning with the failure itself."""
    ending = ["stderr: " + _excerpt(line) for line in stderr]
    ending += ["Seen: " + fact for fact in facts] + ["Rule: " + rule]
    ending += ["Hint: " + hint] if hint else []
    kept = sorted(list(dict.fromkeys(history))[:min(HISTORY_LINES, LINES - 1 - len(ending))])
    lines = [headline, *(timed(simulation, line) for line in kept), *ending]
    return Explanation(printable(lines), history[0][0], kept[0][0])


def _wrong_value(simulation: Simulation, get: Operation) -> Explanation:
    earlier = sorted((other for other in simulation.counters.operations if other is not get
                      and other.key == get.key and other.invoked < end_of(get)),
                     key=end_of, reverse=True)
    done = [other for other in earlier if other.outcome == "ok" and end_of(other) < end_of(get)]
    # The last put, or else the last get, that the wrong value contradicts.
    newer = [other for other in done if _value(other) != get.result]
    sources = [other for other in done + earlier
               if other.kind == "put" and other.value == get.result][:1]
    puts = [other for other in newer
            if other.kind == "put" and not (sources and end_of(other) < sources[0].invoked)]
    witness = (puts + newer)[:1]
    if simulation.is_scenario:
        # A request that overlaps the get contradicts nothing.
        witness = [other for other in puts + newer if end_of(other) < get.invoked][:1] or witness
    values = [get.result, *map(_value, witness)]
    # A value that was never put can differ from the right one anywhere.
    texts = [_short(value) if sources else _excerpt(json.dumps(value)) for value in values]
    headline = "Key %s: replica %s returned %s." % (
        get.key, get.replier, " instead of ".join(texts))
    history = [(end_of(get), _line(get)[1] + "   <-- wrong"), *map(_line, witness + sources)]
    history += _context(simulation, end_of(get), end_of((witness + [get])[0]))
    history += map(_line, done)
    facts: List[str] = []
    hint = ""
    focus = None
    if not sources and get.result != "":
        rule = "A get returns a value that was put for its key."
        facts = ["That value was put for the key %s." % put.key
                 for put in simulation.counters.operations
                 if put.kind == "put" and put.value == get.result][:1]
    elif sources and sources[0] not in done and not simulation.is_scenario:
        rule = "A put that takes effect gets its ok before a get returns its value."
        hint = overflow(simulation)
    else:
        rule = "Once a value was acknowledged or read, no later get returns an older one."
        missed = [put for it in witness for put in (it, *earlier)
                  if put.kind == "put" and put.value == _value(it)]
        if missed and not simulation.journal.omitted:
            case = OldValue(Evidence(simulation), get, witness[0], missed[0],
                            simulation.passed_scenarios)
            facts = case.facts(_short(missed[0].value))
            hint, focus = case.cause()
    replies = [moment for moment, _, receiver, _, _ in simulation.journal.messages
               if receiver == get.client and moment <= end_of(get)]
    return _compose(simulation, headline, history, rule, hint, facts)._replace(
        time=max(replies, default=end_of(get)), lane=get.replier, key=get.key, focus=focus)


def overflow(simulation: Simulation) -> str:
    count = sum(replica.endpoint.overflows for replica in simulation.replicas.values())
    return ("The simulator's sockets were full and lost %d messages, perhaps also replies. Send "
            "fewer or smaller messages at once." % count if count else "")


def _value(operation: Operation) -> Any:
    return operation.value if operation.kind == "put" else operation.result


def _protocol_hint(simulation: Simulation, mistake: Mistake, error: str) -> str:
    dialect = simulation.dialect
    if dialect.name == "seqpacket" and len(mistake.about.encode()) >= RECEIVE_MAX:
        return "The message was cut off after %d bytes. Send fewer entries at once." % RECEIVE_MAX
    if re.search("message too long|EMSGSIZE", error, re.IGNORECASE):
        return ("A datagram has at most 65,507 bytes, and on macOS 9,216 unless you raise "
                "SO_SNDBUF. Send fewer entries at once.")
    if "not JSON" in mistake.what:
        try:
            json.loads(mistake.about)
        except (ValueError, RecursionError) as reason:
            return "%s." % reason
    if mistake.about or simulation.replicas[mistake.replica].endpoint.connected:
        return ""
    if MISSING_FILE.search(error):
        return ('Replicas start in a temporary directory. A script finds the files beside it in '
                '"$(dirname "$0")".')
    hint = "The dialect was %s, with the arguments %sID OTHER-ID...; see --dialect." % (
        dialect.name, "PORT " if dialect.has_hello else "")
    if "first message" in mistake.what:
        hint += " A replica also fails if another one sends to it before it has started."
    return hint


def _protocol(simulation: Simulation, mistake: Mistake) -> Explanation:
    what = mistake.what.replace("it was sent its first message", "the first message for it arrived")
    if simulation.dialect.has_hello:
        what = what.replace("had not connected", "had sent no hello")
    rule = next((rule for part, rule in PROTOCOL_RULES if part in what), ENVELOPE)
    process = simulation.replicas[mistake.replica].process
    error = process.errors.last_error() if process and not mistake.about else ""
    hint = _protocol_hint(simulation, mistake, error)
    last = "sends " + _excerpt(mistake.about) if mistake.about else what
    stderr = process.errors.last_lines() if process and error else []
    if len(stderr) == 1:
        last += "; stderr: " + _excerpt(stderr.pop())
    history = [(mistake.time, "%s %s" % (mistake.replica, last))]
    history += [_line(operation) for operation in simulation.counters.operations
                if operation.mid in mistake.about]
    received = [message for message in simulation.journal.messages
                if message[2] == mistake.replica and message[0] <= mistake.time and not message[4]]
    history += [(moment, "%s receives %s" % (receiver, _excerpt(raw.decode("utf-8", "replace"))))
                for moment, _, receiver, raw, _ in received[-2:]]
    history += _context(simulation, mistake.time, mistake.time)
    headline = "Replica %s: %s." % (mistake.replica, what)
    return _compose(simulation, headline, history, rule, hint, stderr=stderr)._replace(
        lane=mistake.replica)


def _frequent_types(messages: Sequence[Message]) -> str:
    types = Counter(type_of(fields_of(message[3])) for message in messages)
    return "The most frequent types: " + ", ".join("%s (%d)" % it for it in types.most_common(3))


def _too_many_messages(simulation: Simulation) -> Explanation:
    end = simulation.ended
    return _compose(
        simulation, "The replicas sent too many messages.",
        [(end, "the run is stopped"), *_context(simulation, end, end)],
        "A run ends after %d messages between replicas." % simulation.config.max_packets,
        facts=[_frequent_types(Evidence(simulation).between(0, NEVER))])


def _broken_rule(simulation: Simulation, stall: Stall) -> Explanation:
    headline = "Failed: %s." % stall.text
    if stall.requests:
        last = max(stall.requests, key=end_of)
        explanation = _compose(simulation, headline, [_line(last), *map(_line, stall.requests)],
                               stall.rule, stall.hint)
        return explanation._replace(lane=last.replier, key=last.key, since=stall.since)

    messages = [it for it in Evidence(simulation).between(stall.since, NEVER)
                if it[1] in stall.replicas and it[2] in stall.replicas]
    history = [(moment, "%s sends %s" % (sender, _excerpt(raw.decode("utf-8", "replace"))))
               for moment, sender, _, raw, _ in messages[:1]]
    history += [event for event in simulation.journal.events if event[0] >= stall.since]
    history += [(simulation.ended, "the run ends")]
    explanation = _compose(simulation, headline, history, stall.rule, stall.hint,
                           [_frequent_types(messages)])
    return explanation._replace(focus=Focus(history[0][0], None))


def _lost_requests(simulation: Simulation, check: str, lost: Sequence[Operation]) -> Explanation:
    """Explains requests without an ok, in a run in which the replicas have answered others."""
    requests = Unanswered(Evidence(simulation), lost, simulation.started, simulation.ended)
    first = requests.example
    # What followed the request matters as much as what led to it.
    context = dict.fromkeys(_context(simulation, simulation.ended, first.invoked))
    history = [requests.story(), *sorted(context, key=lambda it: abs(it[0] - first.invoked))]
    hint = overflow(simulation) or (requests.hint() if simulation.is_scenario else "")
    explanation = _compose(simulation, "Failed: %s." % check, history[:5], unanswered.RULE, hint,
                           requests.facts()[:3])
    return explanation._replace(lane=first.replica, key=first.key,
                                focus=Focus(first.invoked, first.replica, "no reply"))


def _next_step(simulation: Simulation, evidence: Evidence) -> str:
    """What to build, if the program has answered nothing but `fail`."""
    if {operation.outcome for operation in evidence.operations} - {None} != {"fail"}:
        return ""
    if not simulation.messages:
        return FIRST_STEP
    # One leader, which all the others have named.
    has_leader = evidence.shows_elections and len(evidence.leaderships) == 1 and all(
        fields_of(message[3]).get("leader") == evidence.leaderships[0].replica
        for message in evidence.between((simulation.started + simulation.ended) / 2, NEVER))
    return SECOND_STEP if has_leader and not evidence.journal.omitted else ""


def _start_of_stall(evidence: Evidence, stall: Optional[Stall], since: float) -> Focus:
    """The first moment of a stall that has something to show."""
    if stall and stall.hint:
        for request in evidence.operations:
            if request.invoked >= since and request.outcome is None:
                return Focus(request.invoked, request.replica, "no reply")
        for leadership in evidence.leaderships:
            if leadership.start >= since:
                return Focus(leadership.start, leadership.replica, "new leader")

    moments = (it[0] for it in evidence.between(since, NEVER) if it[4] == DELIVERED)
    return Focus(next(moments, since), None, "no progress")


def _misdirected_reply(simulation: Simulation) -> str:
    """Describes the last reply that went to a replica, or that led a client in a circle."""
    if any(operation.outcome == "ok" for operation in simulation.counters.operations):
        return ""  # Replicas may pass replies on, and a leader may redirect to itself.
    for _, sender, receiver, raw, _ in reversed(simulation.journal.messages):
        fields = fields_of(raw) if b'"MID"' in raw else {}
        kind, leader = fields.get("type"), fields.get("leader")
        if kind in ("ok", "redirect") and receiver in simulation.replicas:
            return "%s sent its %s to replica %s. The dst of a reply is the src of the request." % (
                sender, kind, receiver)
        if kind == "redirect" and leader == sender:
            return "%s redirected a client to itself, and no request got an ok." % sender
    return ""


def _no_progress(simulation: Simulation, check: str) -> Explanation:
    end, headline = simulation.ended, "Failed: %s." % check
    operations = simulation.counters.operations
    waiting = [operation for operation in operations if operation.outcome is None]
    if "messages between replicas" in check or not operations:
        return _compose(simulation, headline, [(end, "the run ends")],
                        "Every put is sent to other replicas, through the simulator.")
    stall = simulation.stall
    if stall and stall.is_busy:
        return _compose(simulation, "No verdict: %s." % check, [(end, "the run ends")],
                        "Time counts only while the machine keeps up. Try again with less load.",
                        facts=["The simulator itself was delayed again and again."])
    last_ok = max((end_of(it) for it in operations if it.outcome == "ok"), default=0.0)
    if stall:
        since = stall.since
        operations = [operation for operation in operations if operation.invoked >= since]
        first = (operations + [it for it in waiting if it.invoked >= since])[-1]
    elif waiting and "unanswered" in check and end - last_ok < STALL_SECONDS:
        return _lost_requests(simulation, check, waiting)
    else:
        # The first request after the last ok, if the replicas have stopped answering.
        later = [it for it in operations if it.invoked > last_ok and end - last_ok >= STALL_SECONDS]
        first = (later + operations)[0]
        since = first.invoked
    history = [(end_of(first), "%s (key %s)" % (_line(first)[1], first.key))]
    history += _context(simulation, end, first.invoked)
    evidence = Evidence(simulation)
    facts, hint = of_stall(evidence, stall.replicas if stall else simulation.running, since, end)
    outcomes = Counter(operation.outcome or "no reply" for operation in operations)
    facts.append(
        "The requests got: %s." % ", ".join("%s (%d)" % it for it in outcomes.most_common()))
    if any(b"}{" in getattr(it.endpoint, "buffer", b"")
           or getattr(it.endpoint, "buffer", b"").rstrip().endswith(b"}")
           for it in simulation.replicas.values()):
        hint = "In the dialect stream, each message must end with } and a line feed."
    elif step := _next_step(simulation, evidence):
        hint = step
    elif not stall:
        hint = overflow(simulation) or (hint if end - last_ok >= STALL_SECONDS else "")
    elif not hint:
        hint = stall.hint or NoProgress(
            evidence, stall.replicas, stall.since, end, simulation.passed_scenarios).hint()
    if misdirected := _misdirected_reply(simulation):
        facts.append(misdirected)
    rule = "While a majority is connected, it elects a leader, keeps it, and answers requests."
    # The cause of a stall is in the messages before the request, such as those of an election.
    return _compose(simulation, headline, history, rule, hint, facts)._replace(
        lane=first.replica, key=first.key, since=simulation.started,
        focus=_start_of_stall(evidence, stall, since))
