"""What the journal shows about leaders, and about the way of a value, in any format of messages."""

from typing import Dict, Iterable, List, NamedTuple, Optional, Set

from . import contents
from .client import Operation
from .journal import ARRIVED, CUT, DELIVERED, LEADER, Message
from .linearizability import NEVER
from .simulation import Simulation

# A shorter value can be in a message by chance.
VALUE_LENGTH_MIN = 6


class Leadership(NamedTuple):
    """A time in which all messages of a replica named it as the leader."""

    replica: str
    start: float
    end: float


class Focus(NamedTuple):
    """The moment at which the picture opens, and the label of its mark."""

    time: float
    lane: Optional[str]
    label: str = "cause"


class Spread(NamedTuple):
    """When each replica first got a value.

    `seen` counts messages that visibly contain it. `possible` also counts unreadable messages from
    replicas that may have it, so all other replicas certainly lack it.
    """

    seen: Dict[str, float]
    possible: Dict[str, float]
    is_readable: bool


def before(times: Dict[str, float], moment: float) -> Set[str]:
    return {replica for replica, time in times.items() if time <= moment}


def end_of(operation: Operation) -> float:
    return operation.invoked if operation.answered is None else operation.answered


def listed(replicas: Iterable[str]) -> str:
    return " ".join(sorted(replicas)) or "no replica"


class Evidence:
    def __init__(self, simulation: Simulation):
        self.journal = simulation.journal
        self.operations: List[Operation] = simulation.counters.operations
        self.replicas: List[str] = simulation.identities
        self.majority = len(self.replicas) // 2 + 1
        self._messages = [message for message in self.journal.messages
                          if message[1] in self.replicas and message[2] in self.replicas]
        self.leaderships: List[Leadership] = []
        ends: Dict[str, float] = {}
        for change in reversed(self.journal.states):
            if change.kind == LEADER and change.text:
                self.leaderships.append(
                    Leadership(change.lane, change.time, ends.get(change.lane, NEVER)))
            elif change.kind == LEADER:
                ends[change.lane] = change.time
        self.leaderships.reverse()
        # False if candidates name themselves too: then the first one had sent nothing before.
        self.shows_elections = any(
            self.sent(first.replica, 0, first.start) for first in self.leaderships[:1])

    def between(self, start: float, end: float) -> List[Message]:
        return [message for message in self._messages if start <= message[0] <= end]

    def sent(self, replica: str, start: float, end: float) -> List[Message]:
        return [message for message in self.between(start, end) if message[1] == replica]

    def received(self, replica: str, start: float, end: float) -> List[Message]:
        return [message for message in self.between(start, end)
                if message[2] == replica and message[4] in ARRIVED]

    def carriers(self, request: Operation, end: float) -> List[Message]:
        """The messages between replicas that visibly contain the MID or the value of a request."""
        texts = [it for it in (request.mid, request.value or "") if len(it) >= VALUE_LENGTH_MIN]
        return [message for message in self.between(request.invoked, end)
                if any(contents.contains(message[3], text) for text in texts)]

    def contacts(self, replica: str, start: float, end: float) -> Set[str]:
        """The replica, and those whose messages it got without a delay."""
        return {replica} | {message[1] for message in self.received(replica, start, end)
                            if message[4] == DELIVERED}

    def leadership(self, replica: Optional[str], moment: float) -> Optional[Leadership]:
        return next((it for it in self.leaderships
                     if it.replica == replica and it.start <= moment < it.end), None)

    def leaders_heard(self, replica: str, start: float, end: float) -> Set[Leadership]:
        return {found for message in self.received(replica, start, end)
                if (found := self.leadership(message[1], message[0]))}

    def term(self, leadership: Leadership) -> Optional[int]:
        first = self.sent(*leadership)[:1]
        return contents.term_of(first[0][3]) if first else None

    def acknowledged(self, replica: str, start: float, end: float) -> List[Operation]:
        """The puts that began, and got their ok from this replica, within this time."""
        return [put for put in self.operations
                if (put.kind, put.outcome, put.replier) == ("put", "ok", replica)
                and start <= put.invoked and end_of(put) <= end]

    def stayed_in_minority(self, replica: Optional[str], start: float, end: float) -> bool:
        return self.journal.was(replica, CUT, start) and not any(
            (change.lane, change.kind) == (replica, CUT) and start < change.time <= end
            for change in self.journal.states)

    def spread(self, put: Operation) -> Spread:
        value = put.value or ""
        # A client of the course sends one value to several replicas.
        seen = {other.replica: other.invoked for other in reversed(self.operations)
                if (other.key, other.value) == (put.key, put.value) and other.replica}
        possible = dict(seen)
        messages = self.between(min(seen.values(), default=NEVER), NEVER)
        is_readable = len(value) >= VALUE_LENGTH_MIN and any(
            contents.contains(message[3], value) for message in messages)
        for time, sender, receiver, raw, fate in messages:
            if (fate not in ARRIVED or possible.get(sender, NEVER) > time
                    or seen.get(receiver, NEVER) < time):
                continue
            if is_readable and contents.contains(raw, value):
                seen[receiver] = time
            elif is_readable and not contents.may_hide_values(raw):
                continue
            possible[receiver] = min(time, possible.get(receiver, NEVER))
        return Spread(seen, possible, is_readable)
