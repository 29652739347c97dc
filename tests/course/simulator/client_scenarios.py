"""Scenarios with the clients of the course, which follow a redirect at once and have no timeout.

Each request of a `Load` must get its ok. None is sent to a replica that is about to fail, and no
key gets a second value, so a put that is executed twice or without an ok does no harm here.
"""

import itertools
import time
from typing import Callable, List, Optional, Sequence, Set

from .client import Operation, digest
from .evidence import end_of
from .journal import DELIVERED, HELD, LOST, Stall
from .log_scenarios import LOSS
from .plain_scenarios import ATTEMPT_SECONDS
from .scripted import REPLY_TIMEOUT, ScriptedRun, Stalled, Steps
from .steps import SETTLING_WAIT, begin, fill
from .unanswered import counted

# The time between two requests in the busiest test of the course.
SPACING = 0.06
GET_EVERY = 4
# With more requests on the way, the sockets of a slow replica could overflow.
WAITING_MAX = 32
LOSSY_REQUESTS = 40
# Chance can hide a mistake, so a situation must end well this often. A busy machine can lose a
# datagram, so one bad end only doubles that number.
GOOD_ENDS = 2
OVERLAPS = 5 * [("get", "put"), ("put", "get")]

ORDER_RULE = ("A client of the course expects the value of its last put whose ok has arrived, at "
              "the moment when the reply to its get arrives.")
ORDER_HINT = ("Send replies in the order of execution: the ok of a put when you apply it, and the "
              "reply to a get when you read its value.")


class Load:
    """The requests of one attempt."""

    def __init__(self, run: ScriptedRun):
        self.run = run
        self.since = time.monotonic()
        self._clients = itertools.cycle(run.course_clients)
        self._count = 0

    def waiting(self) -> List[Operation]:
        return [operation for client in self.run.course_clients
                for operation in client.open.values() if operation.since >= self.since]

    def completed(self) -> int:
        return sum(len(client.completed) for client in self.run.course_clients)

    def ask(self, kind: str, replica: Optional[str] = None, copies: int = 1) -> None:
        """By default at the replica that the client would choose. As in the course, a client that
        has no key yet sends a put instead of a get.
        """
        client = next(self._clients)
        replica = replica or client.destination()
        if kind == "get" and client.keys:
            client.ask_at(replica, kind, client.keys[-1], None)
            return

        key = digest(self.run.new_key()).upper()
        for _ in range(copies):
            client.ask_at(replica, "put", key, digest(key))

    def send(self, count: int, replicas: Sequence[Optional[str]] = (None,)) -> Steps[None]:
        """Sends requests at the pace of the course, to these replicas in turn."""
        for replica in itertools.islice(itertools.cycle(replicas), count):
            self._count += 1
            self.ask("put" if self._count % GET_EVERY else "get", replica)
            is_crowded = len(self.waiting()) >= WAITING_MAX
            yield from self.run.wait(REPLY_TIMEOUT if is_crowded else SPACING)

    def settle(self, seconds: float) -> Steps[bool]:
        """Returns whether all requests get their ok, while the replicas make progress."""
        run = self.run
        if (yield from run.until(lambda: not self.waiting(), REPLY_TIMEOUT)):
            return True

        # Some replicas answer a request only when another entry is committed in its place.
        for _ in range(2 * len(self.waiting()) + 4):
            yield from fill(run, run.reachable)
            if not self.waiting():
                return True
        return (yield from run.until(lambda: not self.waiting(), seconds))


def _begin(run: ScriptedRun) -> Steps[str]:
    """Revives all replicas, gives each client a key, and returns the leader."""
    run.reachable[:] = run.identities
    leader = yield from begin(run)
    load = Load(run)
    for _ in run.course_clients:
        load.ask("put", leader)
    yield from run.until(lambda: not load.waiting(), ATTEMPT_SECONDS)
    return (yield from fill(run))


def _remove(run: ScriptedRun, leader: str) -> List[str]:
    """Like a kill, except that the next attempt can undo it. Returns the other replicas."""
    run.reachable.remove(leader)
    run.partition(run.reachable)
    return list(run.reachable)


def _demand_oks(run: ScriptedRun, situation: Callable[[Load, str], Steps[None]]) -> Steps[None]:
    """`situation` gets the leader, and leaves the reachable replicas connected."""
    passed = failed = 0
    while passed < (failed + 1) * GOOD_ENDS:
        leader = yield from _begin(run)
        load = Load(run)
        yield from situation(load, leader)
        if (yield from load.settle((failed + 1) * 2 * ATTEMPT_SECONDS)):
            passed += 1
            continue

        failed += 1
        if failed == 1:
            continue

        # These requests show whether the replicas answer at all.
        replicas = sorted({str(it.replica) for it in load.waiting()})
        yield from run.wait(ATTEMPT_SECONDS, *(
            run.ask("put", run.new_key(), replica, client=1) for replica in replicas))
        if not (waiting := load.waiting()):
            return
        text = "%s got no ok, although later ones did" % counted(len(waiting), "request")
        raise Stalled(Stall(text, run.reachable, load.since, False, requests=waiting))


def _ask_each(load: Load, replicas: Sequence[str]) -> Steps[None]:
    for replica in replicas:
        load.ask("put", replica)
        load.ask("get", replica)
    yield from load.run.wait(SETTLING_WAIT)


def _ask_candidates(load: Load, leader: str) -> Steps[None]:
    run = load.run
    rest = _remove(run, leader)
    candidates: Set[str] = set()

    def lose(sender: str, receiver: str, _: bytes) -> str:
        if leader not in (sender, receiver):
            candidates.add(sender)
        return LOST

    run.interfere("all messages between replicas are lost", lose)
    yield from run.until(lambda: len(candidates) == len(rest), run.election_wait)
    yield from _ask_each(load, rest)
    run.partition(rest)


def _ask_voters(load: Load, leader: str) -> Steps[None]:
    run = load.run
    rest = _remove(run, leader)
    run.fate = lambda sender, _, raw: HELD if sender in rest and run.leads(sender) else DELIVERED
    winner = yield from run.new_leader(rest, 2 * run.election_wait)
    yield from _ask_each(load, run.others(leader, winner or leader))
    run.fate = None
    run.release(rest, rest)


def held_requests(run: ScriptedRun) -> Steps[None]:
    yield from _demand_oks(run, _ask_candidates)
    yield from _demand_oks(run, _ask_voters)


def _fail_leaders(load: Load, leader: str) -> Steps[None]:
    run = load.run
    for _ in range(2):
        rest = _remove(run, leader)
        earlier = load.completed()
        for _ in run.attempts("completed no request of clients that never pause", rest):
            yield from load.send(1)
            if load.completed() > earlier:
                break

        yield from load.send(GET_EVERY)
        if not (yield from run.until(lambda: not load.waiting(), ATTEMPT_SECONDS)):
            break
        leader = yield from fill(run, rest)


def busy_failover(run: ScriptedRun) -> Steps[None]:
    yield from _demand_oks(run, _fail_leaders)


def _lose_messages(load: Load, leader: str) -> Steps[None]:
    run = load.run
    run.journal.add_event("%d %% of the messages are lost" % (100 * LOSS))
    run.network.drops = LOSS
    # A client of the course can put a key again before the first ok.
    load.ask("put", leader, copies=2)
    yield from load.send(LOSSY_REQUESTS, run.identities)

    run.journal.add_event("no more messages are lost")
    run.network.drops = 0


def busy_losses(run: ScriptedRun) -> Steps[None]:
    yield from _demand_oks(run, _lose_messages)


def _strand(load: Load, leader: str) -> Steps[None]:
    run = load.run
    follower, *majority = run.others(leader)
    run.partition([leader, follower], majority)
    yield from _ask_each(load, [leader, leader, follower])
    yield from fill(run, majority)
    run.heal()


def _strand_replicated(load: Load, leader: str) -> Steps[None]:
    """The next leader commits these puts. Either leader can answer them."""
    run = load.run
    run.interfere("%s can send, but not receive" % leader,
                  lambda _, receiver, raw: LOST if receiver == leader else DELIVERED)
    yield from _ask_each(load, [leader, leader])
    run.partition(run.others(leader))
    yield from fill(run, run.others(leader))
    run.heal()


def stranded_requests(run: ScriptedRun) -> Steps[None]:
    yield from _demand_oks(run, _strand)
    yield from _demand_oks(run, _strand_replicated)


def reply_order(run: ScriptedRun) -> Steps[None]:
    """Both orders of an overlapping get and put are linearizable, whatever the get returns."""
    for kinds in OVERLAPS:
        key = run.new_key()
        leader = yield from run.complete("put", key)
        before = run.counters.operations[-1]
        requests = {kind: run.ask(kind, key, leader) for kind in kinds}
        get, put = requests["get"], requests["put"]
        yield from run.wait(ATTEMPT_SECONDS, get, put)
        if (get.outcome, put.outcome) != ("ok", "ok") or get.replier != put.replier:
            continue

        is_later = end_of(get) > end_of(put)
        if get.result == (before.value if is_later else put.value):
            text = "%s sent the %s value %s the ok of a put" % (
                get.replier, *(("old", "after") if is_later else ("new", "before")))
            raise Stalled(Stall(text, run.identities, get.invoked, False, ORDER_HINT,
                                [before, get, put], ORDER_RULE))
