"""Three servers under valgrind's callgrind, which counts instructions without hardware counters."""

import re
import shutil
from pathlib import Path
from typing import List, NamedTuple, Optional

from .drivers.outcome import LoadFailed, run_all
from .latency.hardware import Profile
from .latency.systems import SERVERS, DelayedQuorate, DelayedRedis, DelayedSystem

NO_DELAYS = Profile("", 0, 0)
# Valgrind counts `rep movsb` once for each byte, so libc must copy with ordinary instructions.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("movsb", "stosb"))
# The largest tasks of timers would weigh more on a busy machine. With symbols, they are left out.
UNCOUNTED = ["--toggle-collect=serverCron", "--toggle-collect=*::measure_memory",
             "--collect-atstart=yes"]
# Timers are rare, slow servers cause no election, and the size of the log causes no snapshot.
QUORATE_OPTIONS = ["--election-timeout", "10000", "--first-election-delay", "1000",
                   "--snapshot-bytes", "64g"]
REDIS_OPTIONS = ["--appendfsync", "always", "--hz", "1", "--auto-aof-rewrite-percentage", "0"]


class Cost(NamedTuple):
    """Instructions of the leader, and the mean of the followers."""

    leader: float
    follower: float

    def total(self) -> float:
        return self.leader + (SERVERS - 1) * self.follower

    def minus(self, other: "Cost") -> "Cost":
        return Cost(self.leader - other.leader, self.follower - other.follower)

    def times(self, factor: float) -> "Cost":
        return Cost(self.leader * factor, self.follower * factor)


class CountedSystem(DelayedSystem):
    def command(self, server: int, words: List[str]) -> List[str]:
        # A node can execute its program again when it starts.
        return ["env", f"GLIBC_TUNABLES={TUNABLES}", "valgrind", "--tool=callgrind",
                "--trace-children=yes", "--separate-threads=yes", "--dump-line=no",
                f"--callgrind-out-file={self.home}/counts{server}",
                f"--vgdb-prefix={self.home}/vgdb", *UNCOUNTED, *words]

    def take_counts(self, leader: int, keep: Optional[Path] = None) -> Cost:
        """The instructions since the previous call. Copies the profile of each thread to `keep`."""
        run_all([["vgdb", f"--vgdb-prefix={self.home}/vgdb", f"--pid={pid}", "dump"]
                 for pid in self.pids()])

        counts = [self._read_dumps(server, "leader" if server == leader else f"follower{server}",
                                   keep) for server in range(SERVERS)]
        return Cost(counts[leader], (sum(counts) - counts[leader]) / (SERVERS - 1))

    def _read_dumps(self, server: int, role: str, keep: Optional[Path]) -> int:
        dumps = list(Path(self.home).glob(f"counts{server}.*-*"))
        if not dumps:
            raise LoadFailed(f"callgrind has written no counts for server {server}")

        count = 0
        for dump in dumps:
            count += sum(map(int, re.findall(rb"(?m)^totals: (\d+)", dump.read_bytes())))
            if keep is not None:
                keep.mkdir(parents=True, exist_ok=True)
                shutil.copy(dump, keep / f"{role}.thread{dump.name.rpartition('-')[2]}")
            dump.unlink()
        return count


class CountedQuorate(CountedSystem, DelayedQuorate):
    def __init__(self, home: str, program: str, options: List[str]):
        super().__init__(home, program, NO_DELAYS, [*QUORATE_OPTIONS, *options])


class CountedRedis(CountedSystem, DelayedRedis):
    def __init__(self, home: str, program: str):
        super().__init__(home, program, NO_DELAYS, REDIS_OPTIONS)
