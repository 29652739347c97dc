"""A small client that follows MOVED, and keys for the tests."""

import binascii
from typing import Any, Dict

from cluster.ports import HOST
from cluster.resp import Connection, ReplyError

from .systems import SLOTS

PIPELINE = 2000
SET_STRING = "SET key:{0:08} {0:020}"


def slot_of(key: str) -> int:
    """The slot of a key without a hash tag."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS


class Router:
    """Use it in a `with` statement."""

    def __init__(self, port: int):
        self._first = port
        self._owners: Dict[int, int] = {}
        self._connections: Dict[int, Connection] = {}

    def __enter__(self) -> "Router":
        return self

    def __exit__(self, *_: Any) -> None:
        for connection in self._connections.values():
            connection.close()

    def ask(self, name: str, key: str, *words: Any) -> Any:
        slot = slot_of(key)
        while True:
            port = self._owners.get(slot, self._first)
            if port not in self._connections:
                self._connections[port] = Connection((HOST, port), 60.0)
            try:
                return self._connections[port].ask(name, key, *words)
            except ReplyError as error:
                if not str(error).startswith("MOVED"):
                    raise
                self._owners[slot] = int(str(error).rsplit(":", 1)[1])


def repeat(port: int, line: str, count: int) -> None:
    """Sends a command many times. Each time, `line` is formatted with the next number."""
    with Connection((HOST, port), 60.0) as connection:
        for first in range(0, count, PIPELINE):
            numbers = range(first, min(count, first + PIPELINE))
            connection.send_raw("".join(line.format(it) + "\r\n" for it in numbers).encode())
            errors = [error for error in (connection.skip_reply() for _ in numbers) if error]
            if errors:
                raise errors[0]


def fill(port: int, count: int) -> None:
    """Writes keys of 12 bytes with values of 20 to a server that owns all slots."""
    repeat(port, SET_STRING, count)
