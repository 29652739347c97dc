"""The connections between the simulator and the replicas: seqpacket, stream and UDP sockets.

An endpoint is the simulator's side of the connection to one replica. When its socket is readable,
it reads one packet (or one part of a stream) and passes complete messages to `on_message` without
parsing them. `on_lost` is called when the replica closes the connection or the connection fails.
"""

import contextlib
import os
import select
import socket
import struct
import sys
from typing import Callable, Dict

SENT, BLOCKED, NOT_CONNECTED, LOST = "sent", "blocked", "not connected", "lost"

SEND_WAIT_MS = 10
RECEIVE_MAX = 16384
DATAGRAM_MAX = 65535
# A version 0.8 simulator would wait forever for a replica that does not read.
STALLED_SECONDS = 10
LINUX_BUFFER = 212992
LARGE_BUFFER = 4 << 20
# An option of Linux: nine numbers, of which the last counts the datagrams that did not fit.
SO_MEMINFO, MEMINFO = 55, struct.Struct("9I")


class Poller:
    """Calls a handler for each file descriptor that is readable.

    poll() returns descriptors in the order of registration, like select() in the original
    simulators, and is faster.
    """

    def __init__(self) -> None:
        self.handlers: Dict[int, Callable[[], None]] = {}
        self._poll = select.poll()
        self.wait = self._poll.poll

    def watch(self, descriptor: int, handler: Callable[[], None]) -> None:
        self.handlers[descriptor] = handler
        self._poll.register(descriptor, select.POLLIN)

    def forget(self, descriptor: int) -> None:
        if self.handlers.pop(descriptor, None) is not None:
            self._poll.unregister(descriptor)


class _Endpoint:
    """The common part of all connections: a socket that is watched until it is closed."""

    def __init__(self, replica: str, poller: Poller, on_message: Callable[[bytes], None],
                 on_lost: Callable[[str], None]):
        self.replica = replica
        self.poller = poller
        self.on_message = on_message
        self.on_lost = on_lost
        self.closed = False
        self.connected = False
        # After `close`: the number of the replica's messages that the kernel has dropped.
        self.overflows = 0
        self.socket = None
        self.argument = replica

    def close(self) -> None:
        """Closes the connection to this replica."""
        self.closed = True
        self._drop_socket()

    def _watch(self, new_socket: socket.socket, handler: Callable[[], None]) -> None:
        # By default, macOS sends no datagram above 9 KiB, and buffers 8 KiB of a Unix stream.
        with contextlib.suppress(OSError):
            if new_socket.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) < DATAGRAM_MAX:
                new_socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, LINUX_BUFFER)
        self.socket = new_socket
        self.poller.watch(new_socket.fileno(), handler)

    def _drop_socket(self) -> None:
        if self.socket is not None:
            self.poller.forget(self.socket.fileno())
            self.socket.close()
            self.socket = None

    def _writable(self) -> bool:
        """Waits up to SEND_WAIT until the socket is writable."""
        probe = select.poll()
        probe.register(self.socket.fileno(), select.POLLOUT)
        return bool(probe.poll(SEND_WAIT_MS))


class _UnixEndpoint(_Endpoint):
    """A Unix socket in the working directory with the name of the replica."""

    kind = 0

    def __init__(self, *arguments):
        super().__init__(*arguments)
        listener = socket.socket(socket.AF_UNIX, self.kind)
        listener.bind(self.replica)
        listener.listen(1)
        listener.setblocking(False)
        self._watch(listener, self._accept)

    def _accept(self) -> None:
        try:
            connection, _ = self.socket.accept()
        except OSError:
            return
        self._drop_socket()
        # Sends block in this protocol. The time limit only matters if the replica does not read.
        connection.setblocking(True)
        connection.setsockopt(
            socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", STALLED_SECONDS, 0))
        self.connected = True
        self._watch(connection, self._receive)

    def _receive(self) -> None:
        raise NotImplementedError

    def _read(self) -> bytes:
        """Reads a packet or a part of a stream. Empty at the end of the connection, which is
        reported.
        """
        try:
            data = self.socket.recv(RECEIVE_MAX, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return b""
        except OSError as error:
            self.on_lost("connection lost: %s" % error.strerror)
            return b""
        if not data:
            self.on_lost("closed its connection")
        return data

    def close(self) -> None:
        super().close()
        if os.path.exists(self.replica):
            os.unlink(self.replica)


class SeqpacketEndpoint(_UnixEndpoint):
    """Version 0.8: one message per packet, truncated to 16384 bytes. Sends block."""

    kind = getattr(socket, "SOCK_SEQPACKET", 5)

    def _receive(self) -> None:
        data = self._read()
        if data:
            self.on_message(data)

    def send(self, message: bytes) -> str:
        if not self.connected:
            return NOT_CONNECTED
        try:
            self.socket.send(message)
        except OSError:
            return LOST
        return SENT


def has_seqpacket() -> bool:
    """macOS has the constant, but no such Unix sockets."""
    try:
        socket.socket(socket.AF_UNIX, SeqpacketEndpoint.kind).close()
    except OSError:
        return False
    return True


class StreamEndpoint(_UnixEndpoint):
    """Version 2 of autumn 2021: a byte stream, in which each message ends with `}` and a newline.
    """

    kind = socket.SOCK_STREAM

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.buffer = b""

    def _receive(self) -> None:
        data = self._read()
        if not data:
            return
        parts = (self.buffer + data).split(b"}\n")
        self.buffer = parts.pop()
        for part in parts:
            self.on_message(part + b"}")
            if self.closed:
                return

    def send(self, message: bytes) -> str:
        if not self.connected:
            return NOT_CONNECTED
        if not self._writable():
            return BLOCKED
        try:
            self.socket.sendall(message + b"\n")
        except OSError:
            return LOST
        return SENT


class UdpEndpoint(_Endpoint):
    """Version 2 since 2022: a separate UDP socket for each replica, which first sends a hello."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.peer = None
        self.sender = None
        own = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        own.bind(("127.0.0.1", 0))
        own.setblocking(False)
        self.argument = str(own.getsockname()[1])
        self._watch(own, self._receive)

    def _receive(self) -> None:
        try:
            data, self.sender = self.socket.recvfrom(DATAGRAM_MAX)
        except OSError:
            return
        if data:
            self.on_message(data)
        else:
            self.on_lost("sent an empty datagram")

    def enlarge_buffer(self) -> None:
        # Linux reduces a size above its limit. Other systems refuse it, and keep their default.
        with contextlib.suppress(OSError):
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, LARGE_BUFFER)

    def close(self) -> None:
        if self.socket is not None and sys.platform == "linux":
            # Without this option, an explanation only lacks a hint.
            with contextlib.suppress(OSError, struct.error):
                numbers = self.socket.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, MEMINFO.size)
                self.overflows = MEMINFO.unpack(numbers)[-1]
        super().close()

    def on_hello(self) -> None:
        """Stores the address of the replica, after the last message was its hello."""
        self.peer = self.sender
        self.connected = True

    def send(self, message: bytes) -> str:
        if self.peer is None:
            return NOT_CONNECTED
        try:
            self.socket.sendto(message, self.peer)
            return SENT
        except BlockingIOError:
            pass
        except OSError:
            return LOST
        if not self._writable():
            return BLOCKED
        try:
            self.socket.sendto(message, self.peer)
            return SENT
        except BlockingIOError:
            return BLOCKED
        except OSError:
            return LOST
