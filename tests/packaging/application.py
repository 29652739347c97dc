"""An application that writes at 127.0.0.1:6379 of its machine, and records what is acknowledged."""

import ctypes
import itertools
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clients.results import expect_true

from .machine import Machine, wait_for

CLONE_NEWNET = 0x40000000
# As docs/build/connect.md recommends, in seconds.
TIMEOUT = 5.0
PAUSE = 0.05


class Application:
    """Adds numbers to the set `key` as the user `shop`. Use it in a `with` statement."""

    def __init__(self, machine: Machine, authority: Path, password: str):
        self.key = f"shop:{machine.name}"
        self.acknowledged: list[int] = []
        self.connections = 0
        self._namespace = Path("/run/netns", machine.namespace)
        self._tls = ssl.create_default_context(cafile=authority)
        self._password = password
        self._numbers = itertools.count()
        self._last_error = ""
        self._stop = threading.Event()
        self._thread = ThreadPoolExecutor(1)

    def __enter__(self) -> "Application":
        self._work = self._thread.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.shutdown()
        self._work.result()

    def await_writes(self) -> None:
        """Waits for writes that begin after this call."""
        wanted = len(self.acknowledged) + 10

        def check() -> str:
            expect_true(f"{self.key} is written: {self._last_error}",
                        len(self.acknowledged) >= wanted)
            return ""

        wait_for(check)

    def _run(self) -> None:
        # Only this thread enters the network of the machine.
        with self._namespace.open("rb") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), f"cannot enter {self._namespace}")

        while not self._stop.wait(PAUSE):
            try:
                self._use_one_connection()
            except OSError as error:
                self._last_error = repr(error)

    def _use_one_connection(self) -> None:
        with socket.create_connection(("127.0.0.1", 6379), TIMEOUT) as plain, \
                self._tls.wrap_socket(plain, server_hostname="127.0.0.1") as connection, \
                connection.makefile("rb") as replies:

            def ask(command: str) -> bytes:
                connection.sendall(f"{command}\r\n".encode())
                reply = replies.readline()
                if not reply.endswith(b"\r\n"):
                    raise ConnectionError("the connection was closed")
                return reply.strip()

            login = ask(f"AUTH shop {self._password}")
            if login != b"+OK":
                raise ConnectionError(login)
            self.connections += 1

            while not self._stop.wait(PAUSE):
                number = next(self._numbers)
                reply = ask(f"SADD {self.key} {number}")
                if reply == b":1":
                    self.acknowledged.append(number)
                else:
                    self._last_error = repr(reply)
