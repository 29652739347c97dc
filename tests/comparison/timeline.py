"""When the clients of a run did something that can explain a symptom."""

import contextlib
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass


@dataclass
class _Span:
    size: int
    began: float
    ended: float = math.inf


class Timeline:
    def __init__(self) -> None:
        self._spans: list[_Span] = []

    @contextlib.contextmanager
    def during(self, size: int) -> Iterator[None]:
        """The block transfers this many bytes."""
        span = _Span(size, time.monotonic())
        self._spans.append(span)
        try:
            yield
        finally:
            span.ended = time.monotonic()

    def largest(self, began: float, ended: float) -> int:
        return max((span.size for span in self._between(began, ended)), default=0)

    def idle_seconds(self, began: float, ended: float) -> float:
        """How much of this time had no transfer."""
        idle, reached = 0.0, began
        for span in sorted(self._between(began, ended), key=lambda span: span.began):
            idle += max(0, span.began - reached)
            reached = max(reached, span.ended)
        return idle + max(0, ended - reached)

    def _between(self, began: float, ended: float) -> list[_Span]:
        return [span for span in self._spans if span.began <= ended and span.ended >= began]
