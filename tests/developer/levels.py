"""What each level of `run.py test` runs; see docs/internals/testing.md."""

import dataclasses
import os
import shlex
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Optional

from . import build, first_level, injected_bugs, python_tests, rust_tests
from .jobs import CORES, Job, Queue
from .progress import CARGO_PROGRESS
from .rust_tests import Test

COMPILER = Queue("compiler", 1, niceness=10)
# Has another profile, and so another lock of cargo. With a lower priority, it would end last.
LINTER = Queue("linter", 1, niceness=5)
# These two have folders of their own. Tests wait for the releases, so those must not end last.
RELEASES = Queue("releases", 1, niceness=3)
PUBLIC_ITEMS = Queue("public items", 1, niceness=5)
INSTALLER = Queue("installer", 1)
COMPUTING = Queue("computing", CORES, niceness=5)
# These tests mostly wait for other processes.
CLUSTERS = Queue("clusters", min(4 * CORES, 12))
# These take the first free ports from 6379.
DEFAULT_PORTS = Queue("default ports", 1)
WHOLE_MACHINE = Queue("whole machine", 1)

# The time limits only end what hangs.
TEST_SECONDS = 600
# For tests that compute for minutes, and share the cores with all others.
LONG_TEST_SECONDS = 1500
STEP_SECONDS = 3600
# 10,000 seeds with shards need more than three hours of CPU time.
MANY_SEEDS_SECONDS = 4 * 3600

WITH_CLUSTERS = ("nodes ", "commands redis_difference::")
WITH_DEFAULT_PORTS = {"bench", "cluster", "compatibility"}
# Jobs whose names begin like this take long. If they started last, the other cores would be idle.
LONG = ("simulation pairs::", "run.py ", "simulation commands::", "commands redis_difference::",
        "course.simulator.tests.slow_test_hints.", "nodes consensus::kills::", "nodes memory::soak")
QUICK_SUITES = ["paper", "scripts", "repository"]
# Texts of the attribute `ignore`.
SLOW = "slow"
NO_TEST = "is no test"

PYTHON = [sys.executable, "-B"]
# The profiles are described in Cargo.toml.
CHECKED = "checked"
CLUSTER = "cluster"
CARGO_TEST = ["cargo", "test", "--workspace", "--locked", "--all-features", "--target-dir=target"]
WRAPPER = {"RUSTC_WRAPPER": os.path.join(build.TESTS, "developer", "rustc_wrapper.sh")}
BUILD = "building the tests"
LAST_RELEASE = "building the last release"
ARM64 = "building the packages for arm64"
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
    "packages --require", "clients --require secured-hosts",
    "pods --way helm", "pods --way template", "pods --way dependency",
    "compare --first 0 --seeds 30", "compare --seeds 20",
    # A cache on shared disks is upgraded while a node of the last release leads.
    "compare --first 46 --seeds 1",
    # The history of etcd and its keys compete for small disks.
    "compare --first 2082352939 --seeds 1",
    # A leader of 64 MiB gets a read with too large a reply in one batch with a script.
    "compare --first 2009043241 --seeds 1",
    # The data outgrows what another program has left of the disks.
    "compare --first 1265642562 --seeds 1",
    # Nodes restart one after the other, while no snapshot fits on their disks.
    "compare --first 1079030527 --seeds 1",
    # The leader is killed while the logs of its followers wait for their snapshots.
    "compare --first 995056379 --seeds 1",
    # Only a build with assertions can be stopped in each step of a move.
    "shards resize --program target/checked/quorate",
]

# It compiles at the lowest priority, so it gets little time while other tests run.
EXAMPLES = Job("examples in the documentation", [*CARGO_TEST, "--profile", CHECKED, "--doc"],
               COMPILER, STEP_SECONDS, WRAPPER)

Filter = Callable[[Job], bool]


def _programs(folder: str) -> dict[str, str]:
    return {build.FOLDER_VARIABLE: "target/" + folder, "PYTHONPATH": build.TESTS}


def _step(line: str, queue: Queue, **environment: str) -> Job:
    return Job(line, shlex.split(line), queue, STEP_SECONDS, environment)


def _module(name: str, words: str, queue: Queue) -> Job:
    is_compiled = queue in (LINTER, PUBLIC_ITEMS)
    environment = _programs(CHECKED) | (build.HUGE_PAGES if is_compiled else {})
    return Job(name, [*PYTHON, *shlex.split(words)], queue, STEP_SECONDS, environment)


def _run_py(line: str, queue: Queue, folder: str, *needs: str) -> Job:
    command = [*PYTHON, "run.py", *line.split()]
    # With PYTHONPATH, `tests/packaging` would hide the library of that name from the clients.
    environment = {build.FOLDER_VARIABLE: "target/" + folder}
    return Job("run.py " + line, command, queue, STEP_SECONDS, environment, needs=needs)


def builder(profile: str, *targets: str) -> Job:
    """Builds the tests, and prints what `rust_tests.find` needs."""
    command = [*CARGO_TEST, "--profile", profile, *targets, "--no-run",
               "--message-format", "json-render-diagnostics"]
    environment = WRAPPER | CARGO_PROGRESS | build.variables_for(profile)
    return Job(BUILD, command, COMPILER, STEP_SECONDS, environment)


def _build(cargo: Job, is_chosen: Filter, then: Callable[[list[Test]], Iterable[Job]]) -> Job:
    def after_build(output: str) -> list[Job]:
        # Unit tests are the shortest, so they fill the gaps at the end.
        tests = sorted(rust_tests.find(output), key=lambda test: test.is_unit_test)
        chosen = [job for job in then(tests) if is_chosen(job)]
        chosen.sort(key=lambda job: not job.name.startswith(LONG))
        needs = {name for job in chosen if not job.left_out for name in job.needs}
        if LAST_RELEASE in needs:
            chosen.append(_module(LAST_RELEASE, "-m developer.last_release", RELEASES))
        if ARM64 in needs:
            chosen.insert(0, _module(ARM64, "run.py package --target aarch64", WHOLE_MACHINE))
        return chosen

    return dataclasses.replace(cargo, then=after_build)


def _rust(test: Test, *needs: str) -> Job:
    queue = CLUSTERS if test.name.startswith(WITH_CLUSTERS) else COMPUTING
    if "::command_line::a_demo_" in test.path:
        queue = DEFAULT_PORTS
    if needs and "last_release::" in test.path:
        needs += (LAST_RELEASE,)
    if needs and "::arm64::" in test.path:
        needs += (ARM64,)
    seconds = LONG_TEST_SECONDS if test.suite == "simulation" else TEST_SECONDS
    return Job(test.name, test.command, queue, seconds, folder=test.folder, needs=needs)


def _python(pattern: str, *needs: str) -> Iterator[Job]:
    for name in python_tests.find(pattern):
        queue = DEFAULT_PORTS if name.split(".")[0] in WITH_DEFAULT_PORTS else CLUSTERS
        command = [*PYTHON, "-m", "unittest", "--verbose", name]
        # The guide to an upgrade begins with the last release.
        release = (LAST_RELEASE,) if needs and name == "manual.tests.test_recipes.Run" else ()
        seconds = LONG_TEST_SECONDS if ".slow_test_" in name else TEST_SECONDS
        yield Job(name, command, queue, seconds, _programs(CHECKED), needs=needs + release)


def _first_tests(tests: list[Test], profile: str) -> Iterator[Job]:
    first_level.check_names(tests)
    yield from (_rust(test) for test in tests if first_level.has(test))
    yield _run_py("sim --seeds 15 --first 1000 --jobs 1", COMPUTING, profile)

    course = _run_py("crash-3 --seed 1 --no-floor --replica tests/course/replica_under_test",
                     CLUSTERS, profile)
    yield dataclasses.replace(course, environment={"QUORATE_UNDER_TEST": build.binary_of(profile)})


def _tests_without_installation(tests: list[Test], bug_seed: str, *needs: str) -> Iterator[Job]:
    """Those of the second level that skip themselves if they lack root or a program."""
    yield EXAMPLES
    yield _run_py("sim --seeds 85 --first 1015 --jobs 1", COMPUTING, CHECKED)
    yield _run_py("sim --seeds 50 --first 1000 --jobs 1 -- --shards 2-5", COMPUTING, CHECKED)
    yield from (job for job in _python("**/test_*.py", *needs) if not job.name.startswith("bench."))
    yield from _python("**/slow_test_*.py")

    for test in tests:
        if test.path == injected_bugs.TEST:
            yield from injected_bugs.split(_rust(test), bug_seed)
        elif test.ignored in (None, SLOW) and not first_level.has(test):
            yield _rust(test, *needs)


SERVERS = _module("installing the servers", "-m developer.servers", INSTALLER)
CLIENT_LIBRARIES = _module("installing the clients", f"run.py {CLIENTS} --install", INSTALLER)
CHROMIUM = _module("installing Chromium",
                   "-c 'from monitoring import browser; browser.install()'", INSTALLER)
RELEASE = _run_py("build", COMPILER, "release")
FORMAT = _step("cargo fmt --all --check", LINTER)
# The jobs of the second level that need no build of the tests.
CHECKS = [
    _module("lint and types of Python files", "-m developer.python_checks", INSTALLER),
    _module("cargo-deny", "-m developer.dependencies", INSTALLER),
    _module("actionlint", "-m developer.workflows", INSTALLER),
    FORMAT,
    _step("cargo clippy --locked --all-targets --all-features -- -Dwarnings", LINTER,
          CARGO_TARGET_DIR="target", CARGO_INCREMENTAL="0", **build.HUGE_PAGES),
    _module("compiling the fuzz targets and the workspace for macOS", "-m developer.macos", LINTER),
    _module("public items of earlier releases", "-m developer.public_items", PUBLIC_ITEMS),
]


def _tests_with_installation() -> Iterator[Job]:
    yield _module("sockets in a control group of version 2",
                  "-m developer.cgroup_v2 requests_that_wait_in_sockets", CLUSTERS)
    yield _run_py(CLIENTS, DEFAULT_PORTS, CHECKED, CLIENT_LIBRARIES.name)
    yield from _python("bench/**/test_*.py", CLIENT_LIBRARIES.name)
    yield from _python("**/client_test_*.py", CLIENT_LIBRARIES.name)
    yield from _python("**/browser_test_*.py", CHROMIUM.name)


def _third_tests(tests: list[Test]) -> Iterator[Job]:
    program = {"QUORATE_PROGRAM": os.path.join(build.REPOSITORY, "target", "release", "quorate")}
    for test in tests:
        if test.ignored is not None and not test.ignored.startswith((SLOW, NO_TEST)):
            seconds = MANY_SEEDS_SECONDS if test.suite == "simulation" else STEP_SECONDS
            yield dataclasses.replace(_rust(test, RELEASE.name), queue=WHOLE_MACHINE,
                                      seconds_max=seconds, environment=program)
    yield from (_run_py(line, WHOLE_MACHINE, "release", RELEASE.name) for line in ON_REQUEST)
    yield Job("hints in all stages of the scenarios",
              [*PYTHON, "-m", "unittest", "course.simulator.tests.slow_test_hints"], WHOLE_MACHINE,
              STEP_SECONDS, _programs("release") | {"SCENARIO_RUNS": "1"}, needs=(RELEASE.name,))
    groups = _module("control groups of version 2", "-m developer.cgroup_v2", WHOLE_MACHINE)
    yield dataclasses.replace(groups, environment={**groups.environment, **program},
                              needs=(RELEASE.name,))
    yield _module("known vulnerabilities", "-m developer.dependencies --advisories", INSTALLER)
    yield _module("recorded public items", "-m developer.public_items --check-record", PUBLIC_ITEMS)
    yield _step("cargo doc --locked --no-deps --lib", LINTER, RUSTDOCFLAGS="-Dwarnings")


def _left_to(option: str, jobs: Iterable[Job]) -> Iterator[Job]:
    return (dataclasses.replace(job, left_out=f"runs with {option}") for job in jobs)


def quick(is_chosen: Filter) -> list[Job]:
    """Without optimization, because that compiles faster. It knows only the suites it builds."""
    def after_build(tests: list[Test]) -> Iterator[Job]:
        yield from (_rust(test) for test in tests if test.ignored is None)
        yield from _left_to("--all", (_rust(test) for test in tests if test.ignored is not None
                                      and not test.ignored.startswith(NO_TEST)))

    cargo = builder("dev", "--lib", "--examples", *(f"--test={suite}" for suite in QUICK_SUITES))
    return [FORMAT, _build(cargo, is_chosen, after_build)]


def _left_to_root(tests: list[Test]) -> Iterator[Job]:
    yield from _left_to("--peers", [*CHECKS, *_tests_with_installation()])
    yield from _left_to("--all", _third_tests(tests))


def first_profile() -> str:
    """That of `run.py cluster` if only that was built, and otherwise that of the other levels."""
    built = [profile for profile in (CHECKED, CLUSTER) if os.path.exists(build.binary_of(profile))]
    return built[0] if built else CHECKED


def first(is_chosen: Filter, profile: str) -> list[Job]:
    def after_build(tests: list[Test]) -> Iterator[Job]:
        yield from _first_tests(tests, profile)
        yield from _left_to("--no-root", _tests_without_installation(tests, ""))
        yield from _left_to_root(tests)

    return [_build(builder(profile), is_chosen, after_build)]


def without_root(is_chosen: Filter, bug_seed: str) -> list[Job]:
    def after_build(tests: list[Test]) -> Iterator[Job]:
        yield from _tests_without_installation(tests, bug_seed)
        yield from _first_tests(tests, CHECKED)
        yield from _left_to_root(tests)

    return [_build(builder(CHECKED), is_chosen, after_build)]


def lint(is_chosen: Filter, is_left_out: bool = False) -> list[Job]:
    chosen = filter(is_chosen, CHECKS)
    return list(_left_to("--lint", chosen) if is_left_out else chosen)


def second(is_chosen: Filter, skipped: Optional[Collection[str]], bug_seed: str) -> list[Job]:
    """`skipped`: the jobs that the first level could not run. With `None`, it runs again."""
    def after_build(tests: list[Test]) -> Iterator[Job]:
        yield from _tests_with_installation()
        yield from _tests_without_installation(tests, bug_seed, SERVERS.name)
        yield from (job for job in _first_tests(tests, CHECKED)
                    if skipped is None or job.name in skipped)
        yield from _left_to("--all", _third_tests(tests))

    return [_build(builder(CHECKED), is_chosen, after_build), SERVERS, CLIENT_LIBRARIES, CHROMIUM]


def third(is_chosen: Filter) -> list[Job]:
    return [RELEASE, _build(builder(CHECKED), is_chosen, _third_tests)]
