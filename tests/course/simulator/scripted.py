"""A simulation that follows a script instead of a schedule; `scenarios` has the scripts.

A script is a generator that yields while it waits, and continues after every message. So it does
not depend on the timeouts of the replicas, and it can cut the network at the moment of a reply.
"""

import itertools
import json
import time
from collections import deque
from functools import partial
from typing import (Any, Callable, Deque, Dict, Generator, Iterator, List, Optional, Sequence,
                    Set, Tuple, TypeVar)

from .client import Client, Operation, digest
from .journal import DELIVERED, HELD, LATE, LEADER, REPEATED, Stall, fields_of, type_of
from .patience import Patience
from .simulation import CONNECT_TIMEOUT, Replica, Simulation

TICK_MS = 25
CLIENTS = 3
# The time in which a connected majority must complete a request, in seconds.
# Replicas that needed more than a second for their first ok get as many times more, up to a limit.
PROGRESS_TIMEOUT, PROGRESS_TIMEOUT_MAX = 30.0, 120.0
# If the machine was not calm for that long within this time, the run ends without a verdict.
BUSY_TIMEOUT = 240.0
# The limits of the time for an election that a correct implementation may refuse.
ELECTION_WAIT_MIN, ELECTION_WAIT_MAX = 4.0, 12.0
# The time after which a request is repeated at another replica. It grows with each repetition.
REPLY_TIMEOUT = 1.0
REDIRECT_PAUSE = 0.05
SELF_REDIRECTS_MAX = 20
RECENT_MESSAGES = 64
HELD_MAX = 4096
# A replica that writes to another this soon after connecting has not waited at all.
HASTE = 0.04
STARTING_TICK_MS = 5

Result = TypeVar("Result")
Steps = Generator[None, None, Result]
# Sender, receiver and content of a message.
Sent = Tuple[str, str, bytes]
# Decides about a message: HELD, LOST, REPEATED, or DELIVERED unless a partition is in its way.
Fate = Callable[[str, str, bytes], str]


class Stalled(Exception):
    """A majority was connected, but did not complete a request."""


class ScriptedClient(Client):
    """Checks only the form of replies. The script repeats requests, and the history is checked."""

    def __init__(self, *arguments: Any, **named: Any):
        super().__init__(*arguments, **named)
        self.values_read = 0
        self._redirects: Dict[Operation, int] = {}
        self._due: Dict[Operation, float] = {}

    def reply(self, message: Dict[str, Any]) -> None:
        """A request stays pending while its replica redirects it to itself."""
        operation = self.open.get(str(message.get("MID")))
        super().reply(message)
        if operation and operation.outcome == "redirect" and self.leader == operation.replica:
            count = self._redirects[operation] = self._redirects.get(operation, 0) + 1
            if count <= SELF_REDIRECTS_MAX:
                operation.outcome = operation.answered = None
                self._due[operation] = time.monotonic() + (REDIRECT_PAUSE if count > 1 else 0)

    def follow_redirects(self) -> None:
        for operation in [it for it, due in self._due.items() if due <= time.monotonic()]:
            del self._due[operation]
            replica = str(operation.replica)
            operation.mid = digest(operation.mid)[:len(operation.mid)].upper()
            self.open[operation.mid] = operation
            self.send(replica, json.dumps(operation.request(replica, replica)).encode())

    def _repeat(self, operation: Operation) -> None:
        """Does not repeat a request that was redirected to another replica."""

    def _complete(self, operation: Operation, message: Dict[str, Any]) -> None:
        if operation.kind == "get" and not isinstance(message.get("value"), str):
            self.report_incorrect("ok to a get without a value", message)
        operation.result = message.get("value")
        self.values_read += operation.kind == "get"


class ScriptedRun(Simulation):
    is_scenario = True

    def __init__(self, script: Callable[["ScriptedRun"], Steps[None]], passed: Sequence[str],
                 *arguments: Any):
        # The replicas that the clients of the course take for alive.
        self.reachable: List[str] = []
        super().__init__(*arguments)
        self.reachable += self.identities
        self.course_clients = self._askers[CLIENTS:]
        self.passed_scenarios = passed
        self.starts_in_turn = False
        # The longest time for which the script is not continued.
        self.tick_ms = TICK_MS
        # The first message that a replica sent in haste, to one that had not connected.
        self.hasty: Optional[Tuple[float, str, str]] = None
        # The last times at which each replica had certainly not connected, or sent anything new.
        self.silent_at = dict.fromkeys(self.identities, 0.0)
        self._heard: Set[str] = set()
        self._unconnected_at = dict.fromkeys(self.identities, time.monotonic())
        # Applies until the next change of the partition.
        self.fate: Optional[Fate] = None
        self.held: Deque[Sent] = deque(maxlen=HELD_MAX)
        self._vote_request: Optional[str] = None
        self._candidates: Set[str] = set()
        self._patience = Patience()
        self._scripted = [it for it in self._askers[:CLIENTS] if isinstance(it, ScriptedClient)]
        # The seconds until the first ok, which show how long the replicas' timeouts are.
        self._first_ok = 0.0
        # The latest messages between replicas.
        self.recent: Deque[Sent] = deque(maxlen=RECENT_MESSAGES)
        self._script = script(self)
        self._is_running = False
        # The suffix keeps a value from being found in a message by chance.
        self._values = ("v%d-%.4s" % (number, digest(str(number))) for number in itertools.count(1))
        self._keys = ("key%d" % number for number in itertools.count(1))

    def _new_client(self, number: int, identity: str) -> Client:
        kind = ScriptedClient if number < CLIENTS else Client
        return kind(identity, self.counters, self.reachable, str(self.seed),
                    partial(self._send_request, identity), self._report_incorrect)

    @property
    def values_read(self) -> int:
        return sum(client.values_read for client in self._scripted)

    @property
    def election_wait(self) -> float:
        return min(max(ELECTION_WAIT_MIN, 2.5 * self._first_ok), ELECTION_WAIT_MAX)

    def _on_start(self, replica: Replica) -> None:
        if not self.starts_in_turn:
            return

        self.started = self.started or time.monotonic()
        self.starts_in_turn = not self._unconnected_after(CONNECT_TIMEOUT, [replica])
        end = time.monotonic() + HASTE
        while time.monotonic() < end:
            self._handle_ready(STARTING_TICK_MS)

    def run(self) -> None:
        self._await_connections()
        self._is_running = True
        while not self.finished:
            self._patience.tick()
            for client in self._scripted:
                client.follow_redirects()
            self._advance()
            self._handle_ready(self.tick_ms)
        self.ended = time.monotonic()

    def _handle_ready(self, wait_ms: int) -> None:
        before = time.monotonic()
        self._heard.clear()
        super()._handle_ready(wait_ms if self._is_running else STARTING_TICK_MS)

        for identity, replica in self.replicas.items():
            if identity not in self._heard:
                self.silent_at[identity] = before
            if not replica.endpoint.connected:
                self._unconnected_at[identity] = before

    def _advance(self) -> None:
        if self.finished or not self._is_running:
            return
        try:
            next(self._script)
        except StopIteration:
            self._finish()
        except Stalled as error:
            self.stall = error.args[0]
            self._finish()

    def _on_message(self, replica: Replica, raw: bytes) -> None:
        self._heard.add(replica.identity)
        super()._on_message(replica, raw)
        self._advance()

    def _forward(self, source: str, destination: str, raw: bytes) -> None:
        if not self._is_running:
            self._note_haste(destination)
        self._note_candidate(source, raw)
        fate = self.fate(source, destination, raw) if self.fate else DELIVERED
        if fate in (DELIVERED, REPEATED):
            super()._forward(source, destination, raw)
        else:
            self.journal.add_message(source, destination, raw, fate)
        if fate == HELD:
            self.held.append((source, destination, raw))
        elif fate == REPEATED and self.network.connects(source, destination):
            self._deliver([(source, destination, raw)], REPEATED)
        self.recent.append((source, destination, raw))

    def _note_haste(self, receiver: str) -> None:
        now = time.monotonic()
        if (now - self._unconnected_at[self._sender] < HASTE
                and not self.replicas[receiver].endpoint.connected):
            self.hasty = self.hasty or (now, self._sender, receiver)

    def _note_candidate(self, sender: str, raw: bytes) -> None:
        """Some candidates name themselves as the leader, so the types of messages also count."""
        kind = type_of(fields_of(raw)) if b"vote" in raw.lower() else ""
        if not self._vote_request and "vote" in kind.lower():
            self._vote_request = kind
        if kind == self._vote_request:
            self._candidates.add(sender)
        else:
            self._candidates.discard(sender)

    # The network.

    def others(self, *replicas: str) -> List[str]:
        """All other replicas, in random order."""
        rest = [identity for identity in self.identities if identity not in replicas]
        return self._chance.sample(rest, len(rest))

    def partition(self, *groups: Sequence[str]) -> None:
        """Delivers messages only within each group. A replica can be in several groups."""
        self.fate = None
        alone = sorted(self.others(*itertools.chain(*groups)))
        self.network.groups = [frozenset(group) for group in groups]
        self._note_partition([*groups, *([replica] for replica in alone)])

    def heal(self) -> None:
        """Messages that are still held back are lost."""
        self.fate = None
        self.held.clear()
        if self.network.groups:
            self._part_end()

    def interfere(self, description: str, fate: Fate) -> None:
        self.journal.add_event(description)
        self.fate = fate

    def repeat(self, description: str, messages: Sequence[Sent]) -> None:
        """Delivers copies of earlier messages, even across a partition."""
        self.journal.add_event(description)
        self._deliver(messages, REPEATED)

    def release(self, senders: Sequence[str], receivers: Sequence[str]) -> None:
        """Delivers the last held messages between these replicas, even across a partition."""
        chosen = [it for it in self.held if it[0] in senders and it[1] in receivers]
        for message in chosen:
            self.held.remove(message)
        if chosen:
            self.journal.add_event("delayed messages of %s arrive at %s" % (
                " ".join(sorted(senders)), " ".join(sorted(receivers))))
        self._deliver(chosen[-RECENT_MESSAGES:], LATE)

    def pass_on(self, count: int) -> None:
        """Delivers the oldest held messages."""
        self._deliver([self.held.popleft() for _ in range(count)][:RECENT_MESSAGES], LATE)

    def _deliver(self, messages: Sequence[Sent], fate: str) -> None:
        for source, destination, raw in messages:
            failure = self._send(self.replicas[destination], raw)
            self.journal.add_message(source, destination, raw, failure or fate)

    # Requests.

    def until(self, condition: Callable[[], object], seconds: float) -> Steps[bool]:
        """Waits at most this time for the condition, and returns whether it holds."""
        deadline = self._patience.seconds + seconds
        while not condition():
            if self._patience.seconds >= deadline:
                return False
            yield
        return True

    def wait(self, seconds: float, *operations: Operation) -> Steps[bool]:
        """Waits for this time, or until all of the operations have a reply."""
        return self.until(lambda: operations and all(it.outcome for it in operations), seconds)

    def leads(self, replica: str) -> bool:
        return self.journal.is_now(replica, LEADER) and replica not in self._candidates

    def new_leader(self, replicas: Sequence[str], seconds: float) -> Steps[Optional[str]]:
        """Waits for this time, or until one of the replicas becomes the leader, and returns it."""
        followers = set()
        for _ in self.wait(seconds):
            for replica in replicas:
                if not self.leads(replica):
                    followers.add(replica)
                elif replica in followers:
                    return replica
            yield
        return None

    def new_key(self) -> str:
        return next(self._keys)

    def ask(self, kind: str, key: str, replica: str, client: int = 0,
            value: Optional[str] = None) -> Operation:
        """Sends a request. Each put has a new value, so that a get shows which one it has read."""
        if kind == "put" and value is None:
            value = next(self._values)
        asker = self._scripted[client]
        if self.leads(replica):
            asker.leader = replica
        return asker.ask_at(replica, kind, key, value)

    def ask_again(self, key: str, replica: str, previous: Optional[Operation]) -> Operation:
        """Sends a put that counts as a repetition, so that the journal keeps only a few of them."""
        value = previous.value if previous else next(self._values)
        return self._scripted[-1].ask_at(replica, "put", key, value, previous)

    def copy_of(self, put: Operation, replica: str) -> Sent:
        return put.client, replica, json.dumps(put.request(replica, replica)).encode()

    def attempts(self, failure: str, replicas: Sequence[str], hint: str = "") -> Iterator[None]:
        """Yields once for each attempt, and ends the run when the time for progress is over."""
        patience, since = self._patience, time.monotonic()
        limit = min(PROGRESS_TIMEOUT * max(1.0, self._first_ok), PROGRESS_TIMEOUT_MAX)
        deadline, busy_deadline = patience.calm_seconds + limit, patience.seconds + BUSY_TIMEOUT
        while patience.calm_seconds < deadline and patience.seconds < busy_deadline:
            yield
        text = "%s were connected, but %s in %d s" % (
            " ".join(sorted(replicas)), failure, time.monotonic() - since)
        raise Stalled(Stall(text, replicas, since, patience.calm_seconds < deadline, hint))

    def complete(self, kind: str, key: str, replicas: Sequence[str] = (), client: int = 0,
                 value: Optional[str] = None) -> Steps[str]:
        """Repeats a request at a connected majority, by default at all replicas, until it gets an
        ok. Returns the leader that has executed it.
        """
        replicas = replicas or self.identities
        timeout = REPLY_TIMEOUT
        asker, in_turn = self._scripted[client], itertools.cycle(replicas)
        for _ in self.attempts("completed no %s of the key %s" % (kind, key), replicas):
            replica = asker.leader if asker.leader in replicas else next(in_turn)
            operation = self.ask(kind, key, replica, client, value)
            yield from self.wait(timeout, operation)
            if operation.outcome == "ok":
                break
            if operation.outcome is None:
                timeout += REPLY_TIMEOUT / 2
            if operation.outcome is None or asker.leader == replica:
                asker.forget_leader()
            yield from self.wait(REDIRECT_PAUSE)
        self._first_ok = self._first_ok or self._patience.seconds
        return asker.leader if asker.leader in replicas else replica
