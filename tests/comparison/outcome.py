"""What went wrong in one run of one program."""

import enum
import re
import threading
import time
from dataclasses import dataclass, field
from typing import NamedTuple


class Harm(enum.Enum):
    # Confirmed data is missing or wrong.
    LOST = "lost"
    REFUSED = "refused"
    # A timeout, or an error that asks for a repetition.
    UNAVAILABLE = "unavailable"
    EVICTED = "evicted"
    EVICTED_EARLY = "evicted far below maxmemory"
    DISCONNECTED = "disconnected"
    DIED = "died"
    STALLED = "stalled"
    SLOW = "slow at a distance"


class Symptom(NamedTuple):
    harm: Harm
    load: str
    # What the client did. For a stall, the phase of the run.
    action: str
    # Such as the text of an error. Releases differ in it, so it is not compared.
    detail: str = ""

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        return f"{self.harm.value}: {self.load}, {self.action}{detail}"


@dataclass
class Outcome:
    # For a stall, the longest wait in seconds, and for a transfer the shortest time.
    # Otherwise a count.
    amounts: dict[Symptom, float] = field(default_factory=dict)
    # From INFO. It shows that the node knows its control group.
    memory_capacity: int = 0

    def amount_like(self, symptom: Symptom) -> float:
        """The sum over all details."""
        return sum(amount for other, amount in self.amounts.items()
                   if other._replace(detail=symptom.detail) == symptom)

    def discard_like(self, symptom: Symptom) -> None:
        self.amounts = {other: amount for other, amount in self.amounts.items()
                        if other._replace(detail=symptom.detail) != symptom}

    @property
    def broken_guarantees(self) -> list[Symptom]:
        return [symptom for symptom in self.amounts
                if symptom.harm in (Harm.LOST, Harm.EVICTED_EARLY, Harm.DIED)]


class Recorder:
    """Collects an outcome from the threads of a run."""

    def __init__(self) -> None:
        self.outcome = Outcome()
        self.phase = "start"
        self.served_at = time.monotonic()
        self._before_phase: dict[Symptom, float] = {}
        self._lock = threading.Lock()

    def begin(self, phase: str) -> None:
        self.phase = phase
        self._before_phase = dict(self.outcome.amounts)

    def discard_phase(self) -> None:
        """Losses are kept: nothing excuses them."""
        losses = {symptom: amount for symptom, amount in self.outcome.amounts.items()
                  if symptom.harm is Harm.LOST}
        self.outcome.amounts = {**self._before_phase, **losses}

    def count(self, symptom: Symptom, amount: int = 1) -> None:
        if amount > 0:
            # Sizes and the names of scripts differ between equal errors.
            detail = re.sub(r"\b([0-9a-f]{40}|\d+)\b", "N", symptom.detail)
            symptom = symptom._replace(detail=detail)
            with self._lock:
                self.outcome.amounts[symptom] = self.outcome.amounts.get(symptom, 0) + amount

    def served(self) -> None:
        self.served_at = time.monotonic()

    def died(self, cause: str) -> None:
        # The errors of the clients follow from the death.
        self.discard_phase()
        self.count(Symptom(Harm.DIED, "node", "process", cause))

    def transferred(self, load: str, action: str, seconds: float) -> None:
        with self._lock:
            self.outcome.amounts[Symptom(Harm.SLOW, load, action)] = seconds

    def waited(self, load: str, seconds: float) -> None:
        symptom = Symptom(Harm.STALLED, load, self.phase)
        with self._lock:
            self.outcome.amounts[symptom] = max(self.outcome.amounts.get(symptom, 0), seconds)
