"""Runs many seeds, and stores a few that cover all pairs for tests/simulation/pairs.rs.

PYTHONPATH=tests python3 -m developer.pair_seeds target/release/quorate-sim 10000
PYTHONPATH=tests python3 -m developer.pair_seeds target/release/quorate-sim 1000 --shards
"""

import argparse
import dataclasses
import itertools
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .build import REPOSITORY

FOLDER = Path(REPOSITORY, "tests", "simulation", "pair_seeds")


@dataclasses.dataclass
class Run:
    """A run that has passed."""

    seed: int
    events: int
    pairs: int  # One bit for each.


def read_run(seed: int, output: str) -> Run:
    """With shards, only the pairs with that feature count."""
    report = json.loads(output)
    names, table = report["coverage"]["factors"], report["coverage"]["pairs"]
    shards = names.index("shards")
    pairs = enumerate(itertools.combinations(range(len(names)), 2))
    bits = (1 << bit for bit, (first, second) in pairs
            if table[first][second] and (shards in (first, second) or not table[shards][shards]))
    return Run(seed, report["events"], sum(bits))


def choose(runs: Sequence[Run]) -> list[int]:
    """Takes the run with the most new pairs for each event, until none has any."""
    covered, seeds = 0, []
    while runs := [run for run in runs if run.pairs & ~covered]:
        gains = [bin(run.pairs & ~covered).count("1") / run.events for run in runs]
        best = runs[gains.index(max(gains))]
        covered |= best.pairs
        seeds.append(best.seed)
    return seeds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("simulator")
    parser.add_argument("seeds", type=int)
    parser.add_argument("--shards", action="store_true")
    options = parser.parse_args()
    command = [options.simulator, "--json", *(["--shards", "2-5"] if options.shards else [])]

    def simulate(seed: int) -> list[Run]:
        done = subprocess.run([*command, "--seed", str(seed)], stdout=subprocess.PIPE, text=True,
                              check=False)
        if done.returncode:
            print(f"seed {seed} fails", flush=True)
            return []
        return [read_run(seed, done.stdout)]

    # The stored seeds may still have rare pairs.
    file = FOLDER / ("shards.txt" if options.shards else "cluster.txt")
    candidates = sorted({*range(options.seeds), *map(int, file.read_text().split())})
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        runs = list(itertools.chain.from_iterable(pool.map(simulate, candidates)))

    seeds = choose(runs)
    file.write_text("".join(f"{seed}\n" for seed in seeds))
    print(f"{len(runs)} of {len(candidates)} seeds pass; {file} has {len(seeds)}")
    return 0 if len(runs) == len(candidates) else 1


if __name__ == "__main__":
    sys.exit(main())
