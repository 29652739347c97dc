"""The requests of the application. Each is sent after the reply to the previous one."""

import statistics
import time
from typing import Callable, List

from cluster.resp import Connection, ReplyError

from ..drivers.outcome import LoadFailed
from ..loads import VALUE_BYTES
from ..values import letters

PAGE_KEYS = [f"page:{number}" for number in range(20)]
VALUE = letters(VALUE_BYTES).encode()
PAUSE_SECONDS_MAX = 60.0


def expect(connection: Connection, expected: object, *words: object) -> None:
    connection.send(*words)
    reply = connection.receive()
    if reply != expected:
        raise LoadFailed(f"{words[0]} was answered with {reply!r}")


def fill(connection: Connection) -> None:
    expect(connection, b"OK", "MSET", *(word for key in PAGE_KEYS for word in (key, VALUE)))


def page(connection: Connection) -> None:
    for key in PAGE_KEYS:
        expect(connection, VALUE, "GET", key)
    expect(connection, b"OK", "SET", "session", VALUE)


def job(connection: Connection) -> None:
    expect(connection, 1, "LPUSH", "jobs", VALUE)
    expect(connection, VALUE, "BLMOVE", "jobs", "taken", "RIGHT", "LEFT", 1)
    expect(connection, 1, "LREM", "taken", 1, VALUE)


def median_ms(task: Callable[[Connection], None], connection: Connection, seconds: float) -> float:
    times: List[float] = []
    end = time.monotonic() + seconds
    while (began := time.monotonic()) < end or not times:
        task(connection)
        times.append(time.monotonic() - began)
    return 1e3 * statistics.median(times)


def write_gaps(connection: Connection, seconds: float) -> List[float]:
    """The seconds before each successful write. It continues until the last pause has ended."""
    gaps = []
    last = began = time.monotonic()
    while last < began + seconds:
        connection.send("SET", "session", VALUE)
        reply, now = connection.receive(), time.monotonic()
        if not isinstance(reply, ReplyError):
            gaps.append(now - last)
            last = now
        elif now - last > PAUSE_SECONDS_MAX:
            raise LoadFailed(f"writes did not resume: {reply}")
    return gaps
