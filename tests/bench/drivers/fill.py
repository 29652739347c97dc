"""Writes all keys before a measurement, with the same names as redis-benchmark."""

import socket
from typing import Iterator

from clients.endpoint import Endpoint

from ..loads import Load
from ..values import letters
from .outcome import LoadFailed

# Number of commands in a pipeline.
BATCH = 1_000
TIMEOUT = 20.0
OK = b"+OK\r\n"


def batches(load: Load) -> Iterator[bytes]:
    """SET commands for all keys, in batches."""
    command = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n"
    size = load.value_bytes
    for first in range(0, load.keys, BATCH):
        last = min(first + BATCH, load.keys)
        text = letters(size * (last - first), seed=first).encode()
        yield b"".join(command % (key, size, text[at * size:(at + 1) * size])
                       for at, key in enumerate(range(first, last)))


def over_resp(endpoint: Endpoint, load: Load) -> None:
    """Sends the batches one after the other. Raises an error for any other reply than OK."""
    family = socket.AF_UNIX if isinstance(endpoint.address, str) else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as connection:
        connection.settimeout(TIMEOUT)
        connection.connect(endpoint.address)
        left = load.keys
        for batch in batches(load):
            connection.sendall(batch)
            count = min(BATCH, left)
            _expect_ok(connection, count)
            left -= count


def _expect_ok(connection: socket.socket, count: int) -> None:
    answers = b""
    while len(answers) < count * len(OK):
        more = connection.recv(1 << 16)
        answers += more
        if not more or not (OK * count).startswith(answers):
            raise LoadFailed("a SET was answered with %r" % answers[-100:])
