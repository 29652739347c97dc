"""`run.py test`: runs one level of tests, and stops at the first failure."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import IO, Dict, List, NamedTuple, Optional, Sequence, Tuple

from . import build, logged_run, packages, rust_tests, totals
from .command_options import EXIT_FAILED, EXIT_PASSED, Parser

DESCRIPTION = """\
Runs the tests in Rust, simulated clusters, and the tests of the Python tools. Installs nothing:
tests that need root or a missing program count as skipped. Stops at the first step that fails. The
last line counts the tests.
"""

# The first level lists its skipped tests here, and the second one runs them.
SKIPPED_FILE = os.path.join(build.REPOSITORY, "target", "skipped-tests")
# No package has these files, so their tests may be skipped at every level.
OPTIONAL = "REDIS_FILES is not set"


class Step(NamedTuple):
    """A command. `environment` is added to the current one.

    A step in the background runs with low priority while the next steps run, after those that were
    started in the background before it. These are steps that only compute. `needs`: the
    title of a step in the background that must have ended before. `has_processes`: these are
    Rust tests with real processes, see `rust_tests`.
    """

    title: str
    command: List[str]
    environment: Tuple[Tuple[str, str], ...] = ()
    is_background: bool = False
    needs: str = ""
    has_processes: bool = False


# The profile is described in Cargo.toml. The other steps use its binaries instead of a release
# build.
CARGO_TEST = ["cargo", "test", "--profile", "checked", "--locked", "--all-features",
              "--target-dir", "target"]
TESTS = CARGO_TEST + ["--test", "*"]
UNIT_TESTS = ["--lib", "--examples"]
WRAPPER = (("RUSTC_WRAPPER", os.path.join(os.path.dirname(__file__), "rustc_wrapper.sh")),)
BINARIES = ((build.FOLDER_VARIABLE, "target/checked"),)
# Test clusters store their data here if there is space. A shared disk can stop all nodes of a
# cluster for seconds, and then their clients get errors.
MEMORY = "/dev/shm"
MEMORY_BYTES_MIN = 8 << 30
# Many tests wait for other processes, so one test per core would leave the cores idle.
TEST_THREADS = (("RUST_TEST_THREADS", "6"),)


def unit_tests(title: str, folder: str, *options: str) -> Step:
    """The unit tests of a Python tool."""
    command = [sys.executable, "-B", "-m", "unittest", "discover", "-s", folder, "-t", "tests"]
    return Step(title, command + list(options), BINARIES)


def simulations(level: int) -> Tuple[Step, ...]:
    """Each level has its own seeds."""
    kinds = (("simulated clusters", 500, []), ("simulated shards", 100, ["--", "--shards", "2-5"]))
    return tuple(
        Step(title, [sys.executable, "-B", "run.py", "sim", "--seeds", str(seeds), "--first",
                     str((level - 1) * seeds), "--jobs", "2", *options], BINARIES, True)
        for title, seeds, options in kinds)


# Most clients of `run.py clients`. To save time, five are omitted: node-redis,
# the redis crate, redis-benchmark, tooz and the etcd-client crate.
CLIENTS = [sys.executable, "-B", "run.py", "clients", "--quick",
           "raw", "redis-cli", "quorate-cli", "redis-py", "ioredis", "etcd3gw", "etcdctl",
           "etcd3-py", "etcd3-js", "examples", "sentinel"]

FORMATTING = Step("formatting", ["cargo", "fmt", "--all", "--check"])

BUILDING = Step("building the tests", TESTS + UNIT_TESTS + ["--no-run"], WRAPPER)
OTHER_TESTS = Step("other tests in Rust", TESTS + ["--no-fail-fast"], TEST_THREADS,
                   has_processes=True, needs="installing the servers")

STEPS = (
    BUILDING,
    Step("unit tests", CARGO_TEST + UNIT_TESTS),
    Step("examples in the documentation",
         CARGO_TEST + ["--doc", "-p", "quorate", "-p", "quorate-raft"]),
    *simulations(level=1),
    OTHER_TESTS,
    unit_tests("tests of the course simulator", "tests/course/simulator"),
    unit_tests("tests of run.py itself", "tests/developer"),
    unit_tests("tests of run.py cluster", "tests/cluster"),
    unit_tests("what earlier builds accepted", "tests/compatibility"),
    unit_tests("tests of run.py sim", "tests/sim"),
    unit_tests("tests of run.py clients", "tests/clients"),
    unit_tests("tests of run.py queue", "tests/queues"),
    unit_tests("tests of run.py shards", "tests/shards"),
    unit_tests("tests of run.py patroni", "tests/patroni"),
)

PEER_STEPS = (
    FORMATTING,
    Step("installing the servers", [sys.executable, "-B", "-m", "developer.servers"],
         (("PYTHONPATH", "tests"),), is_background=True),
    Step("installing the clients", CLIENTS + ["--install"], is_background=True),
    Step("installing Chromium",
         [sys.executable, "-B", "-c", "from monitoring import browser; browser.install()"],
         (("PYTHONPATH", "tests"),), is_background=True),
    Step("lint and types of Python files",
         [sys.executable, "-B", "-m", "developer.python_checks"], (("PYTHONPATH", "tests"),),
         is_background=True),
    Step("clippy",
         ["cargo", "clippy", "--all-targets", "--all-features", "--locked", "--", "-D", "warnings"],
         is_background=True),
    Step("documentation", ["cargo", "doc", "--no-deps", "--lib", "--locked"],
         (("RUSTDOCFLAGS", "-Dwarnings"),), is_background=True),
    BUILDING,
    *simulations(level=2),
    OTHER_TESTS,
    unit_tests("tests of run.py bench", "tests/bench"),
    unit_tests("pictures of runs", "tests/course/simulator", "-p", "browser_test_*.py")._replace(
        needs="installing Chromium"),
    Step("real Redis clients", CLIENTS, BINARIES, needs="installing the clients"),
)

# For a small change: no real processes, and no optimization, because that compiles faster.
QUICK_STEPS = (
    FORMATTING,
    Step("unit tests, consensus, and rules for code and documentation",
         ["cargo", "test", "--locked", "--lib", "--examples", "--test", "paper",
          "--test", "scripts", "--test", "tidy", "--test", "documentation"]),
)

LOWEST_PRIORITY = ["nice", "-n", "19"]


def environment_of(step: Step) -> Dict[str, str]:
    return dict(os.environ, **dict(step.environment))


def start(step: Step, output: Optional[IO[bytes]] = None) -> "subprocess.Popen[bytes]":
    priority = LOWEST_PRIORITY if step.is_background else []
    return subprocess.Popen(
        priority + step.command, cwd=build.REPOSITORY, stdout=output, stderr=output,
        env=environment_of(step))


class Level:
    """Runs the steps in the foreground, and counts their tests."""

    def __init__(self, has_peers: bool) -> None:
        self.has_peers = has_peers
        self.totals = totals.Totals()

    def run_step(self, step: Step) -> int:
        """Runs a command and returns its exit status. A missing program counts as a failure."""
        try:
            if step.has_processes:
                status, counted, optional = self._run_rust_tests(step)
            else:
                status, output = logged_run.run(step.command, environment_of(step))
                counted, optional = totals.count(output), 0
        except FileNotFoundError:
            print("run.py: %s is not installed" % step.command[0], file=sys.stderr)
            return EXIT_FAILED
        missing = counted.skipped - optional if self.has_peers else 0
        self.totals += counted + totals.Totals(0, missing, -missing)
        if missing:
            print("run.py test: %d tests could not run" % missing)
        return EXIT_FAILED if missing else status

    def _run_rust_tests(self, step: Step) -> Tuple[int, totals.Totals, int]:
        """Also returns how many optional tests were skipped."""
        names = []
        if self.has_peers and not build.is_outdated([SKIPPED_FILE]):
            with open(SKIPPED_FILE, encoding="utf-8") as file:
                names = file.read().split()
            if not names:
                return EXIT_PASSED, totals.Totals(), 0
        status, counted, skipped = rust_tests.run(step.command, environment_of(step), names)
        for name, reason in sorted(skipped.items()):
            print("skipped %s: %s" % (name, reason))
        if not self.has_peers and status == 0:
            with open(SKIPPED_FILE, "w", encoding="utf-8") as file:
                file.writelines(name + "\n" for name in skipped)
        return status, counted, list(skipped.values()).count(OPTIONAL)


def describe(step: Step) -> str:
    shown = " ".join(["%s=%s" % pair for pair in step.environment] + step.command)
    return "%s: %s" % (step.title, shown.replace(sys.executable, "python3"))


def describe_result(step: Step, status: int, began: float) -> str:
    outcome = "ok" if status == 0 else "FAILED (status %d)" % status
    return "== %s: %s in %.1f s" % (step.title, outcome, time.monotonic() - began)


def folder_for_data() -> str:
    """Where to create the folder for temporary files."""
    has_space = (os.path.isdir(MEMORY) and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN
                 and available_memory() >= MEMORY_BYTES_MIN)
    return MEMORY if has_space else tempfile.gettempdir()


def available_memory() -> int:
    """The memory that programs can still use, in bytes; 0 if it is unknown."""
    try:
        with open("/proc/meminfo", encoding="ascii") as fields:
            found = [line.split()[1] for line in fields if line.startswith("MemAvailable:")]
    except OSError:
        return 0
    return int(found[0]) * 1024 if found else 0


class Background:
    """Runs steps one after the other in a thread. Their output is printed when they have ended."""

    def __init__(self) -> None:
        self.executor = ThreadPoolExecutor(max_workers=1)
        self.process: Optional["subprocess.Popen[bytes]"] = None
        self.failed: Optional[Step] = None
        self.added: Dict[str, "Future[None]"] = {}

    def add(self, step: Step) -> None:
        print("\n== in the background: %s" % describe(step), flush=True)
        self.added[step.title] = self.executor.submit(self._run, step)

    def _run(self, step: Step) -> None:
        if self.failed:
            return
        began = time.monotonic()
        with tempfile.TemporaryFile() as output:
            self.process = start(step, output)
            status = logged_run.wait(self.process)
            output.seek(0)
            text = output.read().decode("utf-8", "replace")
        if status == -signal.SIGTERM:  # stopped, because another step has failed
            return
        if status != 0:
            self.failed = step
        print("\n== output of %s\n%s%s" % (
            describe(step), text, describe_result(step, status, began)), flush=True)

    def wait_for(self, title: str) -> None:
        """Waits until the step with this title has ended, if there is one."""
        if title in self.added:
            self.added[title].result()

    def wait(self) -> None:
        self.executor.shutdown()

    def stop(self) -> None:
        """Ends the step that is running, and runs no others."""
        self.executor.shutdown(wait=False, cancel_futures=True)
        if self.process and self.process.poll() is None:
            self.process.terminate()


def run_steps(steps: Sequence[Step], level: Level, background: Background) -> Optional[Step]:
    """Runs the steps. Returns the one that has failed."""
    for step in steps:
        if step.is_background:
            background.add(step)
            continue
        background.wait_for(step.needs)
        if background.failed:
            return background.failed
        print("\n== %s" % describe(step), flush=True)
        began = time.monotonic()
        status = level.run_step(step)
        print(describe_result(step, status, began), flush=True)
        if status != 0:
            return step
    background.wait()
    return background.failed


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py test", description=DESCRIPTION)
    levels = parser.add_mutually_exclusive_group()
    levels.add_argument("--peers", action="store_true",
                        help="the second level: install Redis, Valkey, etcd, Chromium and client "
                        "libraries (with apt-get as root, and micromamba), and run the skipped "
                        "tests, more seeds, and lint. A test that cannot run fails")
    levels.add_argument("--quick", action="store_true",
                        help="after a small change: run only formatting, the unit tests, the tests "
                        "of the consensus code, and the rules for code and documentation")
    options = parser.parse_args(arguments)
    steps = QUICK_STEPS if options.quick else PEER_STEPS if options.peers else STEPS
    level = Level(options.peers)
    began = time.monotonic()
    if options.peers:
        packages.install_missing()
    background = Background()
    folder = tempfile.mkdtemp(prefix="quorate-", dir=folder_for_data())
    os.environ["TMPDIR"] = folder
    try:
        failed = run_steps(steps, level, background)
    finally:
        background.stop()
        shutil.rmtree(folder, ignore_errors=True)
    seconds = time.monotonic() - began
    if failed:
        print("\nrun.py test: FAILED at %s after %.1f s" % (failed.title, seconds))
        # A step without counted tests, such as clippy, is one failure.
        print(level.totals + totals.Totals(failed=int(level.totals.failed == 0)))
        return EXIT_FAILED
    print("\nrun.py test: all %d steps passed in %.1f s" % (len(steps), seconds))
    print(level.totals)
    return EXIT_PASSED
