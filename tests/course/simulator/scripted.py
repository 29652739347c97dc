"""A simulation that follows a script instead of a schedule; `scenarios` has the scripts.

A script is a generator that yields while it waits, and continues after every message. So it does
not depend on the timeouts of the replicas, and it can cut the network at the moment of a reply.
"""

import itertools
import json
import time
from collections import deque
from typing import Any, Callable, Deque, Dict, Generator, List, Optional, Sequence, Tuple, TypeVar

from .client import Client, Operation
from .journal import LEADER, REPEATED
from .simulation import Replica, Simulation

TICK_MS = 25
# The time in which a connected majority must complete a request, in seconds.
PROGRESS_TIMEOUT = 30.0
# The time after which a request is repeated at another replica. It grows with each repetition.
REPLY_TIMEOUT = 1.0
REDIRECT_PAUSE = 0.05
RECENT_MESSAGES = 64

Result = TypeVar("Result")
Steps = Generator[None, None, Result]
# Sender, receiver and content of a message.
Sent = Tuple[str, str, bytes]


class Stalled(Exception):
    """A majority was connected, but did not complete a request."""


class ScriptedClient(Client):
    """Checks only the form of replies. The script repeats requests, and the history is checked."""

    def _ask(self, kind: str, key: str, value: Optional[str]) -> None:
        """Does not repeat a request that was redirected."""

    def _complete(self, operation: Operation, message: Dict[str, Any]) -> None:
        if operation.kind == "get" and not isinstance(message.get("value"), str):
            self.report_incorrect("ok to a get without a value", message)
        operation.result = message.get("value")


class ScriptedRun(Simulation):
    client_type = ScriptedClient
    is_scenario = True

    def __init__(self, script: Callable[["ScriptedRun"], Steps[None]], hint: str, *arguments: Any):
        super().__init__(*arguments)
        self.hint = hint
        # The latest messages between replicas.
        self.recent: Deque[Sent] = deque(maxlen=RECENT_MESSAGES)
        self._script = script(self)
        self._is_running = False
        self._values = ("v%d" % number for number in itertools.count(1))

    def run(self) -> None:
        self._await_connections()
        self._is_running = True
        while not self.finished:
            self._advance()
            self._handle_ready(TICK_MS)
        self.ended = time.monotonic()

    def _advance(self) -> None:
        if self.finished or not self._is_running:
            return
        try:
            next(self._script)
        except StopIteration:
            self._finish()
        except Stalled as error:
            self.stall = str(error)
            self._finish()

    def _on_message(self, replica: Replica, raw: bytes) -> None:
        super()._on_message(replica, raw)
        self._advance()

    def _forward(self, source: str, destination: str, raw: bytes) -> None:
        super()._forward(source, destination, raw)
        self.recent.append((source, destination, raw))

    # The network.

    def others(self, *replicas: str) -> List[str]:
        """All other replicas, in random order."""
        rest = [identity for identity in self.identities if identity not in replicas]
        return self._chance.sample(rest, len(rest))

    def partition(self, *groups: Sequence[str]) -> None:
        """Delivers messages only within each group. A replica can be in several groups."""
        alone = sorted(self.others(*itertools.chain(*groups)))
        self.network.groups = [frozenset(group) for group in groups]
        self._note_partition([*groups, *([replica] for replica in alone)])

    def heal(self) -> None:
        self._part_end()

    def repeat(self, description: str, messages: Sequence[Sent]) -> None:
        """Delivers copies of earlier messages, even across a partition."""
        self.journal.add_event(description)
        for source, destination, raw in messages:
            fate = self._send(self.replicas[destination], raw)
            self.journal.add_message(source, destination, raw, fate or REPEATED)

    # Requests.

    def wait(self, seconds: float, *operations: Operation) -> Steps[None]:
        """Waits for this time, or until all of the operations have a reply."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline and not (
                operations and all(operation.outcome for operation in operations)):
            yield

    def new_leader(self, replicas: Sequence[str], seconds: float) -> Steps[Optional[str]]:
        """Waits for this time, or until one of the replicas becomes the leader, and returns it."""
        known = len(self.journal.states)
        for _ in self.wait(seconds):
            for change in self.journal.states[known:]:
                if change.kind == LEADER and change.text and change.lane in replicas:
                    return change.lane
            yield
        return None

    def ask(self, kind: str, key: str, replica: str, client: int = 0) -> Operation:
        """Sends a request. Each put has a new value, so that a get shows which one it has read."""
        value = next(self._values) if kind == "put" else None
        return self._askers[client].ask_at(replica, kind, key, value)

    def copy_of(self, put: Operation, replica: str) -> Sent:
        return put.client, replica, json.dumps(put.request(replica, replica)).encode()

    def complete(self, kind: str, key: str, replicas: Sequence[str] = (),
                 client: int = 0) -> Steps[str]:
        """Repeats a request at a connected majority, by default at all replicas, until it gets an
        ok. Returns the leader that has executed it.
        """
        replicas = replicas or self.identities
        deadline, timeout = time.monotonic() + PROGRESS_TIMEOUT, REPLY_TIMEOUT
        asker, in_turn = self._askers[client], itertools.cycle(replicas)
        while (left := deadline - time.monotonic()) > 0:
            replica = asker.leader if asker.leader in replicas else next(in_turn)
            operation = self.ask(kind, key, replica, client)
            yield from self.wait(min(timeout, left), operation)
            if operation.outcome == "ok":
                return asker.leader if asker.leader in self.replicas else replica
            if operation.outcome is None:
                timeout += REPLY_TIMEOUT / 2
            if operation.outcome is None or asker.leader == replica:
                asker.forget_leader()
            yield from self.wait(REDIRECT_PAUSE)
        raise Stalled("%s were connected, but completed no %s of the key %s in %d s" % (
            " ".join(sorted(replicas)), kind, key, PROGRESS_TIMEOUT))
