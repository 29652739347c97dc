"""Keys with an expiry time, which a policy may evict: a cache whose values grow, and sessions."""

import abc
from collections.abc import Sequence

from ..client import failed
from ..connections import Command
from ..outcome import Harm
from ..plan import NOMINAL_MEMORY, Way
from .load import Load, chunks, small_batch, value

# No key expires during a run.
SECONDS = 86_400


class Expiring(Load):
    """Values only grow, so a short one shows a lost write."""

    @abc.abstractmethod
    def writes(self, number: int, size: int) -> list[Command]:
        """The first command stores the value."""

    @abc.abstractmethod
    def read(self, number: int) -> Command:
        """Returns the value."""

    def fill(self) -> None:
        self._sizes: dict[int, int] = {}
        self.store(self.items, self.size, Way.PIPELINE)

    def check(self) -> None:
        largest = max(self._sizes.values(), default=self.size)
        for some in chunks(self.items, small_batch(largest)):
            self.fetch("check", some, Way.PIPELINE)

    def store(self, numbers: Sequence[int], size: int, way: Way) -> None:
        for some in chunks(numbers, small_batch(size)):
            commands = [command for number in some for command in self.writes(number, size)]
            replies = self.client.batch("write", commands, way)[::len(commands) // len(some)]
            self._sizes.update(
                (each, size) for each, reply in zip(some, replies) if not failed(reply))

    def fetch(self, action: str, numbers: Sequence[int], way: Way) -> None:
        replies = self.client.batch(action, [self.read(number) for number in numbers], way)
        for number, reply in zip(numbers, replies):
            if failed(reply) or number not in self._sizes:
                continue
            if reply is None:
                del self._sizes[number]
                self.count(Harm.EVICTED if self.plan.maxmemory else Harm.LOST, "keys")
            elif len(reply) < self._sizes[number] or not self.is_intact(number, reply):
                self.count(Harm.LOST, "values")

    def is_intact(self, number: int, found: bytes) -> bool:
        return found == value(number, len(found))


class Cache(Expiring):
    def writes(self, number: int, size: int) -> list[Command]:
        key, content = f"cache:{number}", value(number, size)
        if size > self.size and self.drawn["in_place"]:
            return [["SETRANGE", key, self.size, content[self.size:]], ["EXPIRE", key, SECONDS]]
        return [["SET", key, content, "EX", SECONDS]]

    def read(self, number: int) -> Command:
        return ["GET", f"cache:{number}"]

    def is_intact(self, number: int, found: bytes) -> bool:
        # SETRANGE fills the beginning of an evicted or refused key with zeros.
        padded = self.drawn["in_place"] and found.startswith(bytes(self.size))
        first = self.size if padded else 0
        return found[first:] == value(number, len(found))[first:]

    def work(self, turn: int) -> None:
        grown = self.size * (100 + self.drawn["growth_percent"]) // 100
        grown = min(grown, self.plan.batch_bytes_max)
        # Writing more than the whole memory would only take longer.
        count = (self.plan.memory or NOMINAL_MEMORY) // grown // len(self.plan.events)
        for some in chunks(self.part(turn)[:count], self.batch_length(self.size)):
            self.fetch("read", some, self.drawn.way)
            self.store(some, grown, self.drawn.way)


class Sessions(Expiring):
    def writes(self, number: int, size: int) -> list[Command]:
        key, content = f"session:{number}", value(number, size)
        if self.drawn["hashes"]:
            return [["HSET", key, "user", number, "data", content], ["EXPIRE", key, SECONDS]]
        return [["SET", key, content, "EX", SECONDS]]

    def read(self, number: int) -> Command:
        key = f"session:{number}"
        return ["HGET", key, "data"] if self.drawn["hashes"] else ["GET", key]

    def work(self, turn: int) -> None:
        length = self.batch_length(self.size)
        for some in chunks(self.part(turn)[:100 * length:2], length):
            self.fetch("read", some, self.drawn.way)
            touches: list[Command] = [["EXPIRE", f"session:{number}", SECONDS] for number in some]
            self.client.batch("touch", touches, self.drawn.way)
            self.store(some[::4], self.size + 1, self.drawn.way)
