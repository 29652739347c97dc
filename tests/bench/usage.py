"""CPU time, memory and disk writes, from /proc."""

import contextlib
import glob
import os
import time
from typing import Dict, Iterable, List, Optional

TICKS = os.sysconf("SC_CLK_TCK")
# The unit of /proc/diskstats, whatever the sector size of the disk is.
SECTOR_BYTES = 512
# How long to measure the load of other processes.
PAUSE = 1.0
# Columns of /proc/stat: idle or waiting for disks, and taken by other virtual machines.
IDLE, STEAL = slice(3, 5), slice(7, 8)


def cpu_seconds(pids: Iterable[int]) -> float:
    """The CPU time of these processes and of their children that have ended."""
    return sum(map(_cpu_seconds, pids))


def _cpu_seconds(pid: int) -> float:
    try:
        with open("/proc/%d/stat" % pid, encoding="ascii", errors="replace") as stat:
            # The name is in parentheses and can contain spaces. Field 3 follows.
            fields = stat.read().rpartition(")")[2].split()
        # The clock of clock_getcpuclockid(3), because /proc counts in steps of 10 ms.
        own = time.clock_gettime(~pid << 3 | 2)
    except OSError:
        return 0.0
    return own + sum(map(int, fields[13:15])) / TICKS


def thread_seconds(pid: int) -> Dict[int, float]:
    """The CPU time of each thread of a process. The main thread has the id of the process."""
    found = {}
    for path in glob.glob("/proc/%d/task/*/schedstat" % pid):
        # A thread may have ended meanwhile.
        with contextlib.suppress(OSError), open(path, encoding="ascii") as stat:
            found[int(path.split("/")[4])] = int(stat.read().split()[0]) / 1e9
    return found


def thread_switches(pids: Iterable[int]) -> Dict[str, int]:
    """How often each thread of these processes has left its core, voluntarily or not."""
    names = ("voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:")
    return {path: sum(_number(path, name) for name in names)
            for pid in pids for path in glob.glob("/proc/%d/task/*/status" % pid)}


def disk_written_bytes(directory: str) -> Optional[int]:
    """The number of bytes that all processes have written to the disk of a directory since boot.

    /proc/PID/io is not accurate enough: a small write to a large page in the page cache counts as
    the whole page, which can have 2 MB.
    """
    device = os.stat(directory).st_dev
    with open("/proc/diskstats", encoding="ascii", errors="replace") as disks:
        for line in disks:
            fields = line.split()
            if (int(fields[0]), int(fields[1])) == (os.major(device), os.minor(device)):
                return int(fields[9]) * SECTOR_BYTES
    return None


def resident_bytes(pids: Iterable[int]) -> List[int]:
    """The memory usage of each process."""
    return [_number("/proc/%d/status" % pid, "VmRSS:") * 1024 for pid in pids]


def peak_bytes(pids: Iterable[int]) -> List[int]:
    """The peak memory usage of each process."""
    return [_number("/proc/%d/status" % pid, "VmHWM:") * 1024 for pid in pids]


def _number(path: str, name: str) -> int:
    try:
        with open(path, encoding="utf-8", errors="replace") as lines:
            for line in lines:
                if line.startswith(name):
                    return int(line.split()[1])
    except OSError:
        pass
    return 0


class Machine:
    """Observes the machine during a run, which begins when this is created."""

    def __init__(self) -> None:
        self._busy_before = busy_share(PAUSE)
        self._ticks = _processor_ticks()

    def describe(self) -> Dict[str, object]:
        with open("/proc/cpuinfo", encoding="utf-8", errors="replace") as info:
            models = [line.partition(":")[2].strip() for line in info
                      if line.startswith("model name")]
        return {
            "cpu": models[0] if models else os.uname().machine,
            "cores": len(os.sched_getaffinity(0)),
            "memory_bytes": os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
            "kernel": "%s %s" % (os.uname().sysname, os.uname().release),
            "busy_before": self._busy_before,
            "steal": _share_since(self._ticks, STEAL),
        }


def busy_share(seconds: float) -> float:
    """The fraction of all cores that other processes and virtual machines use during this time."""
    before = _processor_ticks()
    time.sleep(seconds)
    return 1.0 - _share_since(before, IDLE)


def _share_since(before: List[int], columns: slice) -> float:
    now = _processor_ticks()
    return (sum(now[columns]) - sum(before[columns])) / max(sum(now) - sum(before), 1)


def _processor_ticks() -> List[int]:
    """The ticks of all cores since boot, by their use."""
    with open("/proc/stat", encoding="ascii") as stat:
        return [int(field) for field in stat.readline().split()[1:9]]
