"""Counts syncs, system calls and instructions of processes with `perf stat`.

Tracepoints slow down all system calls, so this is a separate run, whose throughput is ignored.
"""

import functools
import subprocess
from contextlib import contextmanager
from typing import Dict, Iterator, List

EVENTS = {
    "syncs": [f"syscalls:sys_enter_{name}"
              for name in ("fdatasync", "fsync", "sync_file_range", "msync")],
    "system_calls": ["raw_syscalls:sys_enter"],
    # Those of the kernel would include the tracepoints.
    "instructions": ["instructions:u"],
}
PERF = ["perf", "stat", "-x", ","]


@functools.cache
def is_available(name: str) -> bool:
    """One event that is not permitted would make perf refuse all of them."""
    try:
        done = subprocess.run([*PERF, "-e", ",".join(EVENTS[name]), "true"], capture_output=True,
                              text=True, check=False)
    except OSError:
        return False
    return name in parse(done.stderr)


@contextmanager
def counting(pids: List[int], names: List[str]) -> Iterator[Dict[str, int]]:
    """The result is filled when the block ends. It lacks what perf could not count."""
    counts: Dict[str, int] = {}
    events = ",".join(event for name in names for event in EVENTS[name])
    # perf counts from before the empty line until the end of the input.
    command = [*PERF, "-e", events, "-p", ",".join(map(str, pids)), "--", "sh", "-c", "echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          stderr=subprocess.PIPE, start_new_session=True) as perf:
        assert perf.stdout is not None
        perf.stdout.readline()
        yield counts
        counts.update(parse(perf.communicate()[1]))


def parse(report: str) -> Dict[str, int]:
    """Adds up the counts in lines like `1234,,syscalls:sys_enter_fsync,...`."""
    counts: Dict[str, int] = {}
    for line in report.splitlines():
        count = line.split(",")[0]
        for name, events in EVENTS.items():
            # With two kinds of cores, an event has names such as `cpu_core/instructions/u`.
            if count.isdigit() and any(event.removesuffix(":u") in line for event in events):
                counts[name] = counts.get(name, 0) + int(count)
    return counts
