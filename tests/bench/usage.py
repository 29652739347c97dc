"""CPU time, memory and disk writes, from /proc."""

import contextlib
import glob
import os
import time
from typing import Dict, Iterable, List, Optional, Tuple

TICKS = os.sysconf("SC_CLK_TCK")
# The unit of /proc/diskstats, whatever the sector size of the disk is.
SECTOR_BYTES = 512
# How long to measure the load of other processes.
PAUSE = 1.0


def cpu_seconds(pids: Iterable[int]) -> float:
    """The CPU time of these processes and of their children that have ended."""
    return sum(map(_cpu_seconds, pids))


def _cpu_seconds(pid: int) -> float:
    try:
        with open("/proc/%d/stat" % pid, encoding="ascii", errors="replace") as stat:
            # The name is in parentheses and can contain spaces. Field 3 follows.
            fields = stat.read().rpartition(")")[2].split()
    except OSError:
        return 0.0
    return sum(map(int, fields[11:15])) / TICKS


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


def machine() -> Dict[str, object]:
    """A description of the machine."""
    with open("/proc/cpuinfo", encoding="utf-8", errors="replace") as info:
        models = [line.partition(":")[2].strip() for line in info if line.startswith("model name")]
    return {
        "cpu": models[0] if models else os.uname().machine,
        "cores": len(os.sched_getaffinity(0)),
        "memory_bytes": os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
        "kernel": "%s %s" % (os.uname().sysname, os.uname().release),
        "busy_before": busy_share(PAUSE),
    }


def busy_share(seconds: float) -> float:
    """The fraction of all cores that other processes and virtual machines use during this time."""
    idle, whole = _processor_ticks()
    time.sleep(seconds)
    idle_after, whole_after = _processor_ticks()
    return 1.0 - (idle_after - idle) / max(whole_after - whole, 1)


def _processor_ticks() -> Tuple[int, int]:
    """Idle ticks (with waiting for disks) and all ticks of all cores since the start."""
    with open("/proc/stat", encoding="ascii") as stat:
        ticks = [int(field) for field in stat.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
