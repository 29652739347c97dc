"""The CPU time of JSON.SET and JSON.GET at the leader of three nodes, as a Markdown table.

    PYTHONPATH=tests python3 -m bench.json_documents PROGRAM [--module librejson.so]

SET and GET of the same text as a string show what the network and the log need. The references are
the time in which Python's parser, which is written in C, reads the text, and with `--module` that
of RedisJSON in Redis 8.8: alone without a disk, and with a sync before each reply and two replicas.
"""

import argparse
import contextlib
import json
import os
import random
import tempfile
import time
from collections.abc import Sequence
from typing import NamedTuple

from cluster.cluster import Demo
from cluster.resp import Connection
from developer import servers

from .systems.redis import Redis
from .usage import cpu_seconds

SIZES = {"1 kB": 1_000, "100 kB": 100_000}
PIPELINES = (1, 16)
KEYS = 16
# It has no common divisor with KEYS, so each write changes its key.
TEXTS = 33
TIMEOUT = 60.0
# The servers with RedisJSON, and whether they are durable.
REFERENCES = {"RedisJSON, durable": True, "RedisJSON, alone": False}
REDIS = ("redis-server", servers.VERSIONS["redis-server"])
WORDS = ["the", "agent", "calls", "a", "tool", "and", '"reads"', "its", "result\n", "first"]


class Server(NamedTuple):
    """A connection to the process that executes the commands."""

    client: Connection
    pid: int


class RedisJson(Redis):
    """Redis with the module, and with the guarantees that are nearest to ours if it is durable."""

    def __init__(self, home: str, module: str, is_durable: bool) -> None:
        program = servers.program(*REDIS)
        super().__init__(home, "redis", is_durable, program, replicas=2 if is_durable else 0)
        self._module = os.path.abspath(module)

    def _start_server(self, home: str, port: int, *options: str) -> None:
        super()._start_server(home, port, "--loadmodule", self._module, *options)

    def connect(self) -> Server:
        return Server(Connection(self._socket, TIMEOUT), self.leader_pid())


def document(size: int, seed: int) -> str:
    """A conversation of at least this many bytes, with texts, numbers and nested values."""
    generator = random.Random(seed)
    messages: list[object] = []
    while size > 0:
        messages.append({
            "id": len(messages),
            "content": " ".join(generator.choices(WORDS, k=12)),
            "usage": {"score": round(generator.random(), 4), "cached": False},
        })
        size -= len(json.dumps(messages[-1]))
    return json.dumps({"thread": "t-1", "messages": messages})


def request(*words: str) -> bytes:
    parts = (f"${len(word)}\r\n{word}\r\n" for word in words)
    return f"*{len(words)}\r\n{''.join(parts)}".encode("ascii")


def repeat(server: Server, batches: Sequence[Sequence[bytes]], seconds: float) -> float:
    """The microseconds of CPU time for a request. The requests of a batch are sent together."""
    count = 0
    before = cpu_seconds([server.pid])
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        batch = batches[count % len(batches)]
        server.client.send_raw(b"".join(batch))
        for _ in batch:
            if (reply := server.client.receive()) is None or isinstance(reply, Exception):
                raise RuntimeError(f"{batch[0][:40]!r} has returned {reply}")
        count += 1
    return (cpu_seconds([server.pid]) - before) / (count * len(batches[0])) * 1e6


def write_and_read(server: Server, is_json: bool, texts: Sequence[str], pipeline: int,
                   seconds: float) -> list[float]:
    """The microseconds to replace the value of a key, and to read it."""
    prefix, path = ("JSON.", ["$"]) if is_json else ("", [])
    numbers = range(KEYS * TEXTS)
    writes = [request(prefix + "SET", str(it % KEYS), *path, texts[it % TEXTS]) for it in numbers]
    reads = [request(prefix + "GET", str(it % KEYS), *path) for it in numbers]

    server.client.ask("FLUSHALL")
    for key in range(KEYS):
        server.client.ask(prefix + "SET", key, *path, texts[-1])

    starts = numbers[::pipeline]
    return [repeat(server, [requests[start:start + pipeline] for start in starts], seconds)
            for requests in (writes, reads)]


def parsing(texts: Sequence[str], seconds: float) -> float:
    """The microseconds to parse a text."""
    count = 0
    before = time.process_time()
    while (used := time.process_time() - before) < seconds:
        for text in texts:
            json.loads(text)
        count += len(texts)
    return used / count * 1e6


def print_table(leader: Server, others: dict[str, Server], seconds: float) -> None:
    """Each reference has its time, and in parentheses the ratio of ours to it."""
    columns = ["pipeline", "CPU time, µs", "as a string", "parsing", *others]
    print(f"| command | {' | '.join(columns)} |\n|---|{'---:|' * len(columns)}")

    for size, length in SIZES.items():
        texts = [document(length, seed) for seed in range(TEXTS)]
        parsed = parsing(texts, seconds)
        for pipeline in PIPELINES:
            times = [write_and_read(leader, True, texts, pipeline, seconds),
                     write_and_read(leader, False, texts, pipeline, seconds),
                     [parsed, parsed]]
            times += [write_and_read(it, True, texts, pipeline, seconds) for it in others.values()]
            for command, (own, *references) in zip(("JSON.SET", "JSON.GET"), zip(*times)):
                cells = " | ".join(f"{it:,.1f} ({own / it:.2f})" for it in references)
                print(f"| `{command}` of {size} | {pipeline} | {own:,.1f} | {cells} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--module", help="the library of RedisJSON")
    parser.add_argument("--seconds", type=float, default=3.0, help="the duration of a measurement")
    options = parser.parse_args()
    if options.module and (problem := servers.install(*REDIS)):
        parser.error(problem)

    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        others = {}
        for name, is_durable in REFERENCES.items() if options.module else ():
            redis = RedisJson(os.path.join(root, str(is_durable)), options.module, is_durable)
            stack.enter_context(redis)
            others[name] = redis.connect()
            stack.enter_context(others[name].client)

        demo = Demo(options.program, os.path.join(root, "nodes"), ["--nodes", "3"])
        stack.enter_context(demo).start()
        leader = demo.nodes[demo.leader()]
        with Connection(leader.client_socket, TIMEOUT) as client:
            print_table(Server(client, leader.pid), others, options.seconds)


if __name__ == "__main__":
    main()
