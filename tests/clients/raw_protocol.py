"""Tests the Redis protocol directly: sends bytes and compares the replies."""

import time

from cluster.resp import Connection, ReplyError

from .endpoint import Endpoint
from .results import Check, expect, expect_true

TIMEOUT = 20.0
# The default limit for values. Transactions have 8 MiB more.
VALUE_MAX = 16 << 20
BULK_MAX = 1 << 20


def connect(endpoint: Endpoint) -> Connection:
    return Connection(endpoint.address, TIMEOUT)


def inline(endpoint: Endpoint) -> None:
    """Inline commands, some of them split across packets."""
    with connect(endpoint) as node:
        node.send_raw(b"PI")
        time.sleep(0.01)
        node.send_raw(b"NG\r\n\r\nSET %sinline 'a b'\r\n" % endpoint.key.encode())
        expect("PING", node.receive(), b"PONG")
        expect("SET", node.receive(), b"OK")
        expect("GET", node.ask("GET", endpoint.key + "inline"), b"a b")


def pipeline(endpoint: Endpoint) -> None:
    """A pipeline of a thousand commands, whose replies must be in order."""
    with connect(endpoint) as node:
        key = endpoint.key + "pipeline"
        node.ask("DEL", key)
        for number in range(1000):
            node.send(*[("INCR", key), ("PING", number), ("GET", key)][number % 3])
        count = 0
        for number in range(1000):
            if number % 3 == 0:
                count += 1
            wanted = [count, b"%d" % number, b"%d" % count][number % 3]
            expect("reply %d" % number, node.receive(), wanted)


def large_batches(endpoint: Endpoint) -> None:
    """A pipeline with more commands than a node executes at once. Each must get a reply."""
    with connect(endpoint) as node:
        key = endpoint.key + "batches"
        node.ask("DEL", key)
        node.send_raw(b"INCR %s\r\n" % key.encode() * 5000)
        for count in range(5000):
            expect("INCR", node.receive(), count + 1)
        value = b"x" * 100000
        for _ in range(20):
            node.send("SET", key, value)
        expect("SET", [node.receive() for _ in range(20)], [b"OK"] * 20)
        # The same for a command that must wait for a reply of the leader.
        node.send_raw(b"SET %s 1\r\nONCE %s%d INCR %s\r\nWATCH %s\r\nMULTI\r\nEXEC\r\n" % (
            key.encode(), key.encode(), time.time_ns(), key.encode(), key.encode()))
        expect("replies", [node.receive() for _ in range(5)], [b"OK", 2, b"OK", b"OK", []])


def transaction(endpoint: Endpoint) -> None:
    """MULTI with commands that the store executes and others."""
    with connect(endpoint) as node:
        key = endpoint.key + "transaction"
        node.ask("MULTI")
        for words in (("SET", key, 1), ("PING", "x"), ("INCR", key), ("INCR", key + "!", 1)):
            node.send(*words)
        expect("queued", [node.receive() for _ in range(3)], [b"QUEUED"] * 3)
        expect_true("a wrong command is rejected", isinstance(node.receive(), ReplyError))
        node.send("EXEC")
        expect_true("EXECABORT", str(node.receive()).startswith("EXECABORT"))
        node.ask("MULTI")
        node.ask("SET", key, 5)
        node.ask("PING", "x")
        node.ask("GET", key)
        expect("EXEC", node.ask("EXEC"), [b"OK", b"x", b"5"])


def too_large(endpoint: Endpoint) -> None:
    """A value and a transaction that exceed the limits. They are rejected, and the node continues.
    """
    with connect(endpoint) as node:
        key = endpoint.key + "large"
        expect("SET of the longest value", node.ask("SET", key, b"x" * VALUE_MAX), b"OK")
        expect("GET of the longest value", node.ask("GET", key), b"x" * VALUE_MAX)
        node.ask("MULTI")
        for _ in range(5):
            node.send("SET", key, b"y" * VALUE_MAX)
            node.receive()
        node.send("EXEC")
        expect_true("EXECABORT", str(node.receive()).startswith("EXECABORT"))
        expect("the value is unchanged", node.ask("STRLEN", key), VALUE_MAX)
        expect("DEL", node.ask("DEL", key), 1)
    with connect(endpoint) as node:
        node.send("SET", key, b"x" * (VALUE_MAX + 1))
        expect_true("too long", "exceeds the limit" in str(node.receive()))
        expect("PING on the same connection", node.ask("PING"), b"PONG")


def large_answers(endpoint: Endpoint) -> None:
    """A pipeline whose replies do not fit into one message between nodes."""
    with connect(endpoint) as node:
        key, value = endpoint.key + "answers", b"x" * BULK_MAX
        node.ask("SET", key, value)
        node.send("MGET", *[key] * 12)
        expect("MGET of 12 MB", node.receive(), [value] * 12)
        node.send("PING", "before")
        for _ in range(60):
            node.send("GET", key)
        node.send("PING", "after")
        expect("order", node.receive(), b"before")
        for _ in range(60):
            expect("60 MB in a pipeline", node.receive(), value)
        expect("order", node.receive(), b"after")
        node.ask("DEL", key)


def exactly_once(endpoint: Endpoint) -> None:
    """ONCE: a request with the same token is executed once."""
    with connect(endpoint) as node:
        key, token = endpoint.key + "once", "%s%d" % (endpoint.key, time.time_ns())
        node.ask("DEL", key)
        answers = [node.ask("ONCE", token, "INCR", key) for _ in range(3)]
        expect("replies", answers, [1, 1, 1])
        expect("value", node.ask("GET", key), b"1")


def cluster_view(endpoint: Endpoint) -> None:
    """The CLUSTER commands: one node owns all slots, and one is `myself`."""
    with connect(endpoint) as node:
        # This waits for a leader, if there is none.
        node.ask("SET", endpoint.key + "{slot}", 1)
        lines = node.ask("CLUSTER", "NODES").decode().splitlines()
        expect("myself", sum("myself," in line for line in lines), 1)
        masters = [line.split() for line in lines if "master" in line.split()[2]]
        expect("slots of the master", [line[8:] for line in masters], [["0-16383"]])
        slots = node.ask("CLUSTER", "SLOTS")
        expect("slots", slots[0][:2], [0, 16383])
        expect("owner of the slots", slots[0][2][2].decode(), masters[0][0])
        expect("nodes", len(slots[0]) - 2, len(lines))
        info = node.ask("CLUSTER", "INFO")
        expect_true("state", b"cluster_state:ok\r\n" in info)
        shards = node.ask("CLUSTER", "SHARDS")
        expect("shards", shards[0][:2], [b"slots", [0, 16383]])
        slot = node.ask("CLUSTER", "KEYSLOT", "slot")
        expect_true("number of keys in a slot", node.ask("CLUSTER", "COUNTKEYSINSLOT", slot) >= 1)


CHECKS: "tuple[Check, ...]" = (
    ("inline commands", inline),
    ("a pipeline of 1000 commands", pipeline),
    ("pipelines of 5000 commands and of 2 MB", large_batches),
    ("MULTI, EXEC, EXECABORT", transaction),
    ("values and transactions above the limits", too_large),
    ("a reply of 12 MB, a pipeline of 60 MB", large_answers),
    ("ONCE executes a command once", exactly_once),
    ("CLUSTER NODES, SLOTS, SHARDS, INFO", cluster_view),
)


def everywhere(endpoints: "list[Endpoint]") -> Check:
    """A completed write is visible at every address."""
    def check(endpoint: Endpoint) -> None:
        with connect(endpoint) as writer:
            for number, other in enumerate(endpoints):
                with connect(other) as reader:
                    for step in range(10):
                        value = b"%d" % (100 * number + step)
                        writer.ask("SET", endpoint.key + "seen", value)
                        expect("read through %s" % other.name,
                               reader.ask("GET", endpoint.key + "seen"), value)
    return "writes are visible at every other address", check
