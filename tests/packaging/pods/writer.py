"""A client at the Service that writes all the time, and checks that no write is lost."""

import socket
import ssl
import threading
import time
from collections import Counter
from typing import Any, Optional

from clients.results import expect
from cluster.resp import Connection, ReplyError

from .namespace import Namespace
from .node import wait_for

PORT = 6379
PAUSE_SECONDS = 0.04
# Short, as in real clients: a packet to a deleted pod gets no answer.
CONNECT_SECONDS = 1.0
REPLY_SECONDS = 10.0


class PodConnection(Connection):
    """A connection with its own limit for connecting, and with TLS if there is a context."""

    def __init__(self, address: str, name: str, tls: Optional[ssl.SSLContext]):
        plain = socket.create_connection((address, PORT), CONNECT_SECONDS)
        plain.settimeout(REPLY_SECONDS)
        self._socket = tls.wrap_socket(plain, server_hostname=name) if tls else plain
        self._file = self._socket.makefile("rb")


class Client:
    """Sends each command to the Service first, and follows MOVED."""

    def __init__(self, namespace: Namespace, tls: Optional[ssl.SSLContext] = None):
        self._namespace, self._tls = namespace, tls
        self._service = f"{namespace.prefix}.{namespace.name}.svc"
        self._addresses: dict[str, str] = {}
        self._connections: dict[str, Connection] = {}
        self.password = namespace.secret("password")

    def connect(self, host: str = "") -> Connection:
        """A new connection, without a login."""
        host = host or self._service
        if host not in self._addresses:
            is_name = host.endswith(".svc")
            self._addresses[host] = self._namespace.address(host.split(".")[0]) if is_name else host
        return PodConnection(self._addresses[host], host, self._tls)

    def ask(self, *words: Any, host: str = "") -> Any:
        try:
            if host not in self._connections:
                self._connections[host] = self.connect(host)
                self._connections[host].ask("AUTH", self.password)
            return self._connections[host].ask(*words)
        except (OSError, ReplyError) as error:
            if str(error).startswith("MOVED") and not host:
                return self.ask(*words, host=str(error).split()[2].rsplit(":", 1)[0])
            self.close()
            raise

    def insist(self, *words: Any, host: str = "") -> Any:
        """Repeats a command until it has a reply that is no error."""
        def attempt() -> list[Any]:
            try:
                return [self.ask(*words, host=host)]
            except (OSError, ReplyError):
                return []

        return wait_for(f"{words} succeeds", attempt)[0]

    def read_all(self, keys: list[str]) -> list[Optional[bytes]]:
        try:
            return list(self.ask("MGET", *keys))
        except (OSError, ReplyError):
            # For example, the keys are in different shards.
            return [self.insist("GET", key) for key in keys]

    def accepts(self, user: str, password: str) -> bool:
        """Whether a login is valid. Waits until the cluster has decided that."""
        def attempt() -> str:
            try:
                with self.connect() as connection:
                    connection.ask("AUTH", user, password)
                return "OK"
            except (OSError, ReplyError) as error:
                return "WRONGPASS" if str(error).startswith("WRONGPASS") else ""

        return wait_for("a login gets a reply", attempt) == "OK"

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()


class Writer:
    """Writes one new key after the other, from `start` to `stop`."""

    def __init__(self, client: Client):
        self.client = client
        self.acknowledged: list[int] = []
        # The first words of error replies, and the kinds of failed connections.
        self.errors: Counter[str] = Counter()
        self.longest_pause = 0.0
        # Two writers never use the same keys.
        self._next = time.time_ns()
        self._stop = threading.Event()
        self._thread: Optional[threading.Thread] = None

    def start(self) -> None:
        self._stop.clear()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stop.set()
        if self._thread:
            self._thread.join()
        self.client.close()

    def _write(self) -> None:
        last = time.monotonic()
        while not self._stop.wait(PAUSE_SECONDS):
            self._next += 1
            try:
                self.client.ask("SET", f"key:{self._next}", self._next)
            except ReplyError as error:
                self.errors[str(error).split()[0]] += 1
            except OSError as error:
                self.errors[type(error).__name__] += 1
            else:
                self.acknowledged.append(self._next)
                self.longest_pause = max(self.longest_pause, time.monotonic() - last)
                last = time.monotonic()

    def await_writes(self) -> None:
        wanted = len(self.acknowledged) + 25
        wait_for("writes are acknowledged", lambda: len(self.acknowledged) >= wanted)

    def check(self, reader: Client) -> None:
        """Reads all writes that were acknowledged so far."""
        numbers = list(self.acknowledged)
        values = reader.read_all([f"key:{number}" for number in numbers])
        lost = [number for number, value in zip(numbers, values) if value != b"%d" % number]
        expect("number of values", len(values), len(numbers))
        expect("acknowledged writes that are lost", lost, [])
