"""A light load, so that no rate is zero."""

import threading
from contextlib import suppress
from typing import List

from cluster.cluster import Node
from cluster.resp import Connection, ReplyError

PAUSE = 0.02


class Load:
    """Sends some reads and writes to every node while the block runs, also after a failure."""

    def __init__(self, nodes: List[Node]):
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(node,)) for node in nodes]

    def __enter__(self) -> "Load":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    def _run(self, node: Node) -> None:
        while not self._is_over.wait(PAUSE):
            with suppress(OSError, ReplyError), Connection(node.client_socket, 10.0) as connection:
                while not self._is_over.wait(PAUSE):
                    connection.ask("SET", "key", "value")
                    connection.ask("GET", "key")
