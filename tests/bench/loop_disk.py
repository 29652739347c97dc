"""An ordinary ext4, with its journal, in a loop file. It counts flushes, and can lose power."""

import fcntl
import os
import shutil
import struct
import subprocess
from pathlib import Path
from typing import Any

from developer import interruption

TIMEOUT = 60.0
# From <linux/ext4.h>: stops the file system, without writing its journal or its data.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
# The column of the completed flushes in the statistics of a block device, since Linux 5.5.
FLUSHES_COLUMN = 15


def run(*words: str, stdin: str = "") -> None:
    """Runs a program of the system. If it fails, the OSError has its output."""
    try:
        done = subprocess.run(words, input=stdin, stdout=subprocess.PIPE, text=True,
                              stderr=subprocess.STDOUT, timeout=TIMEOUT, check=False)
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from error
    if done.returncode != 0:
        raise OSError(f"{' '.join(words)}: {done.stdout.strip()}")


def obstacle() -> str:
    """Why this process cannot mount a loop file, or ""."""
    if os.geteuid() != 0:
        return "mounting a loop file needs root"
    if not os.path.exists("/dev/loop-control"):
        return "this machine has no loop devices"
    if shutil.which("mkfs.ext4") is None:
        return "mkfs.ext4 is not installed (apt-get install e2fsprogs)"
    return ""


class LoopDisk:
    """Is mounted at `folder` within a `with` statement. The sparse file lies beside the folder."""

    def __init__(self, folder: str, size_bytes: int):
        self.folder = folder
        self._file = folder + ".ext4"
        self._size_bytes = size_bytes

    def __enter__(self) -> "LoopDisk":
        os.makedirs(self.folder)
        with open(self._file, "wb") as file:
            file.truncate(self._size_bytes)
        # Otherwise the kernel initializes the tables later, with flushes of its own.
        run("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0", self._file)

        try:
            self._mount()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: Any) -> None:
        with interruption.deferred():
            if os.path.ismount(self.folder):
                # The child of a killed server can still have a file open.
                run("umount", "--lazy", self.folder)
            os.remove(self._file)

    def flushes(self) -> int:
        """How often the device was told to write its cache."""
        device = os.stat(self.folder).st_dev
        path = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        columns = path.read_text(encoding="ascii").split()
        if len(columns) <= FLUSHES_COLUMN:
            raise OSError("this kernel does not count flushes")
        return int(columns[FLUSHES_COLUMN])

    def lose_power(self) -> None:
        """Discards what is only in the page cache. All calls fail until `recover`."""
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(folder)

    def recover(self) -> None:
        """Mounts the file system again, which replays its journal. No file may be open."""
        run("umount", self.folder)
        self._mount()

    def _mount(self) -> None:
        with interruption.deferred():
            run("mount", "-o", "loop", self._file, self.folder)
