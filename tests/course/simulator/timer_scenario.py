"""A scenario for replicas that look at their election timer only while no message arrives.

A storm of redirects keeps them from electing a leader. On a busy machine, it has pauses in which
they succeed. So this scenario asks whether any follower begins an election outside of a pause.
"""

import time
from dataclasses import dataclass
from typing import List, Optional

from .client import Operation
from .journal import LOST, Stall
from .scripted import TICK_MS, ScriptedRun, Stalled, Steps
from .steps import begin

# The time between two requests for a follower, and the shortest time that counts as a pause.
SPACING_MS = 2
PAUSE = 0.008
PENDING_MAX = 4
# A correct follower's timer expires outside of a pause as often as there is none. These chances
# add up. With this sum, it misses them all in less than 1 of 100,000 runs.
CHANCES_NEEDED = 12.0
CHANCE_MIN = 0.3
ROUNDS_MAX = 10
# The time in which a timer that has expired shows after the last request.
GRACE = 0.5

FAULT = "all messages between replicas are lost, and clients keep asking"
RULE = "Clients of the course follow a redirect at once, so without a leader, they never pause."
HINT = ("Look at the election timer in every turn of the loop, also if a message has arrived. A "
        "client's request does not restart it (Raft, 5.2).")


@dataclass
class Request:
    """It had arrived by `delivered`, and the follower had not yet replied at `in_work`."""

    operation: Operation
    delivered: float
    in_work: float


class Follower:
    """Keeps a follower busy with requests, until it asks for votes."""

    def __init__(self, run: ScriptedRun, identity: str):
        self.run = run
        self.identity = identity
        self.key = run.new_key()
        self.requests: List[Request] = []
        self.busy_seconds = 0.0
        # When it asked for votes: the longest time for which it can have had nothing to read.
        self.idle_seconds: Optional[float] = None

    def _pending(self) -> List[Request]:
        return [it for it in self.requests[-PENDING_MAX:] if not it.operation.outcome]

    def ask(self) -> None:
        pending = self._pending()
        for request in pending:
            request.in_work = max(request.in_work, self.run.silent_at[self.identity])

        last = self.requests[-1].operation if self.requests else None
        gap = time.monotonic() - last.invoked if last else PAUSE
        if len(pending) == PENDING_MAX or gap < SPACING_MS / 1000:
            return

        operation = self.run.ask_again(self.key, self.identity, last)
        self.requests.append(Request(operation, time.monotonic(), operation.invoked))
        if gap < PAUSE:
            self.busy_seconds += gap

    def on_campaign(self) -> None:
        """Its messages arrive in order, so its timer has expired after its last reply."""
        answered = [it for it in self.requests if it.operation.outcome]
        pending = self._pending()
        next_work = pending[0].delivered if pending else time.monotonic()
        self.idle_seconds = next_work - answered[-1].in_work if answered else 0.0

    def chance(self) -> float:
        """The part of the time without pauses, if its timer has expired."""
        if self.idle_seconds is None or not self.busy_seconds:
            return 0.0
        share = self.busy_seconds / (self.requests[-1].delivered - self.requests[0].delivered)
        return share if share >= CHANCE_MIN else 0.0


def _round(run: ScriptedRun, leader: str) -> Steps[Optional[float]]:
    """Returns the sum of the missed chances, or None if a follower has passed."""
    followers = {identity: Follower(run, identity) for identity in run.others(leader)}
    silent = dict(followers)

    def note_campaign(sender: str, receiver: str, _: bytes) -> str:
        if receiver != leader and sender in silent:
            silent.pop(sender).on_campaign()
        return LOST

    def has_passed() -> bool:
        return any(it.idle_seconds is not None and it.idle_seconds < PAUSE
                   for it in followers.values())

    run.interfere(FAULT, note_campaign)
    run.tick_ms = SPACING_MS
    for _ in run.until(lambda: not silent or has_passed(), 2 * run.election_wait):
        for follower in silent.values():
            follower.ask()
        yield

    run.tick_ms = TICK_MS
    if silent and not has_passed():
        run.journal.add_event("the clients pause")
        yield from run.until(lambda: not silent, GRACE)
    return None if has_passed() else sum(it.chance() for it in followers.values())


def busy_timer(run: ScriptedRun) -> Steps[None]:
    chances = 0.0
    for _ in range(ROUNDS_MAX):
        leader = yield from begin(run)
        missed = yield from _round(run, leader)
        if missed is None:
            break

        chances += missed
        if chances >= CHANCES_NEEDED:
            text = "followers asked for votes only after a pause between the requests of clients"
            since = max(moment for moment, event in run.journal.events if event == FAULT)
            raise Stalled(Stall(text, run.others(leader), since, False, HINT, rule=RULE))

    yield from begin(run)
