"""What the programs for Python share.

The argument of a program is the port of the server. For each line on standard input it runs a
round, and prints `answers ` and a JSON object with an answer for each question. Its connections
stay open for the later rounds, but can break between them. It exits after any other error.
"""

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Awaitable, Callable

HOST = "127.0.0.1"
PORT = int(sys.argv[1])
# How many connections a program opens in each round: one for each node behind HAProxy.
NODES = 3
RECONNECT_ATTEMPTS = 100


async def rounds() -> AsyncIterator[int]:
    """Yields the number of each round when it is due."""
    number = 0
    while await asyncio.to_thread(sys.stdin.readline):
        number += 1
        yield number


def report(answers: dict[str, object]) -> None:
    print("answers", json.dumps(answers, default=repr), flush=True)


async def await_reconnect(ping: Callable[[], Awaitable[object]], error: type[Exception]) -> None:
    """Waits until a client has replaced its connection, if that is broken."""
    for _ in range(RECONNECT_ATTEMPTS):
        try:
            await ping()
            return
        except error:
            await asyncio.sleep(0.1)
    await ping()
