"""A list of jobs with a backlog, which consumers take in batches."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from ..client import Client, failed, is_temporary
from ..connections import Command
from ..outcome import Harm
from ..plan import Way
from .load import Load, chunks, small_batch, value


class Queue(Load):
    def fill(self) -> None:
        self._pushed: set[int] = set()
        self._taken: list[int] = []
        # The lengths of the batches that may have been removed without a reply.
        self._uncertain: list[int] = []
        self._push(self.items)

    def work(self, turn: int) -> None:
        # A pipeline is not atomic, so it is only right for one consumer.
        consumers = 1 if self.drawn.way is Way.PIPELINE else self.drawn["consumers"]
        jobs = self.part(turn)[::2]
        batches = max(1, min(100, len(jobs) // self.batch_length(self.size) // consumers))
        with self.crowd(consumers) as clients, ThreadPoolExecutor(consumers) as pool:
            list(pool.map(self._drain, clients, [batches] * consumers))
        self._push([len(self.items) + number for number in jobs[:len(self._taken):2]])

    def check(self) -> None:
        left: list[int] = []
        step = small_batch(self.size)
        for first in range(0, 2 * len(self.items), step):
            jobs = self.client.ask("check", "LRANGE", "queue", first, first + step - 1)
            if failed(jobs):
                return
            if not jobs:
                break
            left += self.numbers(jobs)
        found = self._taken + left
        self.count(Harm.LOST, "jobs", len(self._pushed.difference(found)) - sum(self._uncertain))
        self.count(Harm.LOST, "removals", len(found) - len(set(found)))

    def _push(self, numbers: Sequence[int]) -> None:
        for some in chunks(numbers, small_batch(self.size)):
            jobs = [value(number, self.size) for number in some]
            if not failed(self.client.ask("push", "RPUSH", "queue", *jobs)):
                self._pushed.update(some)

    def _drain(self, client: Client, batches: int) -> None:
        length = self.batch_length(self.size)
        take: list[Command] = [["LRANGE", "queue", 0, length - 1], ["LTRIM", "queue", length, -1]]
        for _ in range(batches):
            jobs, trimmed = client.batch("drain", take, self.drawn.way)
            if is_temporary(jobs) or is_temporary(trimmed):
                self._uncertain.append(length)
            elif not failed(jobs) and not failed(trimmed):
                self._taken.extend(self.numbers(jobs))
