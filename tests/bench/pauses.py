"""`run.py bench pauses`: how long a client waits while another one runs a large command.

One client sends a small write after the other, and a second one runs each command that can touch
many elements. The result is the CPU time that the node's main thread needs between a write and its
reply, because that does not depend on other programs. It includes the work after the command, such
as freeing memory. The time on the clock is reported, too: it would show a wait for another thread.
"""

import itertools
import multiprocessing
import time
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Sequence, Set, Tuple

from cluster.resp import Connection, ReplyError

from .progress import Progress
from .report.table import Table, figure
from .systems.quorate import Quorate
from .systems.system import Route

# With more, the replies of most commands would be too long, and KEYS is refused.
ELEMENTS = 1_000_000
ELEMENTS_QUICK = 200_000
# The longest time that a command may add to that of an idle node.
LIMIT_MS = 50.0
# Items in one command, and commands that are sent before their replies are read.
ARGUMENTS = 2_000
PIPELINE = 10
TIMEOUT = 300.0
# How long to measure after the reply: a node frees memory in steps.
AFTER_SECONDS = 0.5

LONG_VALUE = b"\x01" * (16 << 20)

Words = Tuple[Any, ...]


def commands(first: Words, items: Callable[[int], Words], count: int) -> Iterator[Words]:
    """Commands that add `count` items, many with each."""
    for start in range(0, count, ARGUMENTS):
        words = list(first)
        for number in range(start, min(start + ARGUMENTS, count)):
            words.extend(items(number))
        yield tuple(words)


def data(count: int) -> Dict[str, Iterator[Words]]:
    """The large values, and the commands that create them. `{keys}` are keys instead of a value."""
    def member(number: int) -> Words:
        return ("member:%d" % number,)

    return {
        "hash": commands(("HSET", "hash"), lambda n: (n, ""), count * 96 // 100),
        "list": commands(("RPUSH", "list"), member, count),
        "set": commands(("SADD", "set"), member, count),
        "numbers": commands(("SADD", "numbers"), lambda n: (n,), count),
        "sorted": commands(("ZADD", "sorted"), lambda n: (n, "member:%d" % n), count),
        "equal": commands(("ZADD", "equal"), lambda n: (0, "member:%08d" % n), count),
        "places": commands(("GEOADD", "places"),
                           lambda n: (n % 360 - 180, n % 170 - 85, "place:%d" % n), count),
        "stream": (("XADD", "stream", "%d-1" % (number + 1), "field", "value")
                   for number in range(count)),
        "bits": iter([("SETRANGE", "bits", 0, b"\x01" * (15 << 20))]),
        "{keys}": commands(("MSET",), lambda n: ("key:%d" % n, "value"), count - 20),
    }


class Case(NamedTuple):
    """A command. `copy` is a copy of the value with this name, for commands that change it."""

    source: str
    words: Words


def cases(count: int) -> Sequence[Case]:
    """Every command of the table whose work grows with the size of a value or of the store, with
    arguments that make it touch as many elements as possible.
    """
    half = count // 2
    return [Case(source, tuple(text.split())) for source, text in (
        ("hash", "HGETALL copy"), ("hash", "HKEYS copy"), ("hash", "HVALS copy"),
        ("hash", "HRANDFIELD copy %d" % count), ("hash", "HSCAN copy 0 COUNT %d" % count),
        ("hash", "DEL copy"), ("hash", "COPY copy other REPLACE"), ("hash", "DUMP copy"),
        ("list", "LRANGE copy 0 -1"), ("list", "LPOS copy none"), ("list", "LREM copy 0 none"),
        ("list", "LREM copy 0 member:1"), ("list", "LTRIM copy %d -1" % half),
        ("list", "LINSERT copy BEFORE none x"), ("list", "LPOP copy %d" % count),
        ("list", "LMPOP 1 copy LEFT COUNT %d" % count), ("list", "SORT copy ALPHA LIMIT 0 1"),
        ("list", "DEL copy"),
        ("set", "SMEMBERS copy"), ("set", "SPOP copy %d" % count),
        ("set", "SRANDMEMBER copy %d" % count), ("set", "SINTERCARD 2 copy set"),
        ("set", "SINTER copy set"), ("set", "SUNION copy numbers"), ("set", "SDIFF copy numbers"),
        ("set", "SINTERSTORE other copy set"), ("set", "SUNIONSTORE other copy numbers"),
        ("set", "SDIFFSTORE other copy numbers"), ("numbers", "SORT copy LIMIT 0 1"),
        ("set", "DEL copy"),
        ("sorted", "ZRANGE copy 0 -1"), ("sorted", "ZRANGESTORE other copy 0 -1"),
        ("sorted", "ZRANGEBYSCORE copy -inf +inf"), ("equal", "ZRANGEBYLEX copy - +"),
        ("sorted", "ZREMRANGEBYRANK copy 0 -1"), ("sorted", "ZREMRANGEBYRANK copy 1 -2"),
        ("sorted", "ZREMRANGEBYSCORE copy 1 %d" % (count - 2)),
        ("equal", "ZREMRANGEBYLEX copy [member:00000001 +"), ("sorted", "ZPOPMIN copy %d" % half),
        ("sorted", "ZMPOP 1 copy MAX COUNT %d" % half), ("sorted", "ZRANDMEMBER copy %d" % count),
        ("sorted", "ZUNION 2 copy equal"), ("sorted", "ZINTERCARD 2 copy sorted"),
        ("sorted", "ZUNIONSTORE other 2 copy equal"),
        ("sorted", "ZINTERSTORE other 2 copy sorted"), ("sorted", "ZDIFFSTORE other 2 copy set"),
        ("places", "GEOSEARCH copy FROMLONLAT 0 0 BYRADIUS 30000 km ASC COUNT 1"),
        ("places", "GEOSEARCHSTORE other copy FROMLONLAT 0 0 BYRADIUS 30000 km"),
        ("places", "GEORADIUS copy 0 0 30000 km COUNT 1"),
        ("stream", "XRANGE copy - +"), ("stream", "XRANGE copy - + COUNT %d" % (count // 4)),
        ("stream", "XTRIM copy MAXLEN 1"),
        ("stream", "XTRIM copy MAXLEN ~ 1"), ("stream", "XREAD STREAMS copy 0"),
        ("stream", "XINFO STREAM copy FULL COUNT 0"),
        ("stream", "XADD copy MAXLEN 1 * field value"), ("stream", "DEL copy"),
        ("bits", "BITCOUNT copy"), ("bits", "BITPOS copy 0"), ("bits", "BITOP NOT other copy"),
        ("bits", "APPEND copy x"), ("bits", "GET copy"), ("bits", "LCS copy copy LEN"),
        ("bits", "SET copy {16MiB}"),
        ("{keys}", "DBSIZE"), ("{keys}", "RANDOMKEY"), ("{keys}", "KEYS none"),
        ("{keys}", "KEYS *"),
        ("{keys}", "SCAN 0 COUNT %d" % count), ("{keys}", "SWAPDB 0 1"), ("{keys}", "SWAPDB 0 1"),
        ("{keys}", "FLUSHALL"),
    )]


class Wait(NamedTuple):
    """The time until the reply to a small write, in milliseconds."""

    cpu: float
    clock: float


def probe(address: Any, pid: int, longest: Any, is_over: Any) -> None:
    """Sends small writes, and keeps the longest waits in the shared array `longest`."""
    def now() -> Wait:
        with open("/proc/%d/task/%d/schedstat" % (pid, pid), encoding="ascii") as fields:
            return Wait(int(fields.read().split()[0]) / 1e6, time.monotonic() * 1e3)

    with Connection(address, TIMEOUT) as connection:
        before = now()
        while not is_over.is_set():
            connection.ask("INCR", "counter")
            after = now()
            with longest.get_lock():
                longest[:] = [max(old, end - start)
                              for old, start, end in zip(longest[:], before, after)]
            before = after


class Waits:
    """Runs `probe` in another process, so that it does not wait while this one parses a long reply.
    Use it in a `with` statement.
    """

    def __init__(self, address: Any, pid: int):
        self._longest: Any = multiprocessing.Array("d", 2)
        self._is_over = multiprocessing.Event()
        self._process = multiprocessing.Process(
            target=probe, args=(address, pid, self._longest, self._is_over), daemon=True)

    def __enter__(self) -> "Waits":
        self._process.start()
        return self

    def __exit__(self, *_: Any) -> None:
        self._is_over.set()
        self._process.join()

    def during(self, connection: Connection, words: Words) -> Tuple[Wait, Any]:
        """The longest waits while another client runs a command and shortly after it, and the
        error of the command, if there is one.
        """
        self._longest[:] = [0.0, 0.0]
        connection.send(*words)
        error = connection.skip_reply()
        time.sleep(AFTER_SECONDS)
        if not self._process.is_alive():
            raise ConnectionError("the client that measures has failed")
        return Wait(*self._longest[:]), error


def fill(connection: Connection, wanted: Iterator[Words]) -> None:
    """Runs these commands, several at a time."""
    for batch in iter(lambda: list(itertools.islice(wanted, PIPELINE)), []):
        for words in batch:
            connection.send(*words)
        for _ in batch:
            reply = connection.receive()
            if isinstance(reply, ReplyError):
                raise reply


def summary(table: Table) -> Table:
    """The rows of `run` with the longest waits of each kind, and the longest of the others."""
    def longest(rows: List[Sequence[str]], column: int) -> List[Sequence[str]]:
        return sorted(rows, key=lambda row: -float(row[column].replace(",", "")))

    idle, *rows = table.rows
    worst = longest(rows, 1)[:7] + longest(rows, 2)[:3]
    others = [row for row in rows if row not in worst]
    short = Table(*table.head[:3])
    short.rows = [row[:3] for row in longest(rows, 1) if row in worst]
    short.add("the other %d commands" % len(others), longest(others, 1)[0][1],
              longest(others, 2)[0][2])
    short.add(*idle[:3])
    return short


def run(program: str, home: str, options: List[str], count: int,
        progress: Progress) -> Tuple[Table, List[str]]:
    """Measures all commands. Returns a table, and the commands that exceed the limit."""
    table = Table("{:,} elements".format(count), "longest wait, ms CPU time", "ms on the clock",
                  "reply")
    too_long = []
    with Quorate(home, program, options=options, nodes=1) as system:
        address = system.endpoints(Route.TCP)[0].address
        with Connection(address, TIMEOUT) as connection, Waits(address, system.pids()[0]) as waits:
            idle, _ = waits.during(connection, ("PING",))
            table.add("idle", figure(idle.cpu), figure(idle.clock), "-")
            made = data(count)
            filled: Set[str] = set()
            for case in cases(count):
                # Operations on two values need the other one, too.
                for name in {case.source, *case.words} & set(made) - filled:
                    progress.say("creating %s" % name)
                    fill(connection, made[name])
                    filled.add(name)
                if case.source != "{keys}":
                    connection.ask("DEL", "other")
                    connection.ask("COPY", case.source, "copy", "REPLACE")
                    time.sleep(AFTER_SECONDS)
                title = " ".join(case.words)
                words = tuple(LONG_VALUE if word == "{16MiB}" else word for word in case.words)
                wait, reply = waits.during(connection, words)
                error = "ok" if reply is None else str(reply)[:60]
                table.add(title, figure(wait.cpu), figure(wait.clock), error)
                progress.say("%8.1f ms  %8.1f ms  %s  %s" % (*wait, title, error))
                if wait.cpu > idle.cpu + LIMIT_MS:
                    too_long.append("%s: %.0f ms" % (title, wait.cpu))
    return table, too_long
