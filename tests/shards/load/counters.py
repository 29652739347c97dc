"""Increments and reads counters with redis-py until the input ends.

Arguments: the number of counters, and ports. Prints a line of JSON for each call: the fields of
`history.Call`, and the error.
"""

import json
import random
import sys
import threading
import time

from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from redis.retry import Retry

COUNTERS, *PORTS = map(int, sys.argv[1:])
PAUSE = 0.005


def work(is_over: threading.Event, lock: threading.Lock) -> None:
    # A write that the library repeats after a lost connection could be executed twice.
    client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in PORTS],
                          retry=Retry(NoBackoff(), 0), socket_timeout=10)
    while not is_over.wait(PAUSE):
        key, is_write = "counter:%d" % random.randrange(COUNTERS), random.random() < 0.7
        began, value, error = time.monotonic(), None, None
        try:
            value = int(client.incr(key) if is_write else client.get(key) or 0)
        except (RedisError, RedisClusterException) as caught:
            error = repr(caught)
        with lock:
            print(json.dumps([key, is_write, began, time.monotonic(), value, error]), flush=True)


def main() -> None:
    is_over, lock = threading.Event(), threading.Lock()
    for _ in range(2):
        threading.Thread(target=work, args=(is_over, lock)).start()
    sys.stdin.read()
    is_over.set()


main()
