"""Installs Redis and etcd with apt-get, and builds the load generator for etcd.

If this fails, `NotAvailable` is raised, and the comparison omits the system with a message.
"""

import os
import shutil
import subprocess
import sys
from typing import Callable, List, Optional

from clients.install import NotAvailable
from developer import build, servers
from developer.packages import QUIET

from .drivers import quorate_bench

HERE = os.path.dirname(os.path.abspath(__file__))
TARGET = os.path.join(build.REPOSITORY, "target", "bench")
ETCD_LOAD = os.path.join(TARGET, "etcd-load", "release", "quorate-etcd-load")
TIMEOUT = 900.0
INCLUDES = "/usr/include/google/protobuf/descriptor.proto"

# Decides whether a command that installs something may run.
Consent = Callable[[str], bool]


def without_asking(_: str) -> bool:
    return True


def ask(command: str) -> bool:
    """Asks the user. Without a terminal, the answer is no."""
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    print(f"run.py bench: run '{command}'? [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def find_server(name: str) -> Optional[str]:
    """The program that `developer.servers` has installed, or else the one in the PATH."""
    return shutil.which(servers.program(name, servers.VERSIONS[name])) or shutil.which(name)


def _run(words: List[str], cwd: Optional[str] = None) -> None:
    """Runs a program without showing its output. If it fails, the error has its last line."""
    print("run.py bench: %s" % " ".join(words), flush=True)
    try:
        done = subprocess.run(words, cwd=cwd, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=TIMEOUT, check=False,
                              env=dict(os.environ, **QUIET))
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NotAvailable("%s: %s" % (words[0], error)) from error
    if done.returncode != 0:
        lines = done.stdout.decode("utf-8", "replace").strip().splitlines() or ["(no output)"]
        raise NotAvailable("%s failed: %s" % (" ".join(words[:3]), lines[-1]))


def _need(packages: List[str], is_there: bool, consent: Consent) -> None:
    if is_there:
        return
    command = "apt-get install %s" % " ".join(packages)
    if os.geteuid() != 0 or shutil.which("apt-get") is None or not consent(command):
        raise NotAvailable("not installed (%s)" % command)
    _run(["apt-get", "install", "-y", "--no-install-recommends"] + packages)


def _have(*programs: str) -> bool:
    return all(shutil.which(program) for program in programs)


def redis(consent: Consent = without_asking) -> None:
    """redis-server."""
    _need(["redis-server"], _have("redis-server"), consent)


def generator(consent: Consent = without_asking) -> Optional[str]:
    """Installs redis-benchmark. If that fails, `quorate bench` replaces it, and the reason is
    returned.
    """
    try:
        _need(["redis-tools"], _have("redis-benchmark"), consent)
    except NotAvailable as error:
        if not quorate_bench.is_there(build.BINARY):
            raise
        return "redis-benchmark: %s; used 'quorate bench' instead" % error
    return None


def etcd(consent: Consent = without_asking) -> None:
    """etcd, and its load generator, which needs protoc."""
    _need(["etcd-server"], _have("etcd"), consent)
    source = os.path.join(HERE, "etcd-load")
    if _is_older(ETCD_LOAD, source):
        _need(["protobuf-compiler", "libprotobuf-dev"],
              _have("protoc") and os.path.exists(INCLUDES), consent)
        # The build downloads crates.
        if not consent("cargo build --release, in tests/bench/etcd-load"):
            raise NotAvailable("its load generator is not built (a run without --quick builds it)")
        _run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir",
              os.path.join(TARGET, "etcd-load")], cwd=source)
        os.utime(ETCD_LOAD)


def _is_older(program: str, source: str) -> bool:
    """Whether a program is missing or older than its sources."""
    if not os.path.exists(program):
        return True
    paths = [os.path.join(where, name) for where, _, names in os.walk(source) for name in names]
    return max(map(os.path.getmtime, paths)) > os.path.getmtime(program)
