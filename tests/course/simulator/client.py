"""The simulated clients: they send requests to replicas and check the replies.

The load is an open loop: a client sends requests on a schedule, without waiting for replies, so it
can have several pending puts of the same key. It has no timeouts. After a `redirect` or `fail`, it
immediately repeats the request with a new message id.
"""

import hashlib
import json
import random
import string
import time
from typing import Any, Callable, Dict, List, Optional

from .network import UNKNOWN

MID_ALPHABET = string.ascii_uppercase + string.digits
MID_LENGTH = 16
KEY_LENGTH = 32
WRONG_VALUE = "get returned a wrong value"
# Without a leader, a request can be redirected thousands of times in a second.
REPEATS_SHOWN = 10


class Operation:
    """A request of a client and its result. The history of a run consists of all operations.

    After a `redirect` or `fail`, the next operation keeps `since`, and has one more of `repeats`.
    """

    __slots__ = (
        "client", "mid", "kind", "key", "value", "invoked", "answered", "outcome", "result",
        "replica", "replier", "since", "repeats",
    )

    def __init__(self, client: str, mid: str, kind: str, key: str, value: Optional[str],
                 invoked: float):
        self.client = client
        self.mid = mid
        self.kind = kind
        self.key = key
        self.value = value
        self.invoked = invoked
        self.answered: Optional[float] = None
        self.outcome: Optional[str] = None
        self.result: Any = None
        self.replica: Optional[str] = None
        self.replier: Optional[str] = None
        self.since = invoked
        self.repeats = 0

    def request(self, destination: Optional[str], leader: str) -> Dict[str, Any]:
        message = {"src": self.client, "dst": destination, "leader": leader, "type": self.kind,
                   "MID": self.mid, "key": self.key}
        if self.value is not None:
            message["value"] = self.value
        return message


class Counters:
    """The counters of all clients together."""

    def __init__(self) -> None:
        self.gets = 0
        self.puts = 0
        self.ungenerated_gets = 0
        self.duplicates = 0
        self.operations: List[Operation] = []


def digest(text: str) -> str:
    """The next value of a key."""
    return hashlib.md5(text.encode()).hexdigest()


class Client:
    """A client. `send` sends a request to a replica. `report_incorrect` is called with incorrect
    replies.
    """

    def __init__(self, identity: str, counters: Counters, running: List[str], seed: str,
                 send: Callable[[str, bytes], None], report_incorrect: Callable[[str, Any], None]):
        self.identity = identity
        self.counters = counters
        self.running = running
        self.send = send
        self.report_incorrect = report_incorrect
        self.leader = UNKNOWN
        self.values: Dict[str, str] = {}
        self.keys: List[str] = []
        self.open: Dict[str, Operation] = {}
        self.completed = set()
        self._workload = random.Random("%s workload %s" % (seed, identity))
        self._routing = random.Random("%s routing %s" % (seed, identity))

    def forget_leader(self) -> None:
        self.leader = UNKNOWN

    def generate(self, wants_get: bool) -> None:
        """Creates a request. If no put was acknowledged yet, it is a put."""
        if wants_get:
            self.counters.gets += 1
            if self.keys:
                self._ask("get", self._workload.choice(self.keys), None)
                return
            self.counters.ungenerated_gets += 1
        self.counters.puts += 1
        if not self.keys or self._workload.random() < 0.5:
            key = "".join(self._workload.choices(MID_ALPHABET, k=KEY_LENGTH))
            self._ask("put", key, digest(key))
        else:
            key = self._workload.choice(self.keys)
            self._ask("put", key, digest(self.values[key]))

    def _ask(self, kind: str, key: str, value: Optional[str]) -> None:
        self.ask_at(self.destination(), kind, key, value)

    def _repeat(self, operation: Operation) -> None:
        self.ask_at(self.destination(), operation.kind, operation.key, operation.value, operation)

    def ask_at(self, destination: Optional[str], kind: str, key: str, value: Optional[str],
               previous: Optional[Operation] = None) -> Operation:
        mid = "".join(self._routing.choices(MID_ALPHABET, k=MID_LENGTH))
        operation = Operation(self.identity, mid, kind, key, value, time.monotonic())
        operation.replica = destination
        if previous is not None:
            operation.since = previous.since
            operation.repeats = previous.repeats + 1
        self.open[mid] = operation
        self.counters.operations.append(operation)
        if destination is not None:
            self.send(destination, json.dumps(operation.request(destination, self.leader)).encode())
        return operation

    def destination(self) -> Optional[str]:
        """The known leader if it is running, otherwise a random running replica, or None.

        As in the original simulators, a client forgets a leader that has exited before it creates
        the request, so no request contains such a leader.
        """
        if self.leader in self.running:
            return self.leader
        self.leader = UNKNOWN
        return self._routing.choice(self.running) if self.running else None

    def reply(self, message: Dict[str, Any]) -> None:
        """Handles a reply whose form was already checked."""
        mid = message.get("MID")
        if not isinstance(mid, str):
            self.report_incorrect("message to a client without a MID", message)
            return
        outcome = message["type"]
        if outcome not in ("ok", "redirect", "fail"):
            self.report_incorrect("message to a client of an unknown type", message)
            return
        if mid in self.completed:
            self.counters.duplicates += 1
            return
        operation = self.open.pop(mid, None)
        if operation is None:
            self.report_incorrect("reply with a MID that matches no pending request", message)
            return
        operation.answered = time.monotonic()
        operation.outcome = outcome
        operation.replier = message.get("src")
        self.leader = message["leader"]
        if outcome == "ok":
            self.completed.add(mid)
            self._complete(operation, message)
        else:
            self._repeat(operation)

    def _complete(self, operation: Operation, message: Dict[str, Any]) -> None:
        """Handles an ok: a put is acknowledged, and a get must return the last acknowledged put.
        """
        key = operation.key
        if operation.kind == "put":
            if key not in self.values:
                self.keys.append(key)
            self.values[key] = operation.value
        elif "value" not in message:
            self.report_incorrect("ok to a get without a value", message)
        else:
            operation.result = message["value"]
            if message["value"] != self.values[key]:
                self.report_incorrect(WRONG_VALUE + ", expected " + self.values[key], message)
