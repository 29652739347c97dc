"""The command line of `./run.py compare`, and its report."""

import argparse
import filecmp
import functools
import os
import shutil
import time
from collections.abc import Sequence

from clients.install import NotAvailable, etcdctl
from developer import build, last_release, servers
from developer.command_options import (
    EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError, at_least, new_seed,
)

from . import trial
from .machine import Skipped, control_group_version
from .nodes import Program
from .outcome import Harm, Outcome
from .plan import Plan, draw_parts
from .prices import price_of
from .verdict import ETCD, OURS, VALKEY, Kind, Needs, Row, Runs, judge

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
NOT_COMPARED = "not compared"


def parser() -> Parser:
    made = Parser(prog="run.py compare", description=(
        "Runs the loads of applications against this build, earlier releases, Valkey and etcd, "
        "under the same conditions. Fails if this build is worse than a release. Needs root."))
    made.add_argument("--seeds", type=at_least(1), default=20, metavar="N",
                      help="number of seeds (default: 20)")
    made.add_argument("--first", type=at_least(0), metavar="SEED",
                      help="first seed (default: a random one)")
    made.add_argument("--memory", type=at_least(0), nargs="+", default=[None], metavar="MIB",
                      help="run each seed with these limits instead of its own; 0: no limit")
    made.add_argument("--release", action="store_true",
                      help="use release builds of all programs, which take longer to compile")
    made.add_argument("--program", metavar="PATH",
                      help="test this program, or a release such as 90c9d7b4")
    made.add_argument("--strict", action="store_true",
                      help="accept no death, even if a release shares it")
    made.add_argument("--list", action="store_true", help="only print what the seeds draw")
    return made


def _build(options: argparse.Namespace) -> dict[str, Program]:
    """The program under test, and the releases before it."""
    profile = "release" if options.release else last_release.OPTIMIZED
    commits: Sequence[str] = last_release.COMPARED
    if options.program == commits[-1][:8]:
        commits = last_release.RELEASES[len(commits) - 1:]
    paths = {each[:8]: last_release.program_of(each, profile) for each in commits}
    if options.program and options.program not in paths and not os.path.isfile(options.program):
        raise UsageError(f"--program {options.program}: no such file or release")
    if last_release.build_releases(commits, profile) or (
            not options.program and build.build_profile_if_needed(profile, "building quorate")):
        raise BuildFailed
    ours = os.path.abspath(paths.get(options.program, options.program or build.binary_of(profile)))
    chain = [(OURS, ours)]
    for name, path in paths.items():
        chain = chain[:1] if filecmp.cmp(ours, path, shallow=False) else [*chain, (name, path)]
    if len(chain) == 1:
        raise UsageError(f"--program {options.program}: there is no earlier release")
    return {name: Program(name, path, previous)
            for (name, path), (_, previous) in zip(chain, chain[1:] + chain[-1:])}


def peer(name: str) -> Program:
    """Installs Valkey or etcd if it is missing."""
    if name == ETCD:
        try:
            etcdctl()
        except NotAvailable as error:
            raise Skipped(f"etcd: {error}") from error
        path = shutil.which("etcd") or "etcd"
    else:
        package = ("valkey-server", servers.VERSIONS["valkey-server"])
        if reason := servers.install(*package):
            raise Skipped(f"Valkey: {reason}")
        path = servers.program(*package)
    return Program(name, path, path)


def result_of(rows: Sequence[Row], is_strict: bool) -> str:
    kinds = {row.kind for row in rows}
    if Kind.FAILURE in kinds or (is_strict and any(row.symptom.harm is Harm.DIED for row in rows)):
        return FAILED
    return NOT_COMPARED if Kind.NOT_COMPARED in kinds else PASSED


def _print_rows(rows: Sequence[Row], runs: Runs) -> None:
    for row in sorted(rows, key=lambda row: list(Kind).index(row.kind)):
        form = "{:.2f} s" if row.symptom.harm in (Harm.STALLED, Harm.SLOW) else "{:.0f}"
        amounts = [f"{name} " + ", ".join(
            "-" if name != OURS and run.broken_guarantees
            else form.format(run.amount_like(row.symptom)) for run in outcomes)
            for name, outcomes in runs.items()
            if name != (VALKEY if row.symptom.load == "etcd" else ETCD)]
        print(f"  {row.kind.value}{f' [{row.name}]' if row.name else ''}: {row.symptom}")
        print(f"      {'; '.join(amounts)}")
        if row.reason:
            print(f"      {row.reason}")
    for name, outcomes in runs.items():
        for symptom in {each for run in outcomes if name != OURS for each in run.broken_guarantees}:
            print(f"  a run of {name} does not count: {symptom}")


def compare(plan: Plan, programs: dict[str, Program]) -> list[Row]:
    """Runs what the verdict needs, and prints it. Keeps the logs after a failure or a death."""
    mebibytes = (plan.memory or 0) >> 20
    logs = trial.FOLDER / f"seed-{plan.seed}-{os.getpid()}-{mebibytes}-{plan.loads[0].name}"
    # The oldest release has the fewest limits, so it most often decides alone.
    releases = [name for name in reversed(programs) if name != OURS]
    runs: dict[str, list[Outcome]] = {}
    while isinstance(verdict := judge(runs, releases, functools.partial(price_of, plan)), Needs):
        name = verdict.program
        outcomes = runs.setdefault(name, [])
        folder = logs / f"{name.replace(' ', '-')}-{len(outcomes) + 1}"
        outcomes.append(trial.run(programs.get(name) or peer(name), plan, folder))
    _print_rows(verdict, runs)
    if result_of(verdict, is_strict=True) == FAILED:
        print(f"  logs: {logs}")
    else:
        shutil.rmtree(logs)
    return verdict


def main(arguments: list[str]) -> int:
    options = parser().parse_args(arguments)
    first = new_seed() if options.first is None else options.first
    seeds = (draw_parts(seed, memory) for memory in options.memory
             for seed in range(first, first + options.seeds))
    if options.list:
        print(*(plan for plans in seeds for plan in plans), sep="\n")
        return EXIT_PASSED
    programs = _build(options)
    print(f"{programs[OURS].path}, with control groups of version {control_group_version()}")
    results = dict.fromkeys((PASSED, NOT_COMPARED, FAILED, SKIPPED), 0)
    for plans in seeds:
        began = time.monotonic()
        rows = []
        try:
            for plan in plans:
                print(plan, flush=True)
                rows += compare(plan, programs)
            result = result_of(rows, options.strict)
        except Skipped as error:
            print(f"skipped: cannot set up {error}")
            result = SKIPPED
        except trial.StartFailed as error:
            print(f"  {error}")
            result = FAILED
        results[result] += 1
        print(f"  seed {plans[0].seed} {result}, {time.monotonic() - began:.0f} s", flush=True)
    print("seeds: " + ", ".join(f"{count} {result}" for result, count in results.items()))
    return EXIT_FAILED if results[FAILED] or results[SKIPPED] else EXIT_PASSED
