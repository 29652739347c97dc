"""Installs the servers for the tests in Rust: Redis and Valkey from conda-forge, and etcd.

Run it with `PYTHONPATH=tests python3 -m developer.servers`. Without the servers, their tests
cannot run, and say so themselves. So a failure is only reported.

With arguments such as `rclone=1.73`, it installs these packages instead, and prints their programs.
"""

import os
import shutil
import subprocess
import sys
from typing import Dict

from clients.install import NotAvailable, etcdctl

from . import build

# tests/nodes/helpers/redis.rs looks for the programs here.
FOLDER = os.path.join(build.REPOSITORY, "target", "servers")
VERSIONS: Dict[str, str] = {"redis-server": "8.8", "valkey-server": "9.1"}
# Any other package contains a program with its name.
PROGRAMS: Dict[str, str] = {"kubernetes-helm": "helm", "llvm-tools": "llvm-profdata",
                            "seaweedfs": "weed"}
TIMEOUT = 300.0


def program(package: str, version: str) -> str:
    """Where a server is installed."""
    name = PROGRAMS.get(package, package)
    return os.path.join(FOLDER, "%s-%s" % (package, version), "bin", name)


def install(package: str, version: str) -> str:
    """Installs a server if it is missing. Returns the reason if that is not possible, or ""."""
    prefix = os.path.dirname(os.path.dirname(program(package, version)))
    if os.path.exists(program(package, version)):
        return ""
    if shutil.which("micromamba") is None:
        return "micromamba is not installed"
    command = ["micromamba", "create", "--yes", "--quiet", "--prefix", prefix,
               "--override-channels", "--channel", "conda-forge", "%s=%s" % (package, version)]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, timeout=TIMEOUT, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return "" if done.returncode == 0 else "micromamba has failed with status %d" % done.returncode


def main() -> None:
    for package, _, version in (argument.partition("=") for argument in sys.argv[1:]):
        reason = install(package, version)
        if reason:
            sys.exit("cannot install %s %s: %s" % (package, version, reason))
        print(program(package, version))
    if sys.argv[1:]:
        return
    for package, version in VERSIONS.items():
        reason = install(package, version)
        if reason:
            print("the tests with %s %s cannot run: %s" % (package, version, reason))
    try:
        etcdctl()
    except NotAvailable as error:
        print("the tests with etcd cannot run: %s" % error)


if __name__ == "__main__":
    main()
