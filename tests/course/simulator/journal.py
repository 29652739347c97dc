"""Records what happens in a run, for the explanation of a failure and for the picture.

Times are those of `time.monotonic`. Recording is part of the measured latency, so messages are
stored as they are, and only decoded after the run.
"""

import json
import re
import time
from collections import deque
from typing import Any, Callable, Deque, Dict, List, NamedTuple, Optional, Sequence, Tuple

from .client import Operation

# With more, a run keeps the messages before its first mistake, or else the last ones.
BYTES_MAX = 64 << 20
MESSAGE_BYTES_MAX = 8192
MESSAGE_OVERHEAD = 150

LEADER, CUT, DOWN = "leader", "cut", "down"
DELIVERED, REPEATED = "", "a copy of an earlier message"
HELD, LATE, LOST = "held back", "was held back", "lost by the scenario"
ARRIVED = (DELIVERED, REPEATED, LATE)

# Time, sender, receiver, content, and fate: one of ARRIVED, or why it was not delivered.
Message = Tuple[float, str, str, bytes, str]


class StateChange(NamedTuple):
    """A replica enters a state of the kind LEADER, CUT or DOWN. An empty text ends the state."""

    time: float
    lane: str
    kind: str
    text: str


class Mistake(NamedTuple):
    """A mistake in the protocol, or the end of a replica. `about` is the message, if any."""

    time: float
    replica: str
    what: str
    about: str


class Stall(NamedTuple):
    """Connected replicas have not answered since this time. If `is_busy`, that proves nothing.
    A script gives a `hint` if the situation itself shows the cause. If the replicas did make
    progress, it names the `rule` that they broke, or else only the `requests` without a reply.
    """

    text: str
    replicas: Sequence[str]
    since: float
    is_busy: bool
    hint: str = ""
    requests: Sequence[Operation] = ()
    rule: str = ""


class Journal:
    def __init__(self) -> None:
        self.messages: Deque[Message] = deque()
        self.omitted = 0
        self.states: List[StateChange] = []
        self.events: List[Tuple[float, str]] = []
        # The times at which the network was cut or healed.
        self.partitions: List[float] = []
        self.mistake: Optional[Mistake] = None
        # The first reply with another value than a client of the course expects.
        self.wrong_reply: Optional[Dict[str, Any]] = None
        # The number of requests and replies that were left out between two redirects.
        self.bounces = 0
        self._reserved: Dict[str, Message] = {}
        self._bytes = 0
        self._current: Dict[Tuple[str, str], str] = {}

    def add_message(self, sender: str, receiver: str, raw: bytes, fate: str = DELIVERED) -> None:
        raw = raw[:MESSAGE_BYTES_MAX]
        self.messages.append((time.monotonic(), sender, receiver, raw, fate))
        self._bytes += len(raw) + MESSAGE_OVERHEAD
        while self._bytes > BYTES_MAX:
            removed = self.messages.pop() if self.wrong_reply else self.messages.popleft()
            self._bytes -= len(removed[3]) + MESSAGE_OVERHEAD
            self.omitted += 1

    def reserve_request(self, mid: str, client: str, replica: str, raw: bytes, fate: str) -> None:
        """Records a request that was repeated many times, unless it is repeated once more."""
        self._reserved[mid] = (time.monotonic(), client, replica, raw, fate)

    def drop_request(self, mid: str) -> bool:
        """Leaves out a reserved request and its reply. Returns whether it was reserved."""
        was_reserved = self._reserved.pop(mid, None) is not None
        self.bounces += 2 * was_reserved
        return was_reserved

    def close(self) -> None:
        """Adds the reserved requests to the messages."""
        if self._reserved:
            merged = [*self.messages, *self._reserved.values()]
            self.messages = deque(sorted(merged, key=lambda message: message[0]))
            self._reserved.clear()

    def add_event(self, text: str) -> float:
        """Returns the time of the event."""
        now = time.monotonic()
        self.events.append((now, text))
        return now

    def add_mistake(self, replica: str, what: str, about: str = "") -> None:
        self.mistake = self.mistake or Mistake(time.monotonic(), replica, what, about)

    def add_end(self, replica: str, how: str) -> None:
        now = self.add_event("%s is %s" % (replica, how))
        self.set_state(replica, LEADER, "", now)
        self.set_state(replica, DOWN, how, now)

    def add_partition(self, text: str, replicas: Sequence[str],
                      connects: Callable[[str, str], bool]) -> None:
        """Records a change of the network, and marks the replicas that reach no majority."""
        now = self.add_event(text)
        self.partitions.append(now)
        for replica in replicas:
            reached = sum(other == replica or connects(replica, other) for other in replicas)
            state = "" if 2 * reached > len(replicas) else "in a minority"
            self.set_state(replica, CUT, state, now)

    def set_state(self, replica: str, kind: str, text: str, now: Optional[float] = None) -> None:
        if self._current.get((replica, kind), "") != text:
            self._current[replica, kind] = text
            self.states.append(StateChange(now or time.monotonic(), replica, kind, text))

    def is_now(self, replica: str, kind: str) -> bool:
        return bool(self._current.get((replica, kind)))

    def was(self, replica: Optional[str], kind: str, moment: float) -> bool:
        """Whether a replica had a state of this kind at that time."""
        texts = [change.text for change in self.states
                 if (change.lane, change.kind) == (replica, kind) and change.time <= moment]
        return bool(texts and texts[-1])


def fields_of(raw: bytes) -> Dict[str, Any]:
    """The fields of a recorded message. Of a shortened or malformed one, at most the type."""
    try:
        fields = json.loads(raw)
    except (ValueError, RecursionError):
        found = re.search(rb'"type"\s*:\s*"([^"]*)"', raw)
        return {"type": found[1].decode("utf-8", "replace")} if found else {}
    return fields if isinstance(fields, dict) else {}


def type_of(fields: Dict[str, Any]) -> str:
    return "%.40s" % (fields.get("type", "unknown"),)
