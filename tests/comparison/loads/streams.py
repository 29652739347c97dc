"""A stream with groups of consumers, and one whose readers all wait for the next entry."""

from ..client import failed, is_temporary
from ..connections import Command
from ..outcome import Harm
from ..plan import Way
from .load import Load, chunks, small_batch, value


class Streams(Load):
    def fill(self) -> None:
        # The entries that each group has received, and the groups that may have missed a reply.
        self._received: dict[str, list[int]] = {}
        self._uncertain: set[str] = set()
        for group in (f"group-{number}" for number in range(self.drawn["groups"])):
            reply = self.client.ask("add", "XGROUP", "CREATE", "events", group, 0, "MKSTREAM")
            if not failed(reply):
                self._received[group] = []
        self._added: set[int] = set()
        for some in chunks(self.items, small_batch(self.size)):
            adds: list[Command] = [["XADD", "events", f"{each}-1", "data", value(each, self.size)]
                                   for each in some]
            replies = self.client.batch("add", adds, self.drawn.way)
            self._added.update(number for number, reply in zip(some, replies) if not failed(reply))

    def work(self, turn: int) -> None:
        length = self.batch_length(self.size)
        for _ in range(min(50, len(self.part(turn)) // length + 1)):
            for group in self._received:
                self._consume(group, length)
        self._broadcast(turn)

    def check(self) -> None:
        for group, numbers in self._received.items():
            self.count(Harm.LOST, "positions of groups", len(numbers) - len(set(numbers)))
            if group not in self._uncertain:
                due = self._added.intersection(range(max(numbers, default=0)))
                self.count(Harm.LOST, "deliveries", len(due.difference(numbers)))
        for some in chunks(self.items, small_batch(self.size)):
            entries = self.client.ask("check", "XRANGE", "events", some[0], some[-1])
            if not failed(entries):
                found = self.numbers([fields[1] for _, fields in entries])
                self.count(Harm.LOST, "entries", len(self._added.intersection(some) - set(found)))

    def _consume(self, group: str, length: int) -> None:
        read: Command = ["XREADGROUP", "GROUP", group, "consumer", "COUNT", length,
                         "STREAMS", "events", ">"]
        # The script of `batch` takes the first argument for the key.
        way = Way.PIPELINE if self.drawn.way is Way.SCRIPT else self.drawn.way
        reply = self.client.batch("consume", [read], way)[0]
        if is_temporary(reply):
            self._uncertain.add(group)
        if reply is None or failed(reply):
            return
        entries = reply[0][1]
        self._received[group] += self.numbers([fields[1] for _, fields in entries])
        if self.drawn["acknowledges"]:
            self.client.ask("acknowledge", "XACK", "events", group, *(name for name, _ in entries))

    def _broadcast(self, turn: int) -> None:
        key = f"news:{turn}"
        with self.crowd(self.drawn["readers"]) as readers:
            self.block(readers, ["XREAD", "BLOCK", 0, "STREAMS", key, 0])
            news = [b"data", value(turn, self.size)]
            if not failed(self.client.ask("add", "XADD", key, "1-1", *news)):
                expected = [[key.encode(), [[b"1-1", news]]]]
                self.count(Harm.LOST, "news", sum(
                    not failed(reply) and reply != expected for reply in self.replies(readers)))
