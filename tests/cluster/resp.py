"""A small client for the Redis protocol."""

import socket
from typing import Any, Dict, Tuple, Union

Address = Union[str, Tuple[str, int]]


class ReplyError(Exception):
    """An error reply."""


class Connection:
    """A connection to a path or (host, port). `timeout` is the time limit of each call in
    seconds.
    """

    def __init__(self, address: Address, timeout: float = 1.0):
        family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET
        self._socket = socket.socket(family, socket.SOCK_STREAM)
        self._socket.settimeout(timeout)
        try:
            self._socket.connect(address)
        except OSError:
            self._socket.close()
            raise
        self._file = self._socket.makefile("rb")

    def __enter__(self) -> "Connection":
        return self

    def __exit__(self, *_: Any) -> None:
        self.close()

    def close(self) -> None:
        self._file.close()
        self._socket.close()

    def send(self, *words: Any) -> None:
        """Sends a request without waiting for the reply."""
        parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        request = [b"*%d\r\n" % len(parts)]
        request += [b"$%d\r\n%s\r\n" % (len(part), part) for part in parts]
        self._socket.sendall(b"".join(request))

    def send_raw(self, data: bytes) -> None:
        self._socket.sendall(data)

    def ask(self, *words: Any) -> Any:
        """Sends a request and returns its reply. Raises errors."""
        self.send(*words)
        answer = self.receive()
        if isinstance(answer, ReplyError):
            raise answer
        return answer

    def receive(self) -> Any:
        """The next reply: bytes, int, None, a list or a ReplyError."""
        line = self._file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the node has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"+":
            return rest
        if kind == b"-":
            return ReplyError(rest.decode("utf-8", "replace"))
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return None if rest == b"-1" else self._bulk(int(rest))
        if kind == b"*":
            return None if rest == b"-1" else [self.receive() for _ in range(int(rest))]
        raise ConnectionError("unknown type of reply: %r" % line[:40])

    def skip_reply(self) -> Any:
        """Reads the next reply faster, without keeping it. Returns it if it is an error."""
        missing = 1
        while missing > 0:
            line = self._file.readline()
            if not line.endswith(b"\r\n"):
                raise ConnectionError("the node has closed the connection")
            missing -= 1
            if line[:1] == b"-":
                return ReplyError(line[1:-2].decode("utf-8", "replace"))
            if line[:1] == b"*":
                missing += max(0, int(line[1:]))
            elif line[:1] == b"$" and line[1:2] != b"-":
                self._bulk(int(line[1:]))
        return None

    def _bulk(self, length: int) -> bytes:
        text = self._file.read(length + 2)
        if len(text) != length + 2:
            raise ConnectionError("the node has closed the connection")
        return text[:-2]

    def info(self) -> Dict[str, str]:
        """The fields of INFO."""
        lines = self.ask("INFO").decode("utf-8", "replace").splitlines()
        pairs = (line.split(":", 1) for line in lines if ":" in line and not line.startswith("#"))
        return dict(pairs)
