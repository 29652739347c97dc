"""Compares `quorate-raft` with TiKV's `raft` and `openraft`, using the package in benches/core."""

import argparse
import re
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Callable, Dict, List, NamedTuple, Sequence, Tuple

from developer import build
from developer.command_options import BuildFailed, UsageError

from .drivers.outcome import LoadFailed, run_all
from .progress import Progress
from .report.table import Table, figure, rate, ratio_of_rounds, spread
from .rounds import Pace

PACKAGE = Path(build.REPOSITORY, "benches", "core")
TARGET = Path(build.REPOSITORY, "target", "bench", "core")
PROGRAM = TARGET / "release" / "quorate-core-bench"

FULL = Pace(rounds=5, seconds=0.6)
QUICK = Pace(rounds=3, seconds=0.2)
IN_FLIGHT = (1, 64, 4096)
# The first run of each cell has this many batches, and at least this many entries.
FIRST_BATCHES, FIRST_ENTRIES_MIN = 20, 5_000

OURS = "quorate"
# The title for each name that the program accepts.
LIBRARIES = {
    OURS: "quorate-raft",
    "raft": "raft",
    "openraft": "openraft, one thread",
    "openraft-threads": "openraft, all cores",
    "openraft-clients": "openraft, all cores, many clients",
}


class Cell(NamedTuple):
    library: str
    in_flight: int


class Run(NamedTuple):
    """The line that the program prints. It fails unless all nodes have applied all entries."""

    entries: float
    messages: float
    seconds: float
    cpu_seconds: float

    def rate(self) -> float:
        return self.entries / self.seconds


Runs = Dict[Cell, List[Run]]


def build_program() -> None:
    print(f"building {PACKAGE.relative_to(build.REPOSITORY)}. The first time, cargo downloads the "
          "other libraries, and needs some minutes.", file=sys.stderr)
    command = ["cargo", "build", "--release", "--locked", "--target-dir", str(TARGET)]
    try:
        status = subprocess.call(command, cwd=PACKAGE, stdout=sys.stderr)
    except FileNotFoundError as error:
        raise UsageError("cargo is not installed (https://rustup.rs)") from error
    if status != 0:
        raise BuildFailed()


def versions() -> str:
    lock = (PACKAGE / "Cargo.lock").read_text(encoding="utf-8")
    found = dict(re.findall(r'name = "(.+)"\nversion = "(.+)"', lock))
    return ", ".join(f"{name} {found[name]}" for name in ("quorate-raft", "raft", "openraft")) + "."


def pace_of(options: argparse.Namespace) -> Pace:
    pace = QUICK if options.quick else FULL
    return Pace(options.rounds or pace.rounds, options.seconds or pace.seconds)


def parse(output: str) -> Run:
    found = dict(re.findall(r"(\w+)=([\d.]+)", output))
    try:
        return Run(*(float(found[name]) for name in Run._fields))
    except KeyError as error:
        raise LoadFailed(f"{PROGRAM.name} has printed no {error}: {output!r}") from error


def run_program(cell: Cell, entries: int) -> Run:
    """Each run has its own process, so it inherits no threads or memory from another library."""
    try:
        [output] = run_all([[str(PROGRAM), cell.library, str(cell.in_flight), str(entries)]])
    except LoadFailed as error:
        title = f"{LIBRARIES[cell.library]}, {cell.in_flight} in flight"
        raise LoadFailed(f"{title}: {error}") from error
    return parse(output)


def measure(pace: Pace, progress: Progress, run: Callable[[Cell, int], Run] = run_program) -> Runs:
    """Measures all cells in each round. The previous run of a cell sets the number of entries."""
    cells = [Cell(library, in_flight) for in_flight in IN_FLIGHT for library in LIBRARIES]
    progress.expect(len(cells) * (pace.rounds + 1))

    rates = {}
    for cell in cells:
        progress.step("warm-up", LIBRARIES[cell.library])
        rates[cell] = run(cell, max(FIRST_BATCHES * cell.in_flight, FIRST_ENTRIES_MIN)).rate()

    runs: Runs = {cell: [] for cell in cells}
    for number in range(pace.rounds):
        # Every second round is reversed, so that no library always comes first.
        for cell in cells[::-1] if number % 2 else cells:
            progress.step(f"round {number + 1} of {pace.rounds}", LIBRARIES[cell.library])
            runs[cell].append(run(cell, max(1, round(rates[cell] * pace.seconds))))
            rates[cell] = runs[cell][-1].rate()
    return runs


def _rates(runs: Sequence[Run]) -> List[float]:
    return [run.rate() for run in runs]


def _figures(runs: Sequence[Run]) -> Tuple[str, ...]:
    messages = statistics.median(run.messages / run.seconds for run in runs)
    cpu_nanoseconds = statistics.median(1e9 * run.cpu_seconds / run.entries for run in runs)
    return (rate(statistics.median(_rates(runs))) + spread(_rates(runs)), rate(messages),
            figure(cpu_nanoseconds, 0))


def table(runs: Runs) -> Table:
    made = Table("library", "entries per second", "messages per second", "CPU ns per entry",
                 "quorate-raft / this")
    for in_flight in IN_FLIGHT:
        made.heading(f"{in_flight:,} in flight")
        ours = _rates(runs[Cell(OURS, in_flight)])
        for library, title in LIBRARIES.items():
            found = runs[Cell(library, in_flight)]
            made.add(title, *_figures(found), ratio_of_rounds(ours, _rates(found)))
    return made


def verdict(runs: Runs) -> str:
    ratios = []
    for in_flight in IN_FLIGHT:
        rates = {library: _rates(runs[Cell(library, in_flight)]) for library in LIBRARIES}
        ours = rates.pop(OURS)
        fastest = max(rates.values(), key=statistics.median)
        ratios.append(f"{ratio_of_rounds(ours, fastest)} with {in_flight:,}")
    return f"quorate-raft divided by the fastest other row: {', '.join(ratios)} in flight."
