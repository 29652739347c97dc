"""The control group and the file system of a node. Both need root."""

import contextlib
import errno
import functools
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from bench.limited import CGROUPS, own_group

# In version 2, only a group without processes passes on a controller. So they move to a group
# with this name below it. tests/nodes/helpers/control_group.rs does the same.
LEAF = "quorate-tests"
# Mounts the image $0 at $1, and passes each line of its input to fsfreeze. It thaws the file
# system at the end of the input, and so also if this process is killed.
KEEPER = """
trap '' HUP INT TERM PIPE
mkfs.ext4 -q -m 0 -T default -E lazy_journal_init "$0" || exit
mount -o loop,noinit_itable "$0" "$1" || exit
echo ok
while read option && mountpoint -q "$1" && fsfreeze "$option" "$1"; do echo ok; done
mountpoint -q "$1" && fsfreeze --unfreeze "$1" 2>/dev/null
umount --lazy "$1"
"""


class Skipped(Exception):
    """This machine cannot provide a condition."""


def control_group_version() -> int:
    return 1 if Path(CGROUPS, "memory", "memory.limit_in_bytes").exists() else 2


@functools.cache
def _parent_group() -> Path:
    """The group in which this process began. Its limits hold for the nodes, too."""
    if control_group_version() == 1:
        return Path(own_group(os.path.join(CGROUPS, "memory")))
    own = Path(own_group(CGROUPS))
    parent = own.parent if own.name == LEAF else own
    deadline = time.monotonic() + 30
    while True:
        try:
            (parent / "cgroup.subtree_control").write_text("+memory")
            return parent
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise

        (parent / LEAF).mkdir(exist_ok=True)
        for process in (parent / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (parent / LEAF / "cgroup.procs").write_text(process)


class ControlGroup:
    """Limits memory, without swap."""

    def __init__(self, limit: int, cleanup: contextlib.ExitStack) -> None:
        try:
            self._path = Path(tempfile.mkdtemp(prefix="quorate-compare-", dir=_parent_group()))
            cleanup.callback(self._remove)
            if control_group_version() == 1:
                (self._path / "memory.limit_in_bytes").write_text(str(limit))
                swap, self._events = self._path / "memory.swappiness", "memory.oom_control"
            else:
                (self._path / "memory.max").write_text(str(limit))
                swap, self._events = self._path / "memory.swap.max", "memory.events"
            if swap.exists():
                swap.write_text("0")
        except OSError as error:
            raise Skipped(f"a control group: {error}") from error

    def wrap(self, command: list[str]) -> list[str]:
        return ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(self._path), *command]

    def has_killed(self) -> bool:
        return "oom_kill 0" not in (self._path / self._events).read_text().splitlines()

    def _remove(self) -> None:
        """Valkey writes snapshots in a child process, which can outlive it."""
        deadline = time.monotonic() + 30
        while (left := (self._path / "cgroup.procs").read_text()) and time.monotonic() < deadline:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(left.split()[0]), signal.SIGKILL)
            time.sleep(0.05)
        self._path.rmdir()


class LoopDisk:
    """A file system in a sparse file, mounted at `folder`."""

    def __init__(self, folder: Path, size: int, cleanup: contextlib.ExitStack) -> None:
        self._folder = folder
        image = folder.with_suffix(".image")
        with image.open("wb") as file:
            file.truncate(size)
        self._keeper = subprocess.Popen(
            ["sh", "-c", KEEPER, image, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, start_new_session=True)
        cleanup.callback(self._keeper.communicate)
        self._confirm("a file system in a loop file")

    def set_frozen(self, is_frozen: bool) -> None:
        print("--freeze" if is_frozen else "--unfreeze", file=self._keeper.stdin, flush=True)
        self._confirm("a frozen disk")

    def leave(self, free: int) -> None:
        """Takes the rest of the space, as another program would."""
        with (self._folder / "ballast").open("wb") as file:
            rest = shutil.disk_usage(self._folder).free - free
            os.posix_fallocate(file.fileno(), 0, max(1, rest))

    def _confirm(self, condition: str) -> None:
        lines = []
        for line in self._keeper.stdout or ():
            if line == "ok\n":
                return
            lines.append(line.strip())
        raise Skipped(f"{condition}: {' '.join(lines)}")
