"""What each level of `run.py test` runs; see docs/internals/testing.md."""

import dataclasses
import os
import shlex
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Optional

from . import build, python_tests, rust_tests
from .jobs import CORES, Job, Queue
from .rust_tests import Test

COMPILER = Queue("compiler", 1, niceness=10)
# Has another profile, and so another lock of cargo. It uses the cores that a build leaves idle.
LINTER = Queue("linter", 1, niceness=10)
INSTALLER = Queue("installer", 1)
COMPUTING = Queue("computing", CORES, niceness=5)
# These tests mostly wait for other processes.
CLUSTERS = Queue("clusters", min(2 * CORES + 1, 12))
# These take the first free ports from 6379.
DEFAULT_PORTS = Queue("default ports", 1)
WHOLE_MACHINE = Queue("whole machine", 1)

# The time limits only end what hangs.
TEST_SECONDS = 600
STEP_SECONDS = 3600

WITH_CLUSTERS = {"bench_command", "command_line", "course", "embedded", "etcd_difference",
                 "faults", "hosts", "kills", "redis_difference"}
WITH_DEFAULT_PORTS = {"bench", "cluster", "compatibility"}
QUICK_SUITES = ["paper", "scripts", "tidy", "documentation"]
# Texts of the attribute `ignore`.
SLOW = "slow"
NO_TEST = "is no test"
# The second level runs the tests with these texts in their names only if they are chosen by name.
# They take minutes of CPU time, and .ci/run must end within 50 minutes on two cores.
LONG_TESTS = ["every_injected_bug_is_found", "every_write_of_keys"]

PYTHON = [sys.executable, "-B"]
# The profile is described in Cargo.toml.
CARGO_TEST = ["cargo", "test", "--profile", "checked", "--locked", "--all-features",
              "--target-dir", "target"]
WRAPPER = {"RUSTC_WRAPPER": os.path.join(build.TESTS, "developer", "rustc_wrapper.sh")}
BUILD = "building the tests"
LAST_RELEASE = "building the last release"
CLIENTS = ("clients --quick --require raw redis-cli quorate-cli redis-py ioredis etcd3gw etcdctl "
           "etcd3-py etcd3-js examples sentinel")
ON_REQUEST = [
    "all", "scenarios", "random --count 20", "sim --seeds 2000 --first 10000",
    "clients --require", "clients --require applications",
    "clients --require celery --through haproxy",
    "clients --require celery rq --through busy-follower",
    "clients --require celery rq --through busy-leader",
    "clients --require haproxy single-server etcd-administration etcd-failover",
    "clients --require kubernetes kube-apiserver control-plane",
    "monitoring --require", "queue", "shards move large wait cost", "patroni",
    "packages --require", "clients --require secured-hosts", "pods",
    # Only a build with assertions can be stopped in each step of a move.
    "shards resize --program target/checked/quorate",
]

EXAMPLES = Job("examples in the documentation", [*CARGO_TEST, "--doc"], COMPILER, TEST_SECONDS,
               WRAPPER)

Filter = Callable[[str], bool]


def _programs(folder: str) -> dict[str, str]:
    return {build.FOLDER_VARIABLE: "target/" + folder, "PYTHONPATH": build.TESTS}


def _step(line: str, queue: Queue, **environment: str) -> Job:
    return Job(line, shlex.split(line), queue, STEP_SECONDS, environment)


def _module(name: str, words: str, queue: Queue) -> Job:
    return Job(name, [*PYTHON, *shlex.split(words)], queue, STEP_SECONDS, _programs("checked"))


def _run_py(line: str, queue: Queue, folder: str, *needs: str) -> Job:
    command = [*PYTHON, "run.py", *line.split()]
    return Job("run.py " + line, command, queue, STEP_SECONDS, _programs(folder), needs=needs)


def _build(cargo: Sequence[str], is_chosen: Filter,
           then: Callable[[list[Test]], Iterable[Job]]) -> Job:
    def after_build(output: str) -> list[Job]:
        # Unit tests are the shortest, so they fill the gaps at the end.
        tests = sorted(rust_tests.find(output), key=lambda test: test.is_unit_test)
        chosen = [job for job in then(tests) if is_chosen(job.name)]
        if any(LAST_RELEASE in job.needs for job in chosen):
            chosen.append(_module(LAST_RELEASE, "-m developer.last_release", COMPILER))
        return chosen

    command = [*cargo, "--no-run", "--message-format", "json-render-diagnostics"]
    return Job(BUILD, command, COMPILER, STEP_SECONDS, WRAPPER, then=after_build)


def _rust(test: Test, *needs: str) -> Job:
    queue = CLUSTERS if test.suite in WITH_CLUSTERS else COMPUTING
    if test.suite == "command_line" and test.path.startswith("a_demo_"):
        queue = DEFAULT_PORTS
    if needs and "last_release::" in test.path:
        needs += (LAST_RELEASE,)
    return Job(test.name, test.command, queue, TEST_SECONDS, folder=test.folder, needs=needs)


def _python(pattern: str, *needs: str) -> Iterator[Job]:
    for name in python_tests.find(pattern):
        queue = DEFAULT_PORTS if name.split(".")[0] in WITH_DEFAULT_PORTS else CLUSTERS
        command = [*PYTHON, "-m", "unittest", "--verbose", name]
        yield Job(name, command, queue, TEST_SECONDS, _programs("checked"), needs=needs)


def _first_tests(tests: list[Test], *needs: str) -> list[Job]:
    return [EXAMPLES,
            *(job for job in _python("**/test_*.py", *needs) if not job.name.startswith("bench.")),
            *(_rust(test, *needs) for test in tests if test.ignored is None)]


def quick(is_chosen: Filter) -> list[Job]:
    """Without optimization, because that compiles faster."""
    cargo = ["cargo", "test", "--profile", "dev", "--locked", "--lib", "--examples",
             *(f"--test={suite}" for suite in QUICK_SUITES)]
    return [_step("cargo fmt --all --check", LINTER), _build(
        cargo, is_chosen, lambda tests: (_rust(test) for test in tests if test.ignored is None))]


def first(is_chosen: Filter) -> list[Job]:
    return [_build(CARGO_TEST, is_chosen, _first_tests)]


def second(is_chosen: Filter, skipped: Optional[Collection[str]]) -> list[Job]:
    """`skipped`: the jobs that the first level could not run. With `None`, it runs again."""
    servers = _module("installing the servers", "-m developer.servers", INSTALLER)
    clients = _module("installing the clients", f"run.py {CLIENTS} --install", INSTALLER)
    chromium = _module("installing Chromium",
                       "-c 'from monitoring import browser; browser.install()'", INSTALLER)

    def after_build(tests: list[Test]) -> Iterator[Job]:
        yield from (_rust(test, servers.name) for test in tests if test.ignored == SLOW)
        yield _run_py("sim --seeds 100 --first 1000 --jobs 1", COMPUTING, "checked")
        yield _run_py("sim --seeds 50 --first 1000 --jobs 1 -- --shards 2-5", COMPUTING, "checked")
        yield _run_py(CLIENTS, DEFAULT_PORTS, "checked", clients.name)
        yield from _python("bench/**/test_*.py", clients.name)
        yield from _python("**/browser_test_*.py", chromium.name)
        yield from (job for job in _first_tests(tests, servers.name)
                    if skipped is None or job.name in skipped)

    lint = {"CARGO_TARGET_DIR": "target", "CARGO_INCREMENTAL": "0"}
    checks = [
        _module("lint and types of Python files", "-m developer.python_checks", INSTALLER),
        _module("cargo-deny", "-m developer.dependencies", INSTALLER),
        _module("actionlint", "-m developer.workflows", INSTALLER),
        _step("cargo fmt --all --check", LINTER),
        _step("cargo clippy --locked --all-targets --all-features -- -Dwarnings", LINTER, **lint),
    ]
    return [_build(CARGO_TEST, is_chosen, after_build), servers, clients, chromium,
            *(job for job in checks if is_chosen(job.name))]


def third(is_chosen: Filter) -> list[Job]:
    release = _run_py("build", COMPILER, "release")
    program = {"QUORATE_PROGRAM": os.path.join(build.REPOSITORY, "target", "release", "quorate")}

    def after_build(tests: list[Test]) -> Iterator[Job]:
        for test in tests:
            if test.ignored is not None and not test.ignored.startswith((SLOW, NO_TEST)):
                yield dataclasses.replace(_rust(test, release.name), queue=WHOLE_MACHINE,
                                          seconds_max=STEP_SECONDS, environment=program)
        yield from (_run_py(line, WHOLE_MACHINE, "release", release.name) for line in ON_REQUEST)
        yield _module("known vulnerabilities", "-m developer.dependencies --advisories", INSTALLER)
        yield _step("cargo doc --locked --no-deps --lib", LINTER, RUSTDOCFLAGS="-Dwarnings")
        yield _module("compiling the fuzz targets", "-m developer.fuzz_targets", LINTER)

    return [release, _build(CARGO_TEST, is_chosen, after_build)]
