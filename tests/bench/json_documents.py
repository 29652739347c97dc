"""The CPU time of JSON.SET and JSON.GET at the leader of three nodes, as a Markdown table.

    PYTHONPATH=tests python3 -m bench.json_documents PROGRAM

The reference is the time in which Python's parser, which is written in C, reads the same text. SET
and GET of that text as a string show what the network and the log need.
"""

import argparse
import json
import os
import random
import tempfile
import time
from collections.abc import Sequence

from cluster.cluster import Demo
from cluster.resp import Connection

from .usage import cpu_seconds

SIZES = {"1 kB": 1_000, "100 kB": 100_000}
KEYS = 16
TIMEOUT = 60.0
WORDS = ["the", "agent", "calls", "a", "tool", "and", '"reads"', "its", "result\n", "first"]


def document(size: int) -> str:
    """A conversation of at least this many bytes, with texts, numbers and nested values."""
    generator = random.Random(size)
    messages: list[object] = []
    while len(text := json.dumps({"thread": "t-1", "messages": messages})) < size:
        messages.append({
            "id": len(messages),
            "content": " ".join(generator.choices(WORDS, k=12)),
            "usage": {"score": round(generator.random(), 4), "cached": False},
        })
    return text


def at_leader(client: Connection, pid: int, words: Sequence[str], seconds: float) -> float:
    """The microseconds for a command. A pipeline has one for each key, which follows the name."""
    count = 0
    before = cpu_seconds([pid])
    while (used := cpu_seconds([pid]) - before) < seconds:
        for key in range(KEYS):
            client.send(words[0], key, *words[1:])
        for _ in range(KEYS):
            if (reply := client.receive()) is None or isinstance(reply, Exception):
                raise RuntimeError(f"{words[0]} has returned {reply}")
        count += KEYS
    return used / count * 1e6


def parsing(text: str, seconds: float) -> float:
    """The microseconds to parse a text."""
    count = 0
    before = time.process_time()
    while (used := time.process_time() - before) < seconds:
        for _ in range(KEYS):
            json.loads(text)
        count += KEYS
    return used / count * 1e6


def print_rows(client: Connection, pid: int, size: str, seconds: float) -> None:
    text = document(SIZES[size])
    parsed = parsing(text, seconds)
    client.ask("FLUSHALL")
    strings = [at_leader(client, pid, words, seconds) for words in (["SET", text], ["GET"])]

    client.ask("FLUSHALL")
    for words, string in zip((["JSON.SET", "$", text], ["JSON.GET", "$"]), strings):
        own = at_leader(client, pid, words, seconds)
        times = " | ".join(f"{value:,.1f}" for value in (own, string, parsed))
        print(f"| `{words[0]}` of {size} | {times} | {own / parsed:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--seconds", type=float, default=2.0, help="the CPU time of a measurement")
    options = parser.parse_args()

    with (tempfile.TemporaryDirectory() as root,
          Demo(options.program, os.path.join(root, "nodes"), ["--nodes", "3"]) as demo):
        demo.start()
        leader = demo.nodes[demo.leader()]
        print("| command | CPU time, µs | as a string | parsing | ratio to parsing |")
        print("|---|---:|---:|---:|---:|")
        with Connection(leader.client_socket, TIMEOUT) as client:
            for size in SIZES:
                print_rows(client, leader.pid, size, options.seconds)


if __name__ == "__main__":
    main()
