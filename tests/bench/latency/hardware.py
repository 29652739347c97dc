"""The profiles, and the simulated disks and links that implement them.

Only syncs and the messages between servers are delayed. Links have no limit on their bandwidth.
"""

import ctypes
import hashlib
import mmap
import os
import shutil
import socket
import statistics
import subprocess
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Iterator, List, Tuple

from cluster.ports import HOST
from developer import build, interruption
from developer.command_options import BuildFailed, UsageError

STALL_SECONDS = 0.1
STALL_INTERVAL_SECONDS = 2.0
MEMORY = "/dev/shm"
MEMORY_BYTES_MIN = 2 << 30


@dataclass(frozen=True)
class Profile:
    """The disk of each server, and the network between the servers."""

    name: str
    sync_ms: float
    round_trip_ms: float
    # Whether a disk does one sync at a time.
    is_serial: bool = False
    # The bandwidth of a disk. 0: it has no limit.
    megabytes_per_second: int = 0

    def limit_ms(self, writes: float) -> float:
        """The lowest mean latency with this share of writes, if a majority confirms each request.
        """
        return self.round_trip_ms + writes * self.sync_ms


CLOUD = Profile("cloud", 1.0, 0.5)
MIDWAY = Profile("midway", 2.0, 0.75)
ZONES = Profile("zones", 3.0, 1.0)
PROFILES = {profile.name: profile for profile in (
    CLOUD, MIDWAY, ZONES, Profile("sd-card", 10.0, 0.3, is_serial=True),
    Profile("local", 0.1, 0.0))}


def folder_in_memory() -> str:
    """Where servers keep their files, so that no real disk adds its delays."""
    if not os.path.isdir(MEMORY) or shutil.disk_usage(MEMORY).free < MEMORY_BYTES_MIN:
        raise UsageError(f"simulated disks need {MEMORY_BYTES_MIN >> 30} GiB in {MEMORY}")
    return MEMORY


def compiled(name: str, *flags: str) -> str:
    """Compiles a C file of this folder if it has changed. Returns the path of the result."""
    source = Path(__file__).with_name(name + ".c")
    digest = hashlib.sha256(source.read_bytes()).hexdigest()[:12]
    result = Path(build.REPOSITORY, "target", "bench", f"{name}-{digest}")
    if not result.exists():
        result.parent.mkdir(parents=True, exist_ok=True)
        partial = f"{result}.{os.getpid()}"
        if subprocess.call(["cc", "-O2", "-Wall", *flags, "-o", partial, str(source)]) != 0:
            raise BuildFailed()
        os.replace(partial, result)
    return str(result)


class DiskState(ctypes.Structure):
    """`struct disk` of disk.c."""

    _fields_ = [(name, ctypes.c_int64) for name in (
        "sync_time", "is_serial", "megabytes_per_second", "stall_time", "stall_interval",
        "first_stall", "syncs", "bytes", "busy_until", "transfers_until")]


class Disk:
    """The disk of one server. Its state is in the file `path`."""

    def __init__(self, path: str, profile: Profile):
        self._path = path
        with open(path, "w+b", buffering=0) as file:
            file.write(bytes(DiskState(
                int(profile.sync_ms * 1e6), profile.is_serial, profile.megabytes_per_second,
                int(STALL_SECONDS * 1e9), int(STALL_INTERVAL_SECONDS * 1e9))))
            self.state = DiskState.from_buffer(mmap.mmap(file.fileno(), 0))

    def command(self, words: List[str]) -> List[str]:
        """A command that runs `words` with this disk."""
        library = compiled("disk", "-shared", "-fPIC")
        return ["env", "LD_PRELOAD=" + library, "SIMULATED_DISK=" + self._path, *words]

    @contextmanager
    def stalling(self, after_seconds: float) -> Iterator[None]:
        """The disk stalls periodically while the block runs."""
        self.state.first_stall = time.monotonic_ns() + int(after_seconds * 1e9)
        try:
            yield
        finally:
            self.state.first_stall = 0


def link(port: int, profile: Profile, stack: ExitStack) -> int:
    """Returns a port that leads to `port` through the network, until `stack` is closed."""
    if not profile.round_trip_ms:
        return port
    command = [compiled("link", "-pthread"), str(port), str(int(profile.round_trip_ms * 1e6 / 2))]
    with socket.create_server((HOST, 0)) as listener, interruption.deferred():
        process = subprocess.Popen(command, stdin=listener.fileno())
        stack.enter_context(process)
        stack.callback(process.kill)
        return int(listener.getsockname()[1])


@contextmanager
def connected(profile: Profile) -> Iterator[Tuple[socket.socket, socket.socket]]:
    """Both ends of a connection through the network."""
    with ExitStack() as stack, socket.create_server((HOST, 0)) as listener:
        port = link(listener.getsockname()[1], profile, stack)
        with socket.create_connection((HOST, port)) as near, listener.accept()[0] as far:
            yield near, far


def measure_round_trip_ms(profile: Profile, count: int = 100) -> float:
    """The median round trip. It exceeds that of the profile by the time to wake threads."""
    times = []
    with connected(profile) as (near, far):
        for _ in range(count):
            began = time.monotonic()
            near.sendall(b"x")
            far.sendall(far.recv(1))
            near.recv(1)
            times.append(1e3 * (time.monotonic() - began))
    return statistics.median(times)
