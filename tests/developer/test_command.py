"""`run.py test`: runs all checks and tests, and stops at the first failure."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import IO, Dict, List, NamedTuple, Optional, Sequence, Tuple

from . import build, packages, rust_tests
from .command_options import EXIT_FAILED, EXIT_PASSED, Parser

DESCRIPTION = """\
Runs all checks and tests: formatting, clippy, documentation, cargo test, simulated clusters, the
tests of the Python tools, and real Redis clients. Stops at the first failure. Programs that some
tests need are installed with apt-get (as root) and micromamba; without them, these tests are
skipped.
"""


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


def unit_tests(title: str, folder: str) -> Step:
    """The unit tests of a Python tool."""
    command = [sys.executable, "-B", "-m", "unittest", "discover", "-s", folder, "-t", "tests"]
    return Step(title, command, BINARIES)


# Most clients of `run.py clients`. To save time, five are omitted: node-redis,
# the redis crate, redis-benchmark, tooz and the etcd-client crate.
CLIENTS = [sys.executable, "-B", "run.py", "clients", "--quick",
           "raw", "redis-cli", "quorate-cli", "redis-py", "ioredis", "etcd3gw", "etcdctl",
           "etcd3-py", "etcd3-js", "examples", "sentinel"]

FORMATTING = Step("formatting", ["cargo", "fmt", "--all", "--check"])

STEPS = (
    FORMATTING,
    Step("installing the servers", [sys.executable, "-B", "-m", "developer.servers"],
         (("PYTHONPATH", "tests"),), is_background=True),
    Step("clippy",
         ["cargo", "clippy", "--all-targets", "--all-features", "--locked", "--", "-D", "warnings"],
         is_background=True),
    Step("documentation", ["cargo", "doc", "--no-deps", "--lib", "--locked"],
         (("RUSTDOCFLAGS", "-Dwarnings"),), is_background=True),
    Step("installing the clients", CLIENTS + ["--install"], is_background=True),
    Step("installing Chromium",
         [sys.executable, "-B", "-c", "from monitoring import browser; browser.install()"],
         (("PYTHONPATH", "tests"),), is_background=True),
    Step("lint and types of Python files",
         [sys.executable, "-B", "-m", "developer.python_checks"], (("PYTHONPATH", "tests"),),
         is_background=True),
    Step("building the tests", TESTS + UNIT_TESTS + ["--no-run"], WRAPPER),
    Step("unit tests", CARGO_TEST + UNIT_TESTS),
    Step("examples in the documentation",
         CARGO_TEST + ["--doc", "-p", "quorate", "-p", "quorate-raft"]),
    Step("simulated clusters",
         [sys.executable, "-B", "run.py", "sim", "--seeds", "1000", "--first", "0", "--jobs", "2"],
         BINARIES, is_background=True),
    Step("simulated shards",
         [sys.executable, "-B", "run.py", "sim", "--seeds", "200", "--first", "0", "--jobs", "2",
          "--", "--shards", "2-5"], BINARIES, is_background=True),
    Step("other tests in Rust", TESTS + ["--no-fail-fast"], TEST_THREADS, has_processes=True,
         needs="installing the servers"),
    unit_tests("tests of the course simulator", "tests/course/simulator")._replace(
        needs="installing Chromium"),
    unit_tests("tests of run.py itself", "tests/developer"),
    unit_tests("tests of run.py cluster", "tests/cluster"),
    unit_tests("what earlier builds accepted", "tests/compatibility"),
    unit_tests("tests of run.py sim", "tests/sim"),
    unit_tests("tests of run.py clients", "tests/clients"),
    unit_tests("tests of run.py queue", "tests/queues"),
    unit_tests("tests of run.py shards", "tests/shards"),
    unit_tests("tests of run.py bench", "tests/bench"),
    unit_tests("tests of run.py patroni", "tests/patroni"),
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


def run_step(step: Step) -> int:
    """Runs a command and returns its exit status. A missing program counts as a failure."""
    try:
        if step.has_processes:
            return rust_tests.run(step.command, environment_of(step))
        return start(step).wait()
    except FileNotFoundError:
        print("run.py: %s is not installed" % step.command[0], file=sys.stderr)
        return EXIT_FAILED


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
            status = self.process.wait()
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


def run_steps(steps: Sequence[Step], background: Background) -> Optional[Step]:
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
        status = run_step(step)
        print(describe_result(step, status, began), flush=True)
        if status != 0:
            return step
    background.wait()
    return background.failed


def main(arguments: List[str]) -> int:
    parser = Parser(prog="run.py test", description=DESCRIPTION)
    parser.add_argument("--quick", action="store_true",
                        help="after a small change: run only formatting, the unit tests, the tests "
                        "of the consensus code, and the rules for code and documentation")
    is_quick = parser.parse_args(arguments).quick
    steps = QUICK_STEPS if is_quick else STEPS
    began = time.monotonic()
    if not is_quick:
        packages.install_missing()
    background = Background()
    folder = tempfile.mkdtemp(prefix="quorate-", dir=folder_for_data())
    os.environ["TMPDIR"] = folder
    try:
        failed = run_steps(steps, background)
    finally:
        background.stop()
        shutil.rmtree(folder, ignore_errors=True)
    seconds = time.monotonic() - began
    if failed:
        print("\nrun.py test: FAILED at %s after %.1f s" % (failed.title, seconds))
        return EXIT_FAILED
    print("\nrun.py test: all %d steps passed in %.1f s" % (len(steps), seconds))
    return EXIT_PASSED
