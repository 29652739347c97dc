"""Measures searches on one node, and prints the rows of docs/measurements/search.md.

usage: PYTHONPATH=tests python3 -m bench.search [--scale N]
"""

import argparse
import os
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any, Callable, Iterable

from clients.install import python_environment
from developer import build

VECTORS = 100_000
DIMENSIONS = 384
BATCH = 500
RECIPE = Path(build.REPOSITORY, "tests/clients/documents/requirements.txt")


def median_ms(work: Callable[[], object], rounds: int) -> float:
    def once() -> float:
        start = time.perf_counter()
        work()
        return 1_000 * (time.perf_counter() - start)

    return statistics.median(once() for _ in range(rounds))


def resident(client: Any) -> int:
    pages = Path(f"/proc/{client.info('server')['process_id']}/statm").read_text("ascii").split()[1]
    return int(pages) * os.sysconf("SC_PAGE_SIZE")


def send(client: Any, commands: Iterable[tuple[object, ...]]) -> None:
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command)
        if len(pipeline) == BATCH:
            pipeline.execute()
    pipeline.execute()


def longest_wait_ms(client: Any, work: Callable[[], object]) -> float:
    """The slowest GET of another connection while the work runs."""
    worker = threading.Thread(target=work)
    worker.start()
    longest = 0.0
    while worker.is_alive():
        longest = max(longest, median_ms(lambda: client.get("other"), 1))
    return longest


def row(load: str, found: float, base: float, unit: str, goal: float) -> None:
    print(f"| {load} | {found:.3g} {unit} | {base:.3g} {unit} | {found / base:.2f} | {goal} |",
          flush=True)


def tags(client: Any, count: int) -> None:
    def measure(first: int, end: int) -> float:
        send(client, (("JSON.SET", f"d:{at}", "$", f'{{"kind":"all","user":"u{at // 5}"}}')
                      for at in range(first, end)))
        search = ("FT.SEARCH", "tags", "@kind:{all} @user:{u7}")
        assert client.execute_command(*search)[0] == 5
        # A pipeline hides the time of the client and of the network.
        return median_ms(lambda: send(client, [search] * 100), 50) * 10

    schema = ("ON", "JSON", "SCHEMA", "$.kind", "AS", "kind", "TAG", "$.user", "AS", "user", "TAG")
    client.execute_command("FT.CREATE", "tags", *schema)
    few = measure(0, count // 10)
    row(f"a rare tag among {count:,} documents, against a tenth", measure(count // 10, count), few,
        "µs", 2)

    def report(name: str, *words: object) -> None:
        start = time.perf_counter()
        wait = longest_wait_ms(client, lambda: client.execute_command(*words))
        print(f"{name} took {time.perf_counter() - start:.1f} s, and a GET up to {wait:.0f} ms")

    report("FT.CREATE", "FT.CREATE", "again", *schema)
    client.execute_command("FT.DROPINDEX", "again")
    client.execute_command("SWAPDB", 0, 1)
    report("SWAPDB into the index", "SWAPDB", 0, 1)
    report("FT.DROPINDEX with DD", "FT.DROPINDEX", "tags", "DD")
    assert client.dbsize() == 0


def vectors(client: Any, count: int) -> None:
    import numpy  # noqa: PLC0415

    matrix = numpy.random.default_rng(1).standard_normal((count + 1, DIMENSIONS), numpy.float32)
    target, matrix = matrix[0], matrix[1:]
    before = resident(client)
    client.execute_command("FT.CREATE", "vectors", "SCHEMA", "v", "VECTOR", "FLAT", 6, "TYPE",
                           "FLOAT32", "DIM", DIMENSIONS, "DISTANCE_METRIC", "IP")
    send(client, (("HSET", f"v:{at}", "v", matrix[at].tobytes()) for at in range(count)))

    def search() -> Any:
        return client.execute_command("FT.SEARCH", "vectors", "*=>[KNN 10 @v $q AS d]", "NOCONTENT",
                                      "SORTBY", "d", "PARAMS", 2, "q", target.tobytes())

    assert search()[1:] == [b"v:%d" % at for at in numpy.argsort(-(matrix @ target))[:10]]
    pairs = [(median_ms(search, 3), median_ms(lambda: matrix @ target, 3)) for _ in range(15)]
    found, base = (statistics.median(times) for times in zip(*pairs))
    row(f"`KNN 10` among {count:,} vectors, against numpy", found, base, "ms", 2)
    for name, size in (("`used_memory`", client.info("memory")["used_memory"]),
                       ("resident memory", resident(client) - before)):
        row(f"{name}, against the bytes of the vectors", size / 1e6, matrix.nbytes / 1e6, "MB", 1.3)
    print(f"during a search, a GET took up to {longest_wait_ms(client, search):.0f} ms")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=int, default=1, help="use this many times fewer keys")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.inside:
        words = [python_environment("documents", str(RECIPE)), "-m", "bench.search", "--inside"]
        environment = dict(os.environ, OPENBLAS_NUM_THREADS="1")
        return subprocess.call([*words, *sys.argv[1:]], env=environment)

    import redis  # noqa: PLC0415

    sys.path.insert(0, os.path.join(build.REPOSITORY, "packaging", "python"))
    import quorate_server  # noqa: PLC0415

    quorate_server.PROGRAM = Path(build.BINARY)
    print("| load | quorate | base | ratio | goal |\n|---|---:|---:|---:|---:|")
    for measure, count in ((vectors, VECTORS), (tags, 10 * VECTORS)):
        with quorate_server.Cluster(1) as cluster:
            client = redis.Redis.from_url(cluster.url, protocol=2, socket_timeout=None)
            client.response_callbacks.pop("FT.SEARCH", None)
            measure(client, count // options.scale)
    return 0


if __name__ == "__main__":
    sys.exit(main())
