"""Two network namespaces with a delay between them. Needs root, `ip` and /dev/net/tun.

The packets are delayed, not the bytes of a proxy, so the windows of TCP have their real effect.
The namespaces have no names, and no link to the machine's network. They end with their last user.
"""

import contextlib
import ctypes
import fcntl
import os
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from cluster.ports import HOST

from . import delay_line
from .machine import Skipped

# Not a loopback address, so that a node cannot treat these clients as local ones.
FAR_HOST = "192.0.2.2"
DEVICE = "line"
# From sched.h and linux/if_tun.h.
CLONE_NEWNET = 0x4000_0000
TUNSETIFF, TUNSETOFFLOAD = 0x4004_54CA, 0x4004_54D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
# The device drops no packets while the delay line waits for a core.
QUEUED_PACKETS_MAX = 20_000

_LIBC = ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _ip(command: str) -> None:
    done = subprocess.run(["ip", *command.split()], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"ip {command}: {done.stderr.strip()}")


def _open_namespace(cleanup: contextlib.ExitStack) -> int:
    """The namespace of this thread."""
    descriptor = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    cleanup.callback(os.close, descriptor)
    return descriptor


@contextlib.contextmanager
def _returning() -> Iterator[None]:
    """Moves this thread back to its present namespace after the block."""
    with contextlib.ExitStack() as cleanup:
        before = _open_namespace(cleanup)
        try:
            yield
        finally:
            _check(_LIBC.setns(before, CLONE_NEWNET))


def _add_device(cleanup: contextlib.ExitStack) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    cleanup.callback(os.close, device)
    flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), flags))
    # TCP has segments of the usual size, but the delay line gets many of them at once.
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)

    # The nodes keep their loopback address.
    Path("/proc/sys/net/ipv4/conf", DEVICE, "route_localnet").write_text("1")
    _ip(f"link set {DEVICE} up txqueuelen {QUEUED_PACKETS_MAX}")
    return device


class Distance:
    """Until `cleanup`, this thread is in the near namespace, with all that it starts."""

    def __init__(self, round_trip_seconds: float, cleanup: contextlib.ExitStack) -> None:
        try:
            cleanup.enter_context(_returning())
            _check(_LIBC.unshare(CLONE_NEWNET))
            self._far = _open_namespace(cleanup)
            far_device = _add_device(cleanup)
            _ip(f"address add {FAR_HOST} peer {HOST} dev {DEVICE}")

            _check(_LIBC.unshare(CLONE_NEWNET))
            near_device = _add_device(cleanup)
            _ip("link set lo up")
            _ip(f"route add {FAR_HOST} dev {DEVICE}")
        except OSError as error:
            raise Skipped(f"a distance: {error}") from error

        devices = (near_device, far_device)
        self._line = subprocess.Popen(
            [sys.executable, "-I", delay_line.__file__, str(round_trip_seconds / 2),
             *map(str, devices)], stdin=subprocess.PIPE, pass_fds=devices, start_new_session=True)
        cleanup.callback(self._stop)

    @contextlib.contextmanager
    def far(self) -> Iterator[None]:
        """A socket that this thread creates in the block stays in the far namespace."""
        with _returning():
            _check(_LIBC.setns(self._far, CLONE_NEWNET))
            yield

    def _stop(self) -> None:
        self._line.communicate()
        if self._line.returncode != 0:
            raise Skipped(f"a distance: the delay line has ended with {self._line.returncode}")
