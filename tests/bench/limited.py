"""Limits for `./run.py bench small`: one core for all processes, and memory for each server.

Memory is limited with a control group if permitted, which includes the page cache. Otherwise
`ulimit -v` limits the address space, which is stricter.
"""

import os
import shutil
from typing import Any, List, Optional

CGROUPS = "/sys/fs/cgroup"
# Control groups, version 1 and 2: directory of the controller, limit, and a file that only exists
# if it works.
FORMS = (
    (os.path.join(CGROUPS, "memory"), "memory.limit_in_bytes", "memory.limit_in_bytes"),
    (CGROUPS, "memory.max", "cgroup.subtree_control"),
)
# Each process started in this way creates a group and joins it.
IN_GROUP = """\
#!/bin/sh
group={base}/$$
mkdir "$group" && echo {limit} > "$group/{file}" && echo $$ > "$group/cgroup.procs" || exit 75
exec {program} "$@"
"""
WITH_ULIMIT = """\
#!/bin/sh
ulimit -v {kibibytes} || exit 75
exec {program} "$@"
"""


def own_group(folder: str) -> str:
    """The group of this process in the hierarchy that is mounted at `folder`."""
    controller = "" if folder == CGROUPS else os.path.basename(folder)
    with open("/proc/self/cgroup", encoding="utf-8") as lines:
        paths = dict(line.rstrip("\n").split(":", 2)[1:] for line in lines)
    return folder + paths.get(controller, "")


def to_one_core() -> int:
    """Restricts this process and its children to one core. Returns the number of the core."""
    core = max(os.sched_getaffinity(0))
    os.sched_setaffinity(0, {core})
    return core


class MemoryLimit:
    """Limits the memory of each process of a program. Used with `with`."""

    def __init__(self, limit: int, home: str):
        self._limit = limit
        self._home = home
        self._base: Optional[str] = None
        self._file = ""

    def __enter__(self) -> "MemoryLimit":
        name = "quorate-bench-%d" % os.getpid()
        for folder, file, sign in FORMS:
            base = os.path.join(own_group(folder), name)
            if not os.path.exists(os.path.join(folder, sign)):
                continue
            try:
                os.mkdir(base)
            except OSError:
                continue
            self._base, self._file = base, file
            if self._can_limit():
                return self
            self._remove()
        return self

    def _can_limit(self) -> bool:
        """Whether child groups have the file. In version 2, the parent must enable the controller.
        """
        assert self._base is not None, "a group was made"
        control = os.path.join(self._base, "cgroup.subtree_control")
        try:
            if os.path.exists(control):
                with open(control, "w", encoding="ascii") as target:
                    target.write("+memory")
            probe = os.path.join(self._base, "probe")
            os.mkdir(probe)
            found = os.path.exists(os.path.join(probe, self._file))
            os.rmdir(probe)
            return found
        except OSError:
            return False

    def __exit__(self, *_: Any) -> None:
        self._remove()

    def _remove(self) -> None:
        """Deletes nested groups, after their processes have ended."""
        if self._base is None:
            return
        for name in _folders(self._base):
            _remove_group(os.path.join(self._base, name))
        _remove_group(self._base)
        self._base = None

    @property
    def how(self) -> str:
        mebibytes = self._limit >> 20
        return ("%d MiB of memory per server (control group)" % mebibytes
                if self._base is not None
                else "%d MiB of address space per server (ulimit -v)" % mebibytes)

    def wrap(self, program: str) -> str:
        """Returns a program that starts another one with the limit."""
        found = shutil.which(program) or program
        path = os.path.join(self._home, "limited-" + os.path.basename(program))
        text = (IN_GROUP.format(base=self._base, limit=self._limit, file=self._file, program=found)
                if self._base is not None
                else WITH_ULIMIT.format(kibibytes=self._limit >> 10, program=found))
        with open(path, "w", encoding="utf-8") as script:
            script.write(text)
        os.chmod(path, 0o755)
        return path


def _folders(path: str) -> List[str]:
    return [name for name in os.listdir(path) if os.path.isdir(os.path.join(path, name))]


def _remove_group(path: str) -> None:
    try:
        os.rmdir(path)
    except OSError:
        pass  # a process in it is still exiting; an empty group does no harm
