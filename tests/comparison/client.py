"""A client that records its errors and waits, and returns errors as values."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Optional, Union

from cluster.resp import ReplyError

from .connections import Command, Route, RoutedConnection, SharedConnection, encode
from .outcome import Harm, Recorder, Symptom
from .plan import Way

TEMPORARY = ("UNCERTAIN", "TRYAGAIN", "CLUSTERDOWN", "LOADING")
# Executes the commands in ARGV, each of which follows its length.
SCRIPT = """
local replies, at = {}, 1
while at <= #ARGV do
  local last = at + tonumber(ARGV[at])
  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last))
  at = last + 1
end
return replies
"""


class Aborted(Exception):
    """The run is over, so a load must end."""


@dataclass
class Site:
    """What the clients of a run share. The ports change only between phases."""

    recorder: Recorder = field(default_factory=Recorder)
    port: int = 0
    etcd_port: int = 0
    is_over: threading.Event = field(default_factory=threading.Event)
    route: Route = field(default_factory=Route)
    # If the loads share a connection, it carries all their batches.
    shared: Optional[SharedConnection] = None


def failed(reply: object) -> bool:
    return isinstance(reply, ReplyError)


def is_temporary(reply: object) -> bool:
    """Such a request may have been executed, or the rest of its pipeline."""
    return failed(reply) and str(reply).startswith(TEMPORARY)


class Client:
    """Connects when it sends, also after a broken connection."""

    def __init__(self, site: Site, load: str) -> None:
        self._site = site
        self._load = load
        self._connection: Optional[RoutedConnection] = None

    @property
    def descriptor(self) -> Optional[int]:
        return self._connection.descriptor if self._connection else None

    def close(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None

    def ask(self, action: str, *command: Union[bytes, str, int]) -> Any:
        return self.batch(action, [command])[0]

    def batch(self, action: str, commands: Sequence[Command], way: Way = Way.PIPELINE) -> list[Any]:
        """One reply for each command. The error of a transaction or script stands for all."""
        sent = commands
        if way is Way.MULTI:
            sent = [["MULTI"], *commands, ["EXEC"]]
        elif way is Way.SCRIPT:
            keys = dict.fromkeys(command[1] for command in commands)
            words = [word for command in commands for word in (len(command), *command)]
            sent = [["EVAL", SCRIPT, len(keys), *keys, *words]]
        request = b"".join(map(encode, sent))
        with self.timed():
            replies = self._exchange(action, request, len(sent))
        if way is not Way.PIPELINE:
            cause = next(filter(failed, replies), None)
            replies = [cause] * len(commands) if failed(replies[-1]) else replies[-1]
        self._record(action, replies)
        return replies

    def send(self, action: str, data: bytes) -> bool:
        if self._site.is_over.is_set():
            raise Aborted
        try:
            if self._connection is None:
                self._connection = RoutedConnection(self._site.port, self._site.route)
            self._connection.send_raw(data)
        except OSError as error:
            self._break(action, error)
        return self._connection is not None

    def receive(self, action: str) -> Any:
        reply = self._read(action)
        if failed(reply):
            self._record(action, [reply])
        else:
            self._site.recorder.served()
        return reply

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        began = time.monotonic()
        yield
        self._site.recorder.waited(self._load, time.monotonic() - began)

    def _exchange(self, action: str, request: bytes, count: int) -> list[Any]:
        if self._site.shared is None:
            if self._connection and self._connection.must_move:
                self.close()
            self.send(action, request)
            return [self._read(action) for _ in range(count)]

        if self._site.is_over.is_set():
            raise Aborted
        try:
            return self._site.shared.exchange(request, count)
        except OSError as error:
            self._break(action, error)
            return [_BROKEN] * count

    def _read(self, action: str) -> Any:
        try:
            if self._connection:
                return self._connection.receive()
        except OSError as error:
            self._break(action, error)
        return _BROKEN

    def _break(self, action: str, error: OSError) -> None:
        harm = Harm.UNAVAILABLE if isinstance(error, socket.timeout) else Harm.DISCONNECTED
        self._site.recorder.count(Symptom(harm, self._load, action))
        self.close()

    def _record(self, action: str, replies: Sequence[object]) -> None:
        """Each kind of error counts once for a batch."""
        # A node answers INFO even without a leader.
        if action != "INFO" and not all(map(is_temporary, replies)):
            self._site.recorder.served()
        for text in {str(reply) for reply in replies if failed(reply) and reply is not _BROKEN}:
            harm = Harm.UNAVAILABLE if text.startswith(TEMPORARY) else Harm.REFUSED
            self._site.recorder.count(Symptom(harm, self._load, action, text))


_BROKEN = ReplyError("UNCERTAIN the connection has ended")
