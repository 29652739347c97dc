"""Counts the messages between the servers of a system, with the kernel's counters for TCP.

A message is a TCP segment with data. So the count means the same for all systems, and costs them
nothing. What a server sends to another one in one write of up to 64 kB counts once.
"""

import re
import subprocess
from typing import Dict, NamedTuple, Optional, Sequence, Tuple

from .systems.system import System

SS = ["ss", "--tcp", "--info", "--numeric", "--processes", "--no-header", "--oneline"]
SOCKET = re.compile(r"(?m)^ESTAB +\d+ +\d+ +(\S+) +(\S+) .*?\bpid=(\d+)(.*)$")
SEGMENTS = re.compile(r"\bdata_segs_out:(\d+)")


class Socket(NamedTuple):
    """One end of a connection."""

    pid: int
    local: str
    remote: str


class Counters(NamedTuple):
    """The messages that each socket has sent so far, and the commit index if there is a log."""

    sent: Dict[Socket, int]
    commit: Optional[int]


def parse(report: str, pids: Sequence[int]) -> Dict[Socket, int]:
    """The messages of the sockets in the output of `ss` that connect two of these processes."""
    sent = {}
    for local, remote, pid, details in SOCKET.findall(report):
        if int(pid) in pids:
            # ss omits a counter that is zero.
            segments = SEGMENTS.search(details)
            sent[Socket(int(pid), local, remote)] = int(segments[1]) if segments else 0

    owners = {(socket.local, socket.remote): socket.pid for socket in sent}
    return {socket: count for socket, count in sent.items()
            if owners.get((socket.remote, socket.local), socket.pid) != socket.pid}


def read(system: System) -> Optional[Counters]:
    """None if `ss` is missing or fails."""
    try:
        report = subprocess.check_output(SS, text=True, errors="replace", stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return None
    return Counters(parse(report, system.pids()), system.commit_index())


def between(before: Counters, after: Counters, leader: int,
            followers: int) -> Tuple[int, Optional[float]]:
    """The messages of all servers, and the mean number of entries in a message of the leader."""
    sent = {socket: count - before.sent.get(socket, 0) for socket, count in after.sent.items()}
    appends = sum(count for socket, count in sent.items() if socket.pid == leader)
    entries = 0 if before.commit is None or after.commit is None else after.commit - before.commit
    return sum(sent.values()), followers * entries / appends if entries and appends else None
