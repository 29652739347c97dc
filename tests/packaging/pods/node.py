"""Installs and starts the Kubernetes node of node.sh, and enters its network."""

import contextlib
import ctypes
import glob
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import Callable, Optional, TypeVar

from clients.install import KUBERNETES_VERSION, TARGET, NotAvailable, system_package
from clients.results import Mismatch

# The address of the node in its own network.
ADDRESS = "10.0.0.11"
TOOLS = os.path.join(TARGET, "pods-" + KUBERNETES_VERSION)
FROM_CONDA = ["kubernetes-server=" + KUBERNETES_VERSION, "kubernetes-client=" + KUBERNETES_VERSION,
              "kubernetes-helm", "coredns", "rclone"]
FROM_DEBIAN = ["containerd", "runc", "containernetworking-plugins"]
# The time limits only end what hangs.
SECONDS_MAX = 400
LIFE_SECONDS = 7200
# Most attempts start kubectl, which takes CPU time from the pods.
POLL_SECONDS = 3
CLONE_NEWNET = 0x40000000

T = TypeVar("T")


def wait_for(what: str, find: Callable[[], Optional[T]]) -> T:
    """Returns the first result that is true."""
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        found = find()
        if found:
            return found
        time.sleep(POLL_SECONDS)
    raise Mismatch(f"waited in vain until {what}")


def install() -> None:
    """Unpacks Debian's packages instead of installing them, so that no service starts."""
    done = os.path.join(TOOLS, "done")
    if os.path.exists(done):
        return
    try:
        subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", TOOLS,
                        "--override-channels", "--channel", "conda-forge", *FROM_CONDA], check=True)
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["apt-get", "download", "-qq", *FROM_DEBIAN], cwd=folder, check=True)
            for package in glob.glob(os.path.join(folder, "*.deb")):
                subprocess.run(["dpkg", "-x", package, TOOLS], check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise NotAvailable(f"cannot install Kubernetes: {error}") from error
    with open(done, "w", encoding="utf-8"):
        pass


def _check_machine() -> None:
    if os.geteuid() != 0:
        raise NotAvailable("the Kubernetes node needs root")
    if not os.path.isdir("/sys/fs/cgroup/memory"):
        raise NotAvailable("the Kubernetes node needs control groups of version 1")
    for package, program in [("nftables", "nft"), ("iproute2", "ip"), ("gcc", "gcc"),
                             ("openssl", "openssl")]:
        system_package(package, program)


def _link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy(source, target)


def _enter_network(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


@contextlib.contextmanager
def _network_of(process: str) -> Iterator[None]:
    with open("/proc/self/ns/net", "rb") as own, open(f"/proc/{process}/ns/net", "rb") as other:
        _enter_network(other.fileno())
        try:
            yield
        finally:
            _enter_network(own.fileno())


@contextlib.contextmanager
def running(program: str, old: Optional[str]) -> Iterator[str]:
    """Yields the directory of the node, which has `program` as the image `quorate`, and `old` as
    `last-release`. Meanwhile, this thread and all that it starts are in the network of the node,
    which has no route out.
    """
    _check_machine()
    with tempfile.TemporaryDirectory(prefix="quorate-pods-") as folder:
        # The node runs under another user id, which may be unable to read the repository.
        os.chmod(folder, 0o755)
        tools, work, log = (os.path.join(folder, name) for name in ("tools", "node", "log"))
        for part in ("bin", "usr"):
            shutil.copytree(os.path.join(TOOLS, part), os.path.join(tools, part), symlinks=True,
                            copy_function=_link_or_copy)
        script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "node.sh")
        words = [script, shutil.copy(program, folder), tools, work, str(LIFE_SECONDS), old or ""]
        with open(log, "w", encoding="utf-8") as output:
            node = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                                    start_new_session=True)

        def is_ready() -> bool:
            with open(log, encoding="utf-8") as output:
                text = output.read()
            if node.poll() is not None:
                raise Mismatch(f"the Kubernetes node has ended: {text}")
            return "ready after" in text

        try:
            wait_for("the Kubernetes node is ready", is_ready)
            with open(os.path.join(work, "pid"), encoding="utf-8") as file, \
                    _network_of(file.read().strip()):
                yield work
        finally:
            with contextlib.suppress(FileNotFoundError), open(os.path.join(work, "stop"), "wb"):
                pass
            node.wait()
