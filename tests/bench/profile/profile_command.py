"""`run.py profile`: a flame graph for each thread of the nodes under load, and a summary."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from typing import Dict, List

from developer import build
from developer.command_options import EXIT_PASSED, BuildFailed, Parser, UsageError

from .. import loads
from ..compare import prepare_generator
from ..latency import hardware, measure
from ..latency import loads as mixed_loads
from ..latency.systems import DelayedQuorate
from ..loads import Load
from ..results import Results
from ..systems.quorate import Quorate
from ..systems.system import Route
from . import frame_pointers
from .flame import draw
from .recorder import NotPermitted, Recorder
from .stacks import Thread, folded, merged
from .summary import summary

IS_PREBUILT = build.FOLDER_VARIABLE in os.environ
PROGRAM = build.BINARY if IS_PREBUILT else os.path.join(
    build.REPOSITORY, "target", "profiling", "quorate")
LOADS = {**mixed_loads.BY_NAME, **loads.BY_NAME}
OUTPUT = os.path.join("target", "profile")
# The main thread has the name of the program. It is the node thread.
MAIN_THREAD, NODE = "quorate", "node"

DESCRIPTION = """\
Profiles a cluster of three nodes under load with perf. Prints a summary of CPU time, and writes a
flame graph for each thread to DIR/LOAD or DIR/PROFILE/LOAD, for example leader-node.svg.
"""

EPILOG = """\
Options after -- are passed to each 'quorate serve': ./run.py profile set-64 -- --leases
The variable QUORATE_BINARIES names a folder with a program to use instead of building one.
docs/internals/profiling.md explains how to read the flame graphs.

exit status: 0 success, 1 the build failed, 64 invalid arguments, or perf is missing or not
permitted
"""


def parser() -> Parser:
    made = Parser(prog="run.py profile", description=DESCRIPTION, epilog=EPILOG,
                  formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("load", metavar="LOAD", nargs="?", default="set-64",
                      choices=list(LOADS),
                      help="%s (default set-64)" % ", ".join(LOADS))
    made.add_argument("--profile", metavar="NAME", choices=list(hardware.PROFILES),
                      help="simulated disks and network: %s (default: none for the loads set... "
                      "and get..., cloud for the others)" % ", ".join(hardware.PROFILES))
    made.add_argument("--seconds", metavar="S", type=float, default=5.0,
                      help="duration of the profile in seconds (default 5)")
    made.add_argument("--dir", metavar="DIR", default=OUTPUT,
                      help="output directory (default: %s)" % OUTPUT)
    made.add_argument("--fold", action="store_true",
                      help="also write folded stacks as text, for other flame graph tools")
    return made


def build_program() -> None:
    """Builds with the profiling profile: a release build with symbols and frame pointers."""
    print("building the profiling binary (cargo build --profile profiling)", file=sys.stderr)
    flags = (os.environ.get("RUSTFLAGS", "") + " -C force-frame-pointers=yes").strip()
    done = subprocess.run(
        ["cargo", "build", "--profile", "profiling", "--locked", "--bin", "quorate"],
        cwd=build.REPOSITORY, stdout=sys.stderr, check=False,
        env=dict(os.environ, RUSTFLAGS=flags))
    if done.returncode != 0:
        raise BuildFailed()


def record(options: argparse.Namespace, load: Load,
           home: str) -> "tuple[Dict[str, Counter], float, float]":
    """Profiles a cluster under load. Returns the stacks of each thread, the requests per second,
    and the duration in seconds.
    """
    def run_load(seconds: float, rate: float) -> float:
        if isinstance(load, mixed_loads.MixedLoad):
            return measure.sample(system, load, seconds, PROGRAM)["rate"]
        return system.run_load(Route.TCP, load, seconds, rate).rate

    system = (DelayedQuorate(home, PROGRAM, hardware.PROFILES[options.profile], options.options)
              if options.profile else Quorate(home, PROGRAM, options=options.options))
    with system:
        system.fill(load)
        rate = run_load(0.5, 500.0 * load.pipeline)
        leader = system.pids()[system.leader()]
        recorder = Recorder(system.pids(), home)
        with recorder:
            began = time.monotonic()
            rate = run_load(options.seconds, rate)
            took = time.monotonic() - began
        return by_role(recorder.read(), leader), rate, took


def by_role(found: Dict[Thread, Counter], leader: int) -> Dict[str, Counter]:
    """Renames threads by their function, and combines those of the followers."""
    groups: Dict[str, List[Counter]] = {}
    for thread, counted in found.items():
        role = "leader" if thread.process == leader else "followers"
        name = NODE if thread.name == MAIN_THREAD else thread.name
        groups.setdefault("%s-%s" % (role, name), []).append(counted)
    return {name: merged(counted) for name, counted in groups.items()}


def write(folder: str, load: Load, threads: Dict[str, Counter], text: str, fold: bool) -> None:
    os.makedirs(folder, exist_ok=True)
    for name, counted in threads.items():
        path = os.path.join(folder, name.replace(" ", "-"))
        with open(path + ".svg", "w", encoding="utf-8") as target:
            target.write(draw("%s under %s" % (name, load.title), counted))
        if fold:
            with open(path + ".txt", "w", encoding="utf-8") as target:
                target.write(folded(counted))
    with open(os.path.join(folder, "summary.txt"), "w", encoding="utf-8") as target:
        target.write(text + "\n")


def parse(arguments: List[str]) -> argparse.Namespace:
    split = arguments.index("--") if "--" in arguments else len(arguments)
    found = parser().parse_args(arguments[:split])
    found.options = arguments[split + 1:]
    if found.profile is None and found.load not in loads.BY_NAME:
        found.profile = hardware.CLOUD.name
    if not 0.1 <= found.seconds <= 600:
        raise UsageError("--seconds: is %g, must be from 0.1 to 600" % found.seconds)
    return found


def main(arguments: List[str]) -> int:
    options = parse(arguments)
    load = LOADS[options.load]
    if not IS_PREBUILT:
        build_program()
    if options.load in loads.BY_NAME:
        prepare_generator(Results())
    home = tempfile.mkdtemp(prefix="profile-", dir=(
        hardware.folder_in_memory() if options.profile
        else _made(os.path.join(build.REPOSITORY, "data"))))
    try:
        threads, rate, took = record(options, load, home)
    except NotPermitted as error:
        raise UsageError(str(error)) from error
    finally:
        shutil.rmtree(home, ignore_errors=True)
    folder = os.path.join(options.dir, options.profile or "", load.name)
    text = "%s: %.0f requests per second during the profile of %.1f s\n\n%s" % (
        load.title, rate, took, summary(threads, took))
    write(folder, load, threads, text, options.fold)
    print("%s\n\nflame graphs: %s" % (text, folder))
    warning = frame_pointers.warning(threads.values())
    if warning is not None:
        print("\n" + warning, file=sys.stderr)
    return EXIT_PASSED


def _made(path: str) -> str:
    os.makedirs(path, exist_ok=True)
    return path
