"""What all loads have in common. A load does a fixed amount of work, however long that takes."""

import abc
import contextlib
import random
import selectors
import time
from collections.abc import Iterator, Sequence
from typing import Any, TypeVar

from ..client import Client, Site
from ..connections import TIMEOUT_SECONDS, Command, encode
from ..outcome import Harm, Symptom
from ..plan import LoadPlan, Plan

# Producers, and the final check, use batches of this size.
SMALL_BATCH_BYTES = 256_000
LABEL_BYTES = 10
# Valkey would compress a repeated byte.
_NOISE = random.Random(0).randbytes(1 << 16)
T = TypeVar("T")


def value(number: int, size: int) -> bytes:
    """Begins with the number, and with every shorter value of that number."""
    whole, rest = divmod(size - LABEL_BYTES, len(_NOISE))
    return b"%0*d" % (LABEL_BYTES, number) + _NOISE * whole + _NOISE[:rest]


def chunks(items: Sequence[T], length: int) -> Iterator[Sequence[T]]:
    return (items[first:first + length] for first in range(0, len(items), length))


def small_batch(size: int) -> int:
    return max(1, min(500, SMALL_BATCH_BYTES // size))


class Load(abc.ABC):
    def __init__(self, drawn: LoadPlan, plan: Plan, site: Site) -> None:
        self.drawn = drawn
        self.plan = plan
        self.site = site
        self.client = Client(site, drawn.name)
        self.size = min(drawn.value_size, plan.batch_bytes_max)
        self.items = range(max(1, drawn.data // self.size))

    def fill(self) -> None:  # noqa: B027 (not every load has data)
        """Stores the data with which the application begins."""

    @abc.abstractmethod
    def work(self, turn: int) -> None:
        """The round with this number."""

    def check(self) -> None:  # noqa: B027
        """Compares the stored data with what was confirmed."""

    def part(self, turn: int) -> range:
        """The items for one round."""
        return self.items[turn::len(self.plan.events)]

    def batch_length(self, size: int) -> int:
        return max(1, min(self.drawn["batch"], self.plan.batch_bytes_max // size))

    def count(self, harm: Harm, action: str, amount: int = 1, detail: str = "") -> None:
        self.site.recorder.count(Symptom(harm, self.drawn.name, action, detail), amount)

    def numbers(self, values: Sequence[bytes]) -> list[int]:
        """The numbers of the intact values. Any other value counts as lost."""
        found = [int(each[:LABEL_BYTES]) for each in values if each[:LABEL_BYTES].isdigit()
                 and each == value(int(each[:LABEL_BYTES]), self.size)]
        self.count(Harm.LOST, "damaged values", len(values) - len(found))
        return found

    @contextlib.contextmanager
    def crowd(self, count: int) -> Iterator[list[Client]]:
        """Further connections, which the server has accepted."""
        clients = [Client(self.site, self.drawn.name) for _ in range(count)]
        try:
            # More at once would overflow the backlog of the listening socket.
            for some in chunks(clients, 100):
                for client in some:
                    client.send("connect", encode(["PING"]))
                for client in some:
                    client.receive("connect")
            yield clients
        finally:
            for client in clients:
                client.close()

    def block(self, clients: Sequence[Client], command: Command) -> None:
        """A blocked command has no confirmation, so this waits for some later log entries."""
        for client in clients:
            client.send("wait", encode(command))
        for _ in range(5):
            time.sleep(0.05)
            self.client.ask("delete", "DEL", "nothing")

    def replies(self, clients: Sequence[Client]) -> Iterator[Any]:
        """The replies of blocked clients, in the order of their arrival."""
        with selectors.DefaultSelector() as selector:
            for client in clients:
                if client.descriptor is not None:
                    selector.register(client.descriptor, selectors.EVENT_READ, client)
            while selector.get_map():
                with self.client.timed():
                    ready = selector.select(TIMEOUT_SECONDS)
                if not ready:
                    self.count(Harm.UNAVAILABLE, "wait", len(selector.get_map()))
                    return
                for key, _ in ready:
                    selector.unregister(key.fd)
                    yield key.data.receive("wait")
