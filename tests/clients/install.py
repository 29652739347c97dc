"""Installs the clients with apt-get, pip, npm, cargo and micromamba in target/clients."""

import os
import shutil
import subprocess
import sys
from typing import List, Optional

from developer import build
from developer.packages import QUIET

HERE = os.path.dirname(os.path.abspath(__file__))
TARGET = os.path.join(build.REPOSITORY, "target", "clients")
# A crate with its dependencies takes minutes on a busy machine.
TIMEOUT = 900.0
KUBERNETES_VERSION = "1.34"


class NotAvailable(Exception):
    """A client cannot be installed, for this reason."""


def _run(words: List[str], cwd: Optional[str] = None) -> None:
    print("      installing: %s" % " ".join(words), file=sys.stderr, flush=True)
    try:
        done = subprocess.run(words, cwd=cwd, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=TIMEOUT, check=False,
                              env=dict(os.environ, **QUIET))
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NotAvailable("%s: %s" % (words[0], error)) from error
    if done.returncode != 0:
        lines = done.stdout.decode("utf-8", "replace").strip().splitlines() or ["(no output)"]
        raise NotAvailable("%s failed: %s" % (" ".join(words[:3]), lines[-1]))


def _is_done(folder: str, recipe: str) -> bool:
    """Whether an installation is complete and up to date."""
    try:
        with open(os.path.join(folder, "done"), encoding="utf-8") as mark, \
                open(recipe, encoding="utf-8") as now:
            return mark.read() == now.read()
    except OSError:
        return False


def _mark(folder: str, recipe: str) -> None:
    shutil.copyfile(recipe, os.path.join(folder, "done"))


def system_package(package: str, *contents: str) -> None:
    """Installs packages of the system that contain these programs and files."""
    if all(shutil.which(name) or os.path.exists(name) for name in contents):
        return
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        raise NotAvailable("%s is not installed (apt-get install %s)" % (contents[0], package))
    _run(["apt-get", "install", "-y", "--no-install-recommends", *package.split()])


def redis_tools() -> None:
    """redis-cli and redis-benchmark."""
    system_package("redis-tools", "redis-cli", "redis-benchmark")


def python_environment(name: str, recipe: str) -> str:
    """The Python interpreter of an environment with the packages in `recipe`."""
    folder = os.path.join(TARGET, name)
    python = os.path.join(folder, "bin", "python")
    if not _is_done(folder, recipe):
        _run([sys.executable, "-m", "venv", "--clear", folder])
        _run([python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r",
              recipe])
        _mark(folder, recipe)
    return python


def redis_py() -> str:
    """The Python interpreter of an environment with redis-py."""
    return python_environment("redis_py", os.path.join(HERE, "redis_py", "requirements.txt"))


def etcd3gw() -> str:
    """The Python interpreter of an environment with etcd3gw."""
    return python_environment("etcd3gw", os.path.join(HERE, "etcd3gw", "requirements.txt"))


def etcd3_py() -> str:
    """The Python interpreter of an environment with etcd3."""
    return python_environment("etcd3_py", os.path.join(HERE, "etcd3_py", "requirements.txt"))


def etcd3_js() -> str:
    """A directory whose node_modules contain etcd3."""
    return node_modules("etcd3_js")


def etcd_client() -> str:
    """The program that uses the crate etcd-client."""
    system_package("protobuf-compiler libprotobuf-dev", "protoc",
                   "/usr/include/google/protobuf/descriptor.proto")
    return crate("etcd-client")


def etcdctl() -> None:
    """etcdctl, and etcd for the comparison."""
    system_package("etcd-client", "etcdctl")
    system_package("etcd-server", "etcd")


def kube_apiserver() -> str:
    """The program kube-apiserver, from conda-forge."""
    folder = os.path.join(TARGET, "kubernetes-" + KUBERNETES_VERSION)
    program = os.path.join(folder, "bin", "kube-apiserver")
    if not os.path.exists(program):
        if shutil.which("micromamba") is None:
            raise NotAvailable("micromamba is not installed (https://mamba.readthedocs.io)")
        _run(["micromamba", "create", "--yes", "--quiet", "--prefix", folder, "--override-channels",
              "--channel", "conda-forge", "kubernetes-server=" + KUBERNETES_VERSION])
    return program


def tooz() -> str:
    """The Python interpreter of an environment with tooz."""
    return python_environment("tooz", os.path.join(HERE, "tooz", "requirements.txt"))


def node_modules(name: str) -> str:
    """A directory whose node_modules contain the packages of tests/clients/NAME."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        raise NotAvailable("node or npm is not installed (Node.js 26, https://nodejs.org)")
    folder = os.path.join(TARGET, name)
    source = os.path.join(HERE, name)
    recipe = os.path.join(source, "package-lock.json")
    if not _is_done(folder, recipe):
        os.makedirs(folder, exist_ok=True)
        for name in ("package.json", "package-lock.json"):
            shutil.copyfile(os.path.join(source, name), os.path.join(folder, name))
        _run(["npm", "ci", "--no-audit", "--no-fund"], cwd=folder)
        _mark(folder, recipe)
    return folder


def ioredis() -> str:
    """A directory whose node_modules contain ioredis."""
    return node_modules("ioredis")


def node_redis() -> str:
    """A directory whose node_modules contain node-redis."""
    return node_modules("node_redis")


def redis_crate() -> str:
    """The program that uses the redis crate."""
    return crate("redis-crate")


def crate(name: str) -> str:
    """The program in tests/clients/NAME."""
    folder = os.path.join(TARGET, name)
    _run(["cargo", "build", "--quiet", "--locked", "--target-dir", folder],
         cwd=os.path.join(HERE, name))
    return os.path.join(folder, "debug", "quorate-clients-" + name)
