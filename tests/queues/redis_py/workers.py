"""Runs producers until standard input ends, and consumers until all jobs are done.

Arguments: the ports of all Sentinels, separated by commas, or that of one node; the name of the
master; and the file for the history.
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
PRODUCERS = 5
# Each producer adds a job after this time, in seconds.
INTERVAL = 0.05
# The kinds of queues, with the command to which a producer appends a job.
KINDS = {"list": (ListConsumer, "LPUSH {queue}"), "stream": (StreamConsumer, "XADD {queue} * job")}
# The queues of each kind, with the time after which a consumer takes its next job. In the first
# one, jobs wait for consumers, so that the loss of a write is noticed. In the second one, consumers
# wait for jobs.
QUEUES = {"slow": 1.1 * INTERVAL, "fast": 0.0}


def exit_after_an_exception(raised: Any) -> None:
    """Ends the program, because the jobs of a missing consumer would seem to be lost."""
    sys.__excepthook__(raised.exc_type, raised.exc_value, raised.exc_traceback)
    os._exit(1)


def main() -> None:
    threading.excepthook = exit_after_an_exception
    ports, master, path = sys.argv[1:]
    sentinels = [("127.0.0.1", int(port)) for port in ports.split(",")]
    history = History(path)
    is_over, is_queue_complete = threading.Event(), threading.Event()
    producers, consumers = [], []
    for (kind, (consumer, command)), (speed, interval) in product(KINDS.items(), QUEUES.items()):
        queue = "%s-%s" % (kind, speed)
        connect = partial(Leader, sentinels, master, partial(history.add, "error", queue, ""))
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
    history.close()


if __name__ == "__main__":
    main()
