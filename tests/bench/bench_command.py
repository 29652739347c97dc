"""`run.py bench`: measures quorate, Redis and etcd, and prints a table."""

import argparse
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Callable, List, Optional

from cluster.resp import ReplyError
from developer import build
from developer.command_options import (
    EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError, at_least, writable,
)

from . import build_size, commands, compare, io_threads, limited, loads, pauses, scaling, variants
from . import core, eviction, instructions, memory, other_build, rounds, sweep, sweep_chart, usage
from .application import measure as application
from .application import plan as application_plan
from .application import report as application_report
from .latency import hardware, measure, plan, report, steady, steady_plan, steady_report
from .latency import loads as mixed_loads
from .latency.results import LatencyResults
from .progress import Progress
from .report import comparison, costs, documents, overview, pages, picture, targets
from .report.table import Table, mebibytes
from .results import Results

DIRECTORY = os.path.join("data", "bench")
SMALL_BYTES = 64 << 20
# The sections with simulated disks and networks.
SIMULATED = ("latency", "goals", "application")

DESCRIPTION = """\
Measures throughput, latency and resource usage of quorate (three nodes), Redis (with and without
durability) and etcd (three nodes) under the same loads, and prints a table. If Redis or etcd is
not installed, it is installed with apt-get (as root) or skipped. This takes about 15 minutes.
With --quick, it takes about two minutes, asks before it installs anything, and ends with one short
table of requests, messages and CPU time. The sections compare, commands and instructions also
measure the last release, which is built once (see --against).

sections:
  compare   the comparison described above (default)
  latency   quorate, Valkey and Redis with simulated disks and networks (default with --profile;
            about 7 minutes for each profile, or 5 minutes for all with --quick). A complete run
            ends with two loads on 300 MB of data, which --only also selects:
              steady   latencies at a fixed rate through several snapshots, on disks with a
                       bandwidth (3 minutes for each system; also quorate-no-snapshots)
              flushes  device flushes for each sync on ext4 (needs root; a minute for each system)
  goals     only the loads of latency that its six goals need (about 2 minutes)
  application
            a web page and a job, with and without read leases (about 4 minutes)
  instructions
            the instructions for one more request, counted with valgrind, compared with Valkey or
            Redis if one is installed (about a minute for each program)
  core      the consensus core, compared with TiKV's raft and openraft, as Markdown (about a minute)
  commands  14 commands, compared with Redis and Valkey with two replicas (about 6 minutes)
  threads   the CPU time of the node's thread with and without I/O threads (about 3 minutes)
  small     the comparison on one CPU core, with 64 MiB of memory per server
  scaling   the CPU cost of a quorate write with more keys, connections, data and nodes
  memory    the memory for each key or element, compared with Valkey
  eviction  how often a cache misses with LRU and LFU, compared with Valkey (about 4 minutes)
  sweep     the memory of all types at many sizes, compared with Valkey
  pauses    how long a client waits while another one runs a large command
"""

EPILOG = """\
The variable QUORATE_BINARIES names a folder with another program quorate to measure.

Options after -- are passed to each 'quorate serve': ./run.py bench -- --placement fused

exit status: 0 success, 1 a measurement failed or --gate found an exceeded limit, 64 invalid
arguments. All servers are stopped in every case.
"""


def parser() -> Parser:
    made = Parser(prog="run.py bench", description=DESCRIPTION, epilog=EPILOG,
                  formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("section", metavar="SECTION", nargs="?", default=None,
                      choices=("compare", "commands", "threads", "small", "scaling", "pauses",
                               "memory", "eviction", "sweep", "instructions", "core", *SIMULATED),
                      help="one of the sections above (default compare)")
    made.add_argument("--profile", metavar="NAME", action="append", default=[],
                      choices=list(hardware.PROFILES),
                      help="the simulated disks and network: %s; can be repeated (default: cloud "
                      "and zones for goals, also midway for application, all but midway for "
                      "latency)" % ", ".join(hardware.PROFILES))
    made.add_argument("--quick", action="store_true",
                      help="only %d rounds of %.1f s, with fewer systems" % (
                          compare.QUICK.rounds, compare.QUICK.seconds))
    made.add_argument("--rounds", metavar="N", type=at_least(1), default=None,
                      help="number of rounds (default %d; latency: %d)" % (
                          compare.FULL.rounds, plan.FULL.rounds))
    made.add_argument("--seconds", metavar="S", type=float, default=None,
                      help="duration of each measurement in seconds (default %g; latency: %g)" %
                      (compare.FULL.seconds, plan.FULL.seconds))
    made.add_argument("--only", metavar="NAME", action="append", default=[],
                      help="measure only this load (%s) or system (%s); can be repeated. latency "
                      "has other loads (%s) and systems (%s), and application has other systems "
                      "(%s)" % tuple(map(", ".join, (
                          loads.BY_NAME, variants.BY_NAME, mixed_loads.BY_NAME, plan.CONTENDERS,
                          application_plan.NAMES))))
    made.add_argument("--against", metavar="PROGRAM", default=None,
                      help="another build of quorate to compare with: a program, none, or a "
                      "release (%s), which is built with the same profile. With --quick or "
                      "QUORATE_BINARIES, the last release is the default only once it is built"
                      % ", ".join(other_build.RELEASES))
    made.add_argument("--no-peers", action="store_true",
                      help="commands: measure only the builds of quorate")
    made.add_argument("--equal-values", action="store_true",
                      help="commands: write values of equal bytes instead of random ones")
    made.add_argument("--dir", metavar="DIR", default=None,
                      help="directory for the temporary data of the servers (default: %s; for "
                      "simulated disks: %s)" % (DIRECTORY, hardware.MEMORY))
    made.add_argument("--json", metavar="FILE", type=writable, default=None,
                      help="write the results to FILE as JSON")
    made.add_argument("--picture", metavar="FILE", type=writable, default=None,
                      help="write a bar chart to FILE as SVG")
    made.add_argument("--from", metavar="FILE", dest="source", default=None,
                      help="print the results in a FILE written by --json, without measuring")
    made.add_argument("--keep", metavar="DIR", default=None,
                      help="instructions: keep the profiles in DIR, for callgrind_annotate")
    made.add_argument("--gate", action="store_true",
                      help="fail if a result exceeds its limit (see docs/internals/profiling.md)")
    made.add_argument("--write-docs", action="store_true",
                      help="update the tables and the chart in docs/measurements")
    steady_plan.add_arguments(made)
    return made


def parse(arguments: List[str]) -> argparse.Namespace:
    """Parses the arguments. `options` are those after `--`, for the quorate nodes."""
    split = arguments.index("--") if "--" in arguments else len(arguments)
    found = parser().parse_args(arguments[:split])
    found.options = arguments[split + 1:]
    found.section = found.section or ("latency" if found.profile else "compare")
    other_build.choose(found)
    steady_plan.setup_of(found)
    if steady_plan.is_named(found):
        steady_plan.check(found)
    elif found.section in SIMULATED:
        # Rejects wrong names before anything is built.
        (application_plan if found.section == "application" else plan).cells(found)
    elif found.profile:
        raise UsageError("%s takes no --profile" % found.section)
    for name in () if found.section in SIMULATED else found.only:
        if found.section == "commands":
            if name not in commands.BY_NAME:
                raise UsageError("--only: is %s, must be a command (%s)" % (
                    name, ", ".join(commands.BY_NAME)))
        elif name not in loads.BY_NAME and name not in variants.BY_NAME:
            raise UsageError("--only: is %s, must be a load (%s) or a system (%s)" % (
                name, ", ".join(loads.BY_NAME), ", ".join(variants.BY_NAME)))
    longest = 3600 if steady_plan.is_named(found) else 60
    if found.seconds is not None and not 0.05 <= found.seconds <= longest:
        raise UsageError("--seconds: is %g, must be from 0.05 to %d" % (found.seconds, longest))
    if (found.no_peers or found.equal_values) and (found.section != "commands" or found.write_docs):
        raise UsageError("--no-peers and --equal-values need commands, without --write-docs")
    if found.section in ("scaling", "pauses", "threads", "memory", "eviction", "instructions") and (
            found.source or found.json or found.picture or found.only):
        raise UsageError("%s takes no --from, --json, --picture and --only" % found.section)
    if found.section == "sweep" and (found.source or found.json or found.only or found.against):
        raise UsageError("sweep takes no --from, --json, --only and --against")
    if found.section == "commands" and (found.source or found.json or found.picture):
        raise UsageError("commands takes no --from, --json and --picture")
    if found.section in ("commands", "instructions") and found.gate:
        raise UsageError("%s takes no --gate" % found.section)
    if found.section in ("threads", "memory", "eviction") and (found.gate or found.against):
        raise UsageError("%s takes no --gate and --against" % found.section)
    if found.section == "core" and any((found.source, found.json, found.picture, found.only,
                                        found.gate, found.against, found.dir, found.options)):
        raise UsageError("core takes only --quick, --rounds, --seconds and --write-docs")
    if found.keep and found.section != "instructions":
        raise UsageError("%s takes no --keep" % found.section)
    return found


def in_temporary_directory(options: argparse.Namespace,
                           work: Callable[[str, Progress], Any]) -> Any:
    """Builds quorate if necessary, and calls `work` with the path of a temporary directory."""
    if build.build_if_needed() != 0:
        raise BuildFailed()
    options.other_build = other_build.provide(options)
    # 1,000 connections need more file descriptors than the default limit. Servers inherit it.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    options.machine = usage.Machine()
    progress = Progress()
    folder = options.dir or (
        hardware.folder_in_memory() if options.section in SIMULATED else DIRECTORY)
    os.makedirs(folder, exist_ok=True)
    home = os.path.abspath(tempfile.mkdtemp(prefix="run-", dir=folder))
    try:
        return work(home, progress)
    finally:
        progress.clear()
        shutil.rmtree(home, ignore_errors=True)


def read(path: str) -> Results:
    try:
        return Results.read(path)
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UsageError("--from: %s cannot be used (%s)" % (path, error)) from error


def method(options: argparse.Namespace, pace: Optional[rounds.Pace], versions: str = "") -> str:
    """Describes a run that has just ended."""
    versions = versions or subprocess.check_output(
        [build.BINARY, "--version"], text=True).strip() + "."
    return "%s %s" % (versions, pages.method(options.machine.describe(), pace, options.options))


def save(results: Results, options: argparse.Namespace) -> None:
    """Writes the requested files."""
    if options.json is not None:
        results.write(options.json)
    if options.picture is not None:
        picture.write(options.picture, results)


def run_latency(options: argparse.Namespace) -> bool:
    passed = []
    if not steady_plan.is_named(options):
        results = LatencyResults.read(options.source) if options.source else in_temporary_directory(
            options, lambda home, progress: measure.measure(options, home, progress))
        passed.append(report.publish(results, options))
    passed += [run_steady(load, options) for load in steady_plan.loads(options)]
    return all(passed)


def run_steady(load: str, options: argparse.Namespace) -> bool:
    """A load that this machine cannot run is a failure only if it was named."""
    obstacle = steady.obstacle(load)
    if obstacle:
        print("\nNot measured: %s: %s" % (load, obstacle))
        return not steady_plan.is_named(options)
    results = in_temporary_directory(
        options, lambda home, progress: steady.run(load, options, home, progress))
    return steady_report.publish(load, results, options)


def run_application(options: argparse.Namespace) -> bool:
    results = LatencyResults.read(options.source) if options.source else in_temporary_directory(
        options, lambda home, progress: application.measure(options, home, progress))
    return application_report.publish(results, options)


def run_instructions(options: argparse.Namespace) -> bool:
    instructions.check_tools()
    try:
        counts = in_temporary_directory(
            options, lambda home, progress: instructions.run(options, home, progress))
    except (*rounds.FAILURES, ReplyError) as error:
        print("cannot count the instructions: %s" % error, file=sys.stderr)
        return False
    table, notes = instructions.report(counts)
    pages.publish("instructions", [table], [*notes, method(options, None)], options)
    print(options.other_build)
    return True


def run_core(options: argparse.Namespace) -> bool:
    """Needs no build of quorate itself."""
    core.build_program()
    options.machine = usage.Machine()
    pace, progress = core.pace_of(options), Progress()
    try:
        runs = core.measure(pace, progress)
    except rounds.FAILURES as error:
        progress.say("cannot measure the libraries: %s" % error)
        return False
    progress.clear()

    text = "\n\n".join([core.table(runs).markdown(), core.verdict(runs),
                        method(options, pace, core.versions())])
    print(text)
    if options.write_docs:
        documents.put("core", text)
    return True


def run_compare(options: argparse.Namespace) -> bool:
    """Runs the comparison. Returns whether everything was measured and, with --gate, no limit was
    exceeded.
    """
    results = read(options.source) if options.source is not None else in_temporary_directory(
        options, lambda home, progress: compare.measure(options, home, progress))
    tables, notes = comparison.tables(results), comparison.notes(results)
    if results.binary:
        notes.append("Size of the stripped binary: %s MiB." % mebibytes(results.binary["stripped"]))
    judged, missed = targets.judge(results)
    pages.show(tables, costs.notes(results, loads.LOADS))
    save(results, options)
    pages.publish("comparison", pages.comparison(results),
                  ["\n".join([pages.versions(results), *notes])], options)
    if options.gate:
        print("\n%s" % judged.text())
    if options.quick:
        overview.show(results)
    return not results.failures() and not (options.gate and missed)


def show(name: str, tables: List[Table], notes: List[str], results: Results, pace: rounds.Pace,
         options: argparse.Namespace) -> bool:
    """Prints the results of a section. Returns whether everything was measured."""
    how = method(options, pace, pages.versions(results))
    pages.publish(name, tables, [*notes, how, *results.failures()], options)
    return bool(results.cells) and not results.failures()


def run_commands(options: argparse.Namespace) -> bool:
    results = in_temporary_directory(
        options, lambda home, progress: commands.measure(options, home, progress))
    details, notes = commands.report(results)
    pages.show([details, costs.table(results, commands.ROWS)], commands.cost_notes(results))
    tables = [commands.summary(results)]
    is_complete = show("commands", tables, notes, results, commands.pace_of(options), options)
    # The last release may lack an option of the nodes, so it has to start only if it was named.
    is_named = options.against and not options.wants_last_release
    required = commands.BUILDS if is_named else [variants.QUORATE.name]
    return is_complete and all(name in results.footprints for name in required)


def run_threads(options: argparse.Namespace) -> bool:
    results = in_temporary_directory(
        options, lambda home, progress: io_threads.measure(options, home, progress))
    return show("threads", [io_threads.report(results)], results.left_out, results,
                compare.pace_of(options), options)


def run_small(options: argparse.Namespace) -> bool:
    """Runs the comparison with one core and little memory. Only failures of quorate count."""
    def work(home: str, progress: Progress) -> "tuple[Results, str]":
        core = limited.to_one_core()
        with limited.MemoryLimit(SMALL_BYTES, home) as limit:
            results = compare.measure(options, home, progress, limit.wrap)
            return results, "Everything on core %d, with %s." % (core, limit.how)

    if options.source is not None:
        results, how = read(options.source), "With the limits of the saved run."
    else:
        results, how = in_temporary_directory(options, work)
    tables, notes = comparison.tables(results), [how, *comparison.notes(results)]
    pages.show([*tables, build_size.table(results.binary)], costs.notes(results, loads.LOADS))
    save(results, options)
    pages.publish("small", pages.comparison(results),
                  ["\n".join([pages.versions(results), *notes])], options)
    return not [name for name in results.failures() if name.startswith("quorate")]


def run_scaling(options: argparse.Namespace) -> bool:
    """Measures all dimensions. Returns False if --gate is given and a limit was exceeded."""
    def work(home: str, progress: Progress) -> "tuple[List[Table], List[str]]":
        tables, found = [], []
        for dimension in scaling.dimensions(options.quick):
            progress.say("scaling: %s" % dimension.name)
            results = scaling.run(build.BINARY, dimension, compare.pace_of(options), home,
                                  options.options, progress)
            table, too_much = scaling.show(dimension, results)
            tables.append(table)
            found += too_much
        return tables, found

    tables, too_much = in_temporary_directory(options, work)
    pages.publish("scaling", tables, [method(options, compare.pace_of(options))], options)
    print("\n" + "\n".join(too_much or ["All costs are within their limits."]))
    return not (options.gate and too_much)


def run_pauses(options: argparse.Namespace) -> bool:
    """Measures all large commands. Returns False if --gate is given and a limit was exceeded."""
    count = pauses.ELEMENTS_QUICK if options.quick else pauses.ELEMENTS
    table, too_long = in_temporary_directory(options, lambda home, progress: pauses.run(
        build.BINARY, home, options.options, count, progress))
    print("\n%s" % table.text())
    pages.publish("pauses", [pauses.summary(table)], [method(options, None)], options)
    return not (options.gate and too_long)


def run_memory(options: argparse.Namespace) -> bool:
    table, idle = in_temporary_directory(options, lambda home, progress: memory.run(
        home, options.options, options.quick, progress))
    pages.publish("memory", [table], [idle, method(options, None)], options)
    return True


def run_eviction(options: argparse.Namespace) -> bool:
    table, sizes = in_temporary_directory(options, lambda home, progress: eviction.run(
        home, options.options, options.quick, progress))
    pages.publish("eviction", [table], [sizes], options)
    return True


def run_sweep(options: argparse.Namespace) -> bool:
    """Measures all points. Returns False if --gate is given and a goal was missed."""
    ratios = in_temporary_directory(options, lambda home, progress: sweep.run(
        home, options.options, options.quick, progress))
    table, is_met = sweep.summary(ratios)
    size = mebibytes(sweep.QUICK_DATA_BYTES if options.quick else sweep.DATA_BYTES)
    notes = [f"About {size} MiB for each point. {method(options, None)}"]
    pages.publish("sweep", [table], notes + [sweep_chart.LINK] * options.write_docs, options)
    for path in filter(None, [options.picture, options.write_docs and documents.SWEEP_PICTURE]):
        Path(path).write_text(sweep_chart.draw(ratios), encoding="utf-8")
    return is_met or not options.gate


def main(arguments: List[str]) -> int:
    options = parse(arguments)
    sections = {"compare": run_compare, "small": run_small, "scaling": run_scaling,
                "pauses": run_pauses, "commands": run_commands, "threads": run_threads,
                "latency": run_latency, "goals": run_latency, "memory": run_memory,
                "eviction": run_eviction, "sweep": run_sweep, "application": run_application,
                "instructions": run_instructions, "core": run_core}
    return EXIT_PASSED if sections[options.section](options) else EXIT_FAILED
