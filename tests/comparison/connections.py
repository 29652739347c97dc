"""The connections of clients: from near or afar, and one that all loads share."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any, Optional, Union

from cluster.ports import HOST
from cluster.resp import Connection

from .distance import Distance
from .plan import MIB, Excess

# Longer than a disk stays frozen.
TIMEOUT_SECONDS = 90.0
# The batches of a round, counted from 0, before which a limit is exceeded. Odd and even numbers
# alternate, because many loads alternate between reads and writes.
EXCESS_BEFORE = (0, 1, 4, 9, 16, 25, 50, 99)

Command = Sequence[Union[bytes, str, int]]


def encode(command: Command) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"".join([b"*%d\r\n" % len(words), *[b"$%d\r\n%s\r\n" % (len(w), w) for w in words]])


def commands_of(excess: Excess) -> list[Command]:
    """The last one exceeds a limit of docs/limits.md. None uses a key of a load."""
    if excess is Excess.KEY:
        return [["GET", bytes(70_000)]]
    if excess is Excess.VALUE:
        return [["SET", "x", bytes(17 * MIB)]]
    return [["SET", "x", bytes(100_000)], ["MGET", *["x"] * 6000]]


class Route:
    """Whether new connections come from afar."""

    def __init__(self, distance: Optional[Distance] = None) -> None:
        self._distance = distance
        self._far_until = 0.0

    @property
    def is_far(self) -> bool:
        return self._distance is not None and time.monotonic() < self._far_until

    def stay_far(self, seconds: float) -> None:
        self._far_until = time.monotonic() + seconds

    def origin(self) -> contextlib.AbstractContextManager[None]:
        """The block in which to create a socket."""
        return self._distance.far() if self._distance and self.is_far else contextlib.nullcontext()


class RoutedConnection(Connection):
    def __init__(self, port: int, route: Route) -> None:
        with route.origin():
            super().__init__((HOST, port), TIMEOUT_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.descriptor = self._socket.fileno()
        self._route = route
        self._is_far = self._socket.getsockname()[0] != HOST

    @property
    def must_move(self) -> bool:
        """Whether its time at a distance is over."""
        return self._is_far and not self._route.is_far


class SharedConnection:
    """Carries the batches of many threads for one round, as ioredis or a proxy does.

    A thread sends without waiting for the replies of the others. Another user of the connection
    sometimes exceeds a limit directly before a batch. Its errors are no symptoms.
    """

    def __init__(self, port: int, route: Route, excess: Optional[Excess]) -> None:
        self._port = port
        self._route = route
        self._excess = [encode(command) for command in commands_of(excess)] if excess else []
        self._sending = threading.Lock()
        self._batches = 0
        # Only the last one gets new batches.
        self._connections: list[RoutedConnection] = []
        self._broken: set[RoutedConnection] = set()
        # Set once the replies to the latest batch are read.
        self._latest = threading.Event()
        self._latest.set()

    def close(self) -> None:
        for connection in self._connections:
            connection.close()

    def exchange(self, request: bytes, count: int) -> list[Any]:
        """Returns `count` replies. If the connection breaks, all its batches raise `OSError`."""
        is_read = threading.Event()
        try:
            with self._sending:
                excess = self._excess if self._batches in EXCESS_BEFORE else []
                self._batches += 1
                connection = self._current()
                with self._using(connection):
                    connection.send_raw(b"".join([*excess, request]))
                earlier = self._latest
                self._latest = is_read

            earlier.wait()
            with self._using(connection):
                replies = [connection.receive() for _ in range(len(excess) + count)]
            return replies[len(excess):]
        finally:
            is_read.set()

    def _current(self) -> RoutedConnection:
        last = self._connections[-1] if self._connections else None
        if last is None or last in self._broken or last.must_move:
            self._connections.append(RoutedConnection(self._port, self._route))
        return self._connections[-1]

    @contextlib.contextmanager
    def _using(self, connection: RoutedConnection) -> Iterator[None]:
        # After a timeout, the next reply would be that of another batch.
        if connection in self._broken:
            raise ConnectionError("the shared connection has ended")
        try:
            yield
        except OSError:
            self._broken.add(connection)
            raise
