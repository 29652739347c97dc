"""One simulation: a single-threaded event loop that behaves like those of the course's simulators.

Each iteration waits up to 100 ms for messages, handles ONE message from each ready socket, and then
executes everything that is due. This order affects the results: if the network is idle, several
requests are sent together, and a replica is killed in the same iteration in which it was sent the
requests that were due just before.
"""

import json
import random
import time
from functools import partial
from typing import Any, Callable, Dict, List, Optional, Sequence

from . import message_form, wire
from .client import REPEATS_SHOWN, WRONG_VALUE, Client, Counters
from .config import EVENT_TYPES, Config
from .dialect import Dialect, Schedule, schedule
from .journal import DELIVERED, LEADER, Journal, Stall
from .network import BROADCAST, UNKNOWN, Network
from .replica_process import ReplicaProcess, end_all
from .timeline import FINISH, REQUEST, timeline

WAIT_MS = 100
CHECK_SECONDS = 0.1
CLIENTS = 8
COMPLAINTS_KEPT = 20
# A connection can end shortly before its process. Wait for the exit status.
DEATH_TIMEOUT = 1.0
# Runs without grades wait this long for the replicas to start. The course does not wait.
CONNECT_TIMEOUT = 30.0
PROBE_TIMEOUT = 8.0


class Replica:
    """A replica: its process, its connection, and whether it is part of the run."""

    def __init__(self, identity: str):
        self.identity = identity
        self.process: Optional[ReplicaProcess] = None
        self.endpoint: Any = None


class Simulation:
    """One simulation. After `run`, its counters contain the results."""

    is_scenario = False

    def __init__(self, config: Config, dialect: Dialect, program: str, seed: int, silence: bool,
                 is_graded: bool = True):
        self.is_graded = is_graded
        self.journal = Journal()
        # Only in scenarios: those that the program has passed, and the request that got no ok.
        self.passed_scenarios: Sequence[str] = ()
        self.stall: Optional[Stall] = None
        self.config = config
        self.dialect = dialect
        self.program = program
        self.seed = seed
        self.silence = silence
        self.schedule: Schedule = schedule(config, dialect)
        self.poller = wire.Poller()
        self.identities = ["%04X" % number for number in range(config.replicas)]
        self.running = list(self.identities)
        self.replicas: Dict[str, Replica] = {}
        self.network = Network(
            self.identities, config.drops, random.Random("%d network" % seed))
        self.counters = Counters()
        self.clients = self._new_clients()
        self._askers = list(self.clients.values())
        self._chance = random.Random("%d events" % seed)
        self._load = random.Random("%d load" % seed)
        self._queue: List[Any] = []
        self._asked = 0
        # The replica whose message is being handled.
        self._sender = self.identities[0]
        self.started = 0.0
        self.ended = 0.0
        self.finished = False
        self.ended_early = False
        self.leader = UNKNOWN
        self.leaders = [UNKNOWN]
        self.messages = 0
        self.dropped = 0
        self.blocked = 0
        self.undeliverable = 0
        self.strangers = 0
        self.missed_kills = 0
        self.incorrect = 0
        self.complaints: List[str] = []
        self.died: List[str] = []
        self.killed: List[str] = []
        self.on_check: Callable[[float], None] = lambda now: None

    def _new_clients(self) -> Dict[str, Client]:
        first = self.config.replicas + 16
        identities = ["%04X" % number for number in range(first, first + CLIENTS)]
        return {identity: self._new_client(number, identity)
                for number, identity in enumerate(identities)}

    def _new_client(self, number: int, identity: str) -> Client:
        return Client(identity, self.counters, self.running, str(self.seed),
                      partial(self._send_request, identity), self._report_incorrect)

    # Start and end.

    def launch(self, count: Optional[int] = None) -> None:
        """Creates all sockets, then starts all processes, or `count`, one after the other."""
        for identity in self.identities:
            replica = Replica(identity)
            replica.endpoint = self.dialect.endpoint(
                identity, self.poller, partial(self._on_message, replica),
                partial(self._lose, replica))
            if not self.is_graded and isinstance(replica.endpoint, wire.UdpEndpoint):
                replica.endpoint.enlarge_buffer()
            replica.process = ReplicaProcess(identity, self.poller)
            self.replicas[identity] = replica
        output = "pipe" if self.dialect.reads_output or self.is_scenario else "inherit"
        for identity, replica in list(self.replicas.items())[:count]:
            others = [other for other in self.identities if other != identity]
            self._chance.shuffle(others)
            command = [self.program]
            if replica.endpoint.argument != identity:
                command.append(replica.endpoint.argument)
            replica.process.start(
                command + [identity] + others, "silence" if self.silence else output)
            self._on_start(replica)

    def _on_start(self, replica: Replica) -> None:
        """The course starts the next replica at once."""

    def run(self) -> None:
        """Runs the simulation. The replicas must have been started."""
        if not self.is_graded:
            self._await_connections()
        self._fill_queue()
        handlers = self.poller.handlers
        wait = self.poller.wait
        clock = time.monotonic
        next_check = self.started
        queue = self._queue
        while not self.finished:
            for descriptor, _ in wait(WAIT_MS):
                handler = handlers.get(descriptor)
                if handler is not None:
                    handler()
            now = clock()
            while queue and queue[-1][0] <= now and not self.journal.mistake:
                queue.pop()[1]()
            if now >= next_check:
                next_check = now + CHECK_SECONDS
                self._check_processes()
                self.on_check(now)
        self.ended = clock()

    def probe(self, is_patient: bool) -> bool:
        """Whether the first replica connects."""
        return not self._unconnected_after(CONNECT_TIMEOUT if is_patient else PROBE_TIMEOUT,
                                           [self.replicas[self.identities[0]]])

    def _await_connections(self) -> None:
        self.started = self.started or time.monotonic()
        for replica in self._unconnected_after(CONNECT_TIMEOUT, list(self.replicas.values())):
            self._lose(replica, "had not connected after %d s" % CONNECT_TIMEOUT)

    def _unconnected_after(self, seconds: float, replicas: List[Replica]) -> List[Replica]:
        deadline = time.monotonic() + seconds
        while replicas and not self.finished and time.monotonic() < deadline:
            self._handle_ready(WAIT_MS)
            replicas = [replica for replica in replicas if not replica.endpoint.connected]
        return replicas

    def _handle_ready(self, wait_ms: int) -> None:
        for descriptor, _ in self.poller.wait(wait_ms):
            handler = self.poller.handlers.get(descriptor)
            if handler is not None:
                handler()
        self._check_processes()

    def end(self) -> None:
        """Closes all sockets and ends all processes. Can be called at any time, also repeatedly.
        """
        processes = [replica.process for replica in self.replicas.values()]
        stubborn = end_all(processes, self._close_endpoints)
        for identity in stubborn:
            self._report_stubborn(identity)

    def _close_endpoints(self) -> None:
        for replica in self.replicas.values():
            replica.endpoint.close()

    def _fill_queue(self) -> None:
        """Schedules everything, latest first. The clock starts here."""
        wall = time.time()
        now = time.monotonic()
        self.started = self.started or now
        actions = {event: getattr(self, "_" + event) for event in EVENT_TYPES}
        actions.update({REQUEST: self._next_request, FINISH: self._finish})
        self._queue = [
            (now + seconds, actions[what])
            for seconds, what in reversed(timeline(self.config, self.schedule, wall))
        ]

    def _finish(self) -> None:
        self._check_processes()
        self.finished = True

    # Messages.

    def _on_message(self, replica: Replica, raw: bytes) -> None:
        """Checks a message from a replica, updates the known leader, and forwards the message."""
        self._sender = replica.identity
        try:
            message = json.loads(raw.decode())
        except UnicodeDecodeError:
            if self.dialect.reads_output:
                self._lose(replica, "sent bytes that are not UTF-8")
            else:
                self._report_incorrect("message is not JSON", raw)
            return
        except (ValueError, RecursionError):
            self._report_incorrect("message is not JSON", raw)
            return
        fault = message_form.fault(message, self.dialect.type_must_be_text)
        if fault:
            self._report_incorrect(fault, raw)
            return
        source = message["src"]
        destination = message["dst"]
        if source != replica.identity:
            self.strangers += 1
        if self.dialect.has_hello and message["type"] == "hello":
            replica.endpoint.on_hello()
            return
        if not self.is_graded and not replica.endpoint.connected:
            self._report_incorrect("message before its hello", raw)
            return
        leader = message["leader"]
        self.journal.set_state(self._sender, LEADER, LEADER if leader == self._sender else "")
        if leader != self.leader and self.network.can_change_leader(source):
            self.leader = leader
            self.leaders.append(leader)
        if destination in self.clients:
            if message["type"] not in ("redirect", "fail") or not self.journal.drop_request(
                    str(message.get("MID"))):
                self.journal.add_message(self._sender, destination, raw)
            self.clients[destination].reply(message)
        elif destination in self.replicas:
            self._count(1)
            self._forward(source, destination, raw)
        elif destination == BROADCAST:
            self._count(len(self.identities) - 1)
            for other in self.identities:
                if other != source:
                    self._forward(source, other, raw)
        else:
            self._report_incorrect("message to an unknown recipient", raw)

    def _count(self, messages: int) -> None:
        """Counts a sent message, even if it is lost."""
        self.messages += messages
        if self.messages >= self.config.max_packets:
            self.ended_early = True
            self.finished = True

    def _forward(self, source: str, destination: str, raw: bytes) -> None:
        if self.network.delivers(source, destination):
            fate = self._send(self.replicas[destination], raw)
        else:
            self.dropped += 1
            fate = "lost at random" if self.network.connects(source, destination) else "partition"
        self.journal.add_message(self._sender, destination, raw, fate)

    def _send_request(self, client: str, destination: str, raw: bytes) -> None:
        fate = self._send(self.replicas[destination], raw)
        latest = self.counters.operations[-1]
        if latest.repeats > REPEATS_SHOWN and latest.client == client:
            self.journal.reserve_request(latest.mid, client, destination, raw, fate)
        else:
            self.journal.add_message(client, destination, raw, fate)

    def _send(self, replica: Replica, raw: bytes) -> str:
        """Returns the fate of the message, for the journal."""
        endpoint = replica.endpoint
        if endpoint.closed or not (self.is_graded or endpoint.connected):
            self.undeliverable += 1
            return "the receiver is not running"
        outcome = endpoint.send(raw)
        if outcome is wire.SENT:
            return DELIVERED
        if outcome is wire.BLOCKED:
            self.blocked += 1
        elif outcome is wire.NOT_CONNECTED:
            self._lose(replica, "had not connected when it was sent its first message")
        else:
            self._lose(replica, "did not accept a message")
        return outcome

    def _report_incorrect(self, what: str, about: Any) -> None:
        """The run has failed. A mistake in the protocol also ends it."""
        self.incorrect += 1
        if isinstance(about, bytes):
            self.journal.add_message(self._sender, "simulator", about, what)
            text = about.decode("utf-8", "replace")
        else:
            text = about if isinstance(about, str) else json.dumps(about)
        if what.startswith(WRONG_VALUE):
            self.journal.wrong_reply = self.journal.wrong_reply or about
        else:
            self.journal.add_mistake(self._sender, what, text)
            self.finished = True
        if len(self.complaints) < COMPLAINTS_KEPT:
            self.complaints.append("%.3f s: %s: %.300s" % (
                time.monotonic() - self.started, what, text))

    # Replicas that exit.

    def _lose(self, replica: Replica, reason: str) -> None:
        """Handles a replica that exited or failed although it was not killed, and ends the run."""
        if replica.identity not in self.running or self.journal.mistake:
            return
        self.running.remove(replica.identity)
        self.finished = True
        self.journal.add_mistake(replica.identity, reason)
        self.journal.add_end(replica.identity, "lost")
        exit_text = replica.process.exit_text(DEATH_TIMEOUT)
        self.journal.mistake = self.journal.mistake._replace(what=exit_text or reason)
        self.died.append(
            "%s %s%s (at %.3f s)" % (replica.identity, reason,
                                     ", " + exit_text if exit_text else "",
                                     self.journal.mistake.time - self.started))
        replica.endpoint.close()
        replica.process.terminate()

    def _check_processes(self) -> None:
        for identity in list(self.running):
            replica = self.replicas[identity]
            replica.process.read_files()
            if replica.process.exit_text():
                self._lose(replica, "is not running")

    def _kill(self, identity: str) -> None:
        replica = self.replicas[identity]
        self.running.remove(identity)
        self.killed.append(identity)
        self.journal.add_end(identity, "killed")
        replica.endpoint.close()
        if not replica.process.kill():
            self._report_stubborn(identity)

    def _report_stubborn(self, identity: str) -> None:
        self.journal.add_mistake(identity, "did not end on SIGTERM")
        self._report_incorrect("did not end on SIGTERM", identity)

    # Scheduled events.

    def _next_request(self) -> None:
        self._asked += 1
        wants_get = self._load.random() < self.config.mix
        self._load.choice(self._askers).generate(wants_get)

    def _forget_leader(self) -> None:
        if self.leader != UNKNOWN:
            self.leader = UNKNOWN
            self.leaders.append(UNKNOWN)
        for client in self.clients.values():
            client.forget_leader()

    def _kill_leader(self) -> None:
        if self.leader in self.running:
            self._kill(self.leader)
            self._forget_leader()
        else:
            self.missed_kills += 1

    def _kill_non_leader(self) -> None:
        candidates = [identity for identity in self.running if identity != self.leader]
        if candidates:
            self._kill(self._chance.choice(candidates))

    def _part_easy(self) -> None:
        if self.leader in self.replicas:
            self._cut(self.leader)
        else:
            self._part_hard()

    def _part_hard(self) -> None:
        self._cut(None)
        self._forget_leader()

    def _part_end(self) -> None:
        self.network.heal()
        self.journal.add_partition("the partition ends", self.identities, self.network.connects)

    def _cut(self, keep: Optional[str]) -> None:
        self.network.cut(keep)
        self._note_partition([self.network.majority, set(self.identities) - self.network.majority])

    def _note_partition(self, groups: Sequence[Any]) -> None:
        text = "partition: " + " | ".join(" ".join(sorted(group)) for group in groups)
        self.journal.add_partition(text, self.identities, self.network.connects)

    def progress(self, now: float) -> Dict[str, Any]:
        """The values in the live line."""
        return {"seconds": now - self.started, "total": self.schedule.total, "asked": self._asked,
                "requests": self.config.requests, "messages": self.messages,
                "leader": self.leader}
