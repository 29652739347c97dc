"""What it costs that the log counts the subscribers, as ratios between two programs.

    PYTHONPATH=tests python3 -m bench.subscriptions PROGRAM BASELINE

Each program runs three nodes, and they take turns in each round. Clients use a follower.
"""

import argparse
import contextlib
import itertools
import pathlib
import statistics
import tempfile
import time
from typing import Callable, Dict, List

from cluster.cluster import Demo
from cluster.resp import Connection

from .report.table import ratio_of_rounds, spread

ROUNDS = 3
TIMEOUT = 60.0
SCRIPT = "for i = 1, ARGV[1] do redis.call('publish', 'news:1', 'm') end"
# The rates end at this number of subscriptions, which is below the limit of a node.
SUBSCRIPTIONS_MAX = 50_000


class Trial:
    """One measurement. Its connections end with `stack`."""

    def __init__(self, demo: Demo, folder: str, seconds: float, stack: contextlib.ExitStack):
        self._socket = demo.nodes[demo.leader() - 1].client_socket
        self._log = min(pathlib.Path(folder).glob("*/log"))
        self._seconds, self._stack = seconds, stack
        self._names = ("channel:%012d" % number for number in itertools.count())
        self.client = self._connect()
        # The subscriptions of the previous trial must have left the log.
        last = None
        while (commit := self.client.info()["commit"]) != last:
            last = commit
            time.sleep(0.1)

    def latency(self, request: Callable[[], object]) -> float:
        """The median in microseconds."""
        return statistics.median(self._times(request, SUBSCRIPTIONS_MAX)) * 1e6

    def subscribe(self) -> None:
        self.client.ask("SUBSCRIBE", next(self._names))

    def subscribe_briefly(self) -> None:
        self.subscribe()
        self.client.ask("UNSUBSCRIBE")

    def set(self) -> None:
        self.client.ask("SET", next(self._names), "v")

    def rate(self, clients: int, channels: int) -> float:
        """Subscriptions per second, if each client names this many channels in a command."""
        connections = [self._connect() for _ in range(clients)]
        each = clients * channels
        times = self._times(lambda: self.subscribe_many(connections, "SUBSCRIBE", channels),
                            SUBSCRIPTIONS_MAX // each)
        return each / statistics.mean(times)

    def subscribe_many(self, connections: List[Connection], command: str, count: int) -> None:
        for connection in connections:
            connection.send(command, *itertools.islice(self._names, count))
        for connection, _ in itertools.product(connections, range(count)):
            if error := connection.skip_reply():
                raise error

    def script(self, messages: int, command: str, subscriptions: int) -> float:
        """The latency of a script, beside subscriptions that get none of its messages."""
        self.subscribe_many([self._connect()], command, subscriptions)
        return self.latency(lambda: self.client.ask("EVAL", SCRIPT, 0, messages))

    def log_bytes(self, request: Callable[[], object], count: int) -> float:
        """The growth of a node's log with each request. Its unused space has zeros."""
        def size() -> int:
            time.sleep(0.1)
            return sum(len(path.read_bytes().rstrip(b"\0")) for path in self._log.iterdir())

        before = size()
        for _ in range(count):
            request()
        return (size() - before) / count

    def _connect(self) -> Connection:
        return self._stack.enter_context(Connection(self._socket, TIMEOUT))

    def _times(self, request: Callable[[], object], count_max: int) -> List[float]:
        times: List[float] = []
        end = time.perf_counter() + self._seconds
        while len(times) < count_max and (start := time.perf_counter()) < end:
            request()
            times.append(time.perf_counter() - start)
        return times


Measurement = Callable[[Trial], float]

# These come first, before the log reuses a segment, and need only one round.
SIZES: Dict[str, Measurement] = {
    "log bytes of `SET`": lambda it: it.log_bytes(it.set, 100),
    "log bytes of `SUBSCRIBE`": lambda it: it.log_bytes(it.subscribe, 100),
    "log bytes per channel, 1,000 at once": lambda it: it.log_bytes(
        lambda: it.subscribe_many([it.client], "SUBSCRIBE", 1_000), 2) / 1_000,
}
SPEEDS: Dict[str, Measurement] = {
    "`SET`, µs": lambda it: it.latency(it.set),
    "`SUBSCRIBE`, µs": lambda it: it.latency(it.subscribe),
    "`SUBSCRIBE` and `UNSUBSCRIBE`, µs": lambda it: it.latency(it.subscribe_briefly),
    "subscriptions/s, 50 clients": lambda it: it.rate(50, 1),
    "subscriptions/s, 1,000 at once": lambda it: it.rate(1, 1_000),
    "script with 1 `PUBLISH`, 1,000 channels, µs": lambda it: it.script(1, "SUBSCRIBE", 1_000),
    "script with 100 `PUBLISH`, 1,000 channels, µs": lambda it: it.script(100, "SUBSCRIBE", 1_000),
    "script with 100 `PUBLISH`, 1,000 patterns, µs": lambda it: it.script(100, "PSUBSCRIBE", 1_000),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("baseline")
    parser.add_argument("--seconds", type=float, default=0.5, help="the length of a round")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as clusters:
        demos = {}
        for folder, program in [(root + "/a", options.program), (root + "/b", options.baseline)]:
            demos[folder] = clusters.enter_context(Demo(program, folder, ["--nodes", "3"]))
            demos[folder].start()
        print("| measurement | program | baseline | ratio |\n|---|---:|---:|---:|")
        for name, measure in {**SIZES, **SPEEDS}.items():
            results: Dict[str, List[float]] = {folder: [] for folder in demos}
            for folder in list(demos) * (1 if name in SIZES else ROUNDS):
                with contextlib.ExitStack() as stack:
                    trial = Trial(demos[folder], folder, options.seconds, stack)
                    results[folder].append(measure(trial))
            new, old = map(statistics.median, results.values())
            ratio = ratio_of_rounds(*results.values()) if old >= 1 else ""
            new_spread, old_spread = map(spread, results.values())
            print(f"| {name} | {new:,.0f}{new_spread} | {old:,.0f}{old_spread} | {ratio} |",
                  flush=True)


if __name__ == "__main__":
    main()
