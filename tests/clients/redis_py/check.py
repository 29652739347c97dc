"""Checks the replies of one node with redis-py and the job queue Huey. Arguments: the address, and
a prefix for all keys.
"""

import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import redis
from huey import RedisHuey
from huey.exceptions import RetryTask
from redis.backoff import NoBackoff
from redis.cache import CacheConfig
from redis.retry import Retry

BIG = bytes(range(256)) * 4096


def connect(endpoint, **options):
    # No retries, because they would hide lost replies.
    options = dict({"socket_timeout": 30, "retry": Retry(NoBackoff(), 0)}, **options)
    kind, _, place = endpoint.partition(":")
    if kind == "unix":
        return redis.Redis(unix_socket_path=place, **options)
    host, _, port = place.rpartition(":")
    if kind == "tls":
        folder = os.environ["CERTIFICATES"]
        options = dict(options, username="app", password="secret", ssl=True,
                       ssl_ca_certs=os.path.join(folder, "ca.crt"),
                       ssl_certfile=os.path.join(folder, "client.crt"),
                       ssl_keyfile=os.path.join(folder, "client.key"))
    return redis.Redis(host=host, port=int(port), **options)


def expect(what, found, wanted):
    if found != wanted:
        raise AssertionError("%s: found %.200r, wanted %.200r" % (what, found, wanted))


def refused(error, text, call):
    try:
        call()
    except error as raised:
        if text not in str(raised):
            raise AssertionError("found %r, wanted %r" % (str(raised), text)) from raised
        return
    raise AssertionError("%r was not raised" % text)


def strings(node, key):
    node.delete(key, key + "2", key + "3")
    expect("SET", node.set(key, "a"), True)
    expect("GET", node.get(key), b"a")
    expect("SET NX", node.set(key, "b", nx=True), None)
    expect("SET XX GET", node.set(key, "c", xx=True, get=True), b"a")
    expect("APPEND", node.append(key, "d"), 2)
    expect("GETRANGE", node.getrange(key, -1, -1), b"d")
    expect("GETDEL", node.getdel(key), b"cd")
    expect("MSET", node.mset({key: 1, key + "2": 2}), True)
    expect("MGET", node.mget(key, key + "2", key + "3"), [b"1", b"2", None])
    expect("EXISTS", node.exists(key, key + "2", key + "3"), 2)
    expect("DEL", node.delete(key, key + "2", key + "3"), 2)


def counters(node, key):
    node.delete(key)
    expect("INCR", [node.incr(key) for _ in range(3)], [1, 2, 3])
    expect("DECRBY", node.decrby(key, 10), -7)
    expect("INCRBYFLOAT", node.incrbyfloat(key, 0.5), -6.5)
    refused(redis.ResponseError, "not an integer", lambda: node.incr(key))


def lifetimes(node, key):
    expect("SET EX", node.set(key, 1, ex=100), True)
    expect("TTL", node.ttl(key) in range(90, 101), True)
    expect("PERSIST", node.persist(key), True)
    expect("TTL", node.ttl(key), -1)
    expect("PEXPIRE", node.pexpire(key, 60), True)
    time.sleep(0.08)
    expect("GET", node.get(key), None)
    expect("TTL", node.ttl(key), -2)


def big_and_binary(node, key):
    odd = b"\x00\xff\r\n$-1\r\n" + key.encode()
    expect("SET", node.set(odd, BIG), True)
    expect("GET", node.get(odd) == BIG, True)
    expect("STRLEN", node.strlen(odd), len(BIG))
    expect("DEL", node.delete(odd), 1)


def pipelines(node, key):
    node.delete(key)
    pipe = node.pipeline(transaction=False)
    for number in range(500):
        pipe.incr(key)
        pipe.set("%s:%d" % (key, number), number)
        pipe.get("%s:%d" % (key, number))
    answers = pipe.execute()
    wanted = []
    for number in range(500):
        wanted += [number + 1, True, b"%d" % number]
    expect("replies", answers, wanted)


def transactions(node, key):
    node.delete(key)
    with node.pipeline() as pipe:
        pipe.set(key, 1).ping().incr(key).get(key)
        expect("EXEC", pipe.execute(), [True, True, 2, b"2"])
        pipe.watch(key)
        seen = int(pipe.get(key))
        pipe.multi()
        pipe.set(key, seen + 1)
        expect("WATCH unchanged", pipe.execute(), [True])
        pipe.watch(key)
        node.set(key, "other")
        pipe.multi()
        pipe.set(key, "mine")
        refused(redis.WatchError, "", pipe.execute)
    expect("GET", node.get(key), b"other")


def messages(node, key):
    subscriber = node.pubsub(ignore_subscribe_messages=True)
    subscriber.subscribe(key)
    subscriber.psubscribe(key + "*")
    expect("confirmed", [subscriber.get_message(timeout=30) for _ in range(2)], [None, None])
    with node.pipeline() as pipe:
        pipe.set(key, 1).publish(key, "in a transaction")
        pipe.execute()
    node.publish(key, b"\x00\xff")
    found = [subscriber.get_message(timeout=30) for _ in range(4)]
    expect("types", [message["type"] for message in found], ["message", "pmessage"] * 2)
    expect("data", [message["data"] for message in found[1:3]], [b"in a transaction", b"\x00\xff"])
    subscriber.close()


def notifications(node, key):
    node.config_set("notify-keyspace-events", "KEA")
    subscriber = node.pubsub(ignore_subscribe_messages=True)
    subscriber.psubscribe("__keyspace@0__:%s*" % key)
    expect("confirmed", subscriber.get_message(timeout=30), None)
    node.set(key, 1, px=50)
    node.rpush(key + "2", 1)
    events = sorted(subscriber.get_message(timeout=30)["data"] for _ in range(4))
    expect("events", events, [b"expire", b"expired", b"rpush", b"set"])
    expect("CONFIG GET", node.config_get("notify*"), {"notify-keyspace-events": "AKE"})
    subscriber.close()


def client_side_cache(node, key):
    """A client reads its own latest write, and a value stays cached until its key changes."""
    if sys.argv[1].startswith("unix:"):
        return  # redis-py does not cache values over Unix sockets
    client = connect(sys.argv[1], protocol=3, cache_config=CacheConfig())
    cache, invalidated = client.get_cache(), []
    remove, flush = cache.delete_by_redis_keys, cache.flush
    cache.delete_by_redis_keys = lambda keys: invalidated.append(keys) or remove(keys)
    cache.flush = lambda: invalidated.append(None) or flush()
    for writer in (client, node):
        for number in range(50):
            writer.set(key, number)
            while writer is node and client.get(key) != b"%d" % number:
                time.sleep(0.001)
            expect("the latest value", client.get(key), b"%d" % number)
            expect("cached values", cache.size, 1)
            before = len(invalidated)
            time.sleep(0.02)  # long enough for a late invalidation message
            expect("the cached value", client.get(key), b"%d" % number)
            expect("messages without a change", invalidated[before:], [])
    client.close()


def blocking(node, key):
    node.delete(key, key + "2")
    expect("timeout", node.blpop([key, key + "2"], timeout=0.05), None)
    with ThreadPoolExecutor(1) as pool:
        consumer = pool.submit(node.blmove, key, key + "2", 20)
        time.sleep(0.05)
        node.rpush(key, "a", "b")
        expect("BLMOVE", consumer.result(), b"a")
    expect("BRPOP", list(node.brpop(key, timeout=1)), [key.encode(), b"b"])
    node.zadd(key, {"m": 1.5})
    expect("BZPOPMIN", list(node.bzpopmin(key, timeout=1)), [key.encode(), b"m", 1.5])


def job_queue(node, key):
    queue = RedisHuey(key, connection_pool=node.connection_pool, read_timeout=0.1,
                      notify_result=True)
    repeated = []

    @queue.task()
    def double(number):
        if number == 5 and not repeated:
            repeated.append(number)
            raise RetryTask()
        return 2 * number

    consumer = queue.create_consumer(workers=3, periodic=False)
    consumer.start()
    try:
        jobs = [double(number) for number in range(20)]
        # Huey needs a Lua script for delayed jobs.
        jobs.append(double.schedule((20,), delay=1))
        expect("results", [job.get(blocking=True, timeout=30) for job in jobs],
               [2 * number for number in range(21)])
    finally:
        consumer.stop(graceful=True)
    expect("repeated jobs", repeated, [5])
    expect("waiting jobs", len(queue), 0)


def documents(node, key):
    value = {"name": "Ada", "visits": 1, "tags": ["a"], "more": {"é": None, "x": 1.5}}
    json = node.json()
    expect("JSON.SET", json.set(key, "$", value), True)
    expect("JSON.GET", json.get(key), value)
    expect("JSON.NUMINCRBY", json.numincrby(key, "$.visits", 2), [3])
    expect("JSON.ARRAPPEND", json.arrappend(key, "$.tags", "b", 3), [3])
    expect("JSON.MERGE", json.merge(key, "$", {"more": {"x": None}}), True)
    expect("JSON.MGET", json.mget([key, key + "2"], "$.more"), [[{"é": None}], None])
    expect("JSON.DEL", json.delete(key), 1)


def errors(node, key):
    refused(redis.ResponseError, "unknown command", lambda: node.execute_command("NONSENSE", key))
    refused(redis.ResponseError, "wrong number", lambda: node.execute_command("GET"))
    pipe = node.pipeline(transaction=False)
    pipe.set(key, "x").incr(key).get(key)
    answers = pipe.execute(raise_on_error=False)
    expect("kinds of %r" % answers, [isinstance(answer, redis.ResponseError) for answer in answers],
           [False, True, False])


def server(node, key):
    info = node.info()
    expect("loading", info["loading"], 0)
    expect("role", info["role"] in ("master", "slave"), True)
    expect("used_memory", info["used_memory_rss"] > 100000, True)
    expect("one section", "redis_version" in node.info("server"), True)
    expect("CONFIG GET", node.config_get("databases"), {"databases": "16"})
    expect("CLIENT ID", node.client_id() > 0, True)
    expect("DBSIZE", node.dbsize() > 0, True)
    expect("TIME", node.time()[0] > 1700000000, True)
    node.mset({"%s:%d" % (key, number): 1 for number in range(50)})
    expect("SCAN", len(set(node.scan_iter(match=key + ":*", count=7))), 50)
    expect("COMMAND", node.command()["get"]["arity"], 2)


CHECKS = {
    "GET, SET with options, MGET, MSET": strings,
    "counters": counters,
    "expiry": lifetimes,
    "1 MiB values, binary keys": big_and_binary,
    "pipelines of 1500 commands": pipelines,
    "MULTI, EXEC, WATCH": transactions,
    "PUBLISH, SUBSCRIBE, PSUBSCRIBE": messages,
    "keyspace notifications": notifications,
    "client-side cache": client_side_cache,
    "BLPOP, BRPOP, BLMOVE, BZPOPMIN": blocking,
    "jobs of Huey": job_queue,
    "JSON documents": documents,
    "errors": errors,
    "INFO, CONFIG, CLIENT, SCAN, COMMAND": server,
}


def main():
    endpoint, key = sys.argv[1:]
    for protocol in (2, 3):
        node = connect(endpoint, protocol=protocol, client_name="checks")
        for name, check in CHECKS.items():
            name = "%s (RESP%d)" % (name, protocol)
            try:
                check(node, key + check.__name__)
            except Exception as error:  # every exception is a failed check
                where = traceback.extract_tb(error.__traceback__)[-1]
                print("FAILED %s: %s: %s (line %d)" % (
                    name, type(error).__name__, str(error).replace("\n", " "), where.lineno))
            else:
                print("ok " + name)
        node.close()


if __name__ == "__main__":
    main()
