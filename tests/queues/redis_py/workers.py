"""Runs producers until standard input ends, and consumers until all jobs are done.

Arguments: the addresses of all Sentinels, separated by commas, or that of one node; the name of the
master; the file for the history; and `wait-aof` if each command must wait for a replica's disk.
"""

import os
import sys
import threading
from functools import partial
from itertools import product
from typing import Any

from consumer import GROUP, ListConsumer, StreamConsumer
from history import History
from leader import Leader
from producer import Producer

# Each queue has as many producers as consumers.
PRODUCERS = 2
# Each producer adds a job after this time, in seconds.
INTERVAL = 0.05
# The kinds of queues, with the command to which a producer appends a job.
KINDS = {"list": (ListConsumer, "LPUSH {queue}"), "stream": (StreamConsumer, "XADD {queue} * job")}
# The queues of each kind, with the time after which a consumer takes its next job. In the first
# one, jobs wait for consumers, so that the loss of a write is noticed. In the second one, consumers
# wait for jobs.
QUEUES = {"slow": 1.1 * INTERVAL, "fast": 0.0}
# A job that was done is not lost, even if the server forgets it. So one more producer, the writer,
# appends to a list, which is read at the end. A set would not do: a repeated SADD writes nothing,
# so WAITAOF would not wait. The writer pauses this long after each reply, in seconds.
WRITER_INTERVAL = 0.01


def exit_after_an_exception(raised: Any) -> None:
    """Ends the program, because the jobs of a missing consumer would seem to be lost."""
    sys.__excepthook__(raised.exc_type, raised.exc_value, raised.exc_traceback)
    os._exit(1)


def main() -> None:
    threading.excepthook = exit_after_an_exception
    addresses, master, path, *flags = sys.argv[1:]
    sentinels = [(host, int(port)) for host, port in
                 (address.split(":") for address in addresses.split(","))]
    leader = partial(Leader, sentinels, master, "wait-aof" in flags)
    history = History(path)
    is_over, is_queue_complete = threading.Event(), threading.Event()
    writer = leader(partial(history.add, "error", "write", ""))
    producers = [Producer("write", ["RPUSH", "writes"], writer, history, WRITER_INTERVAL, is_over)]
    consumers = []
    for (kind, (consumer, command)), (speed, interval) in product(KINDS.items(), QUEUES.items()):
        queue = "%s-%s" % (kind, speed)
        connect = partial(leader, partial(history.add, "error", queue, ""))
        if kind == "stream":
            connect().call("XGROUP", "CREATE", queue, GROUP, "0", "MKSTREAM")
        for number in range(PRODUCERS):
            name = "%s%d" % (queue, number)
            producers.append(Producer(name, command.format(queue=queue).split(),
                                      connect(), history, INTERVAL, is_over))
            consumers.append(consumer("consumer-" + name, queue, connect(), history,
                                      interval, is_queue_complete))
    for client in consumers + producers:
        client.start()
    sys.stdin.read()
    is_over.set()
    for producer in producers:
        producer.join()
    is_queue_complete.set()
    for consumer in consumers:
        consumer.join()
    for write in writer.call("LRANGE", "writes", 0, -1):
        history.add("done", write.decode(), "write")
    history.close()


if __name__ == "__main__":
    main()
