"""Runs a program that behaves like ten kube-apiservers with quorate, and with etcd for comparison.

The program is `etcd-client/src/bin/apiservers.rs`. It checks that no apiserver misses an event, and
that all caches equal the store at the end. In the meantime, leaders are killed, and nodes stop for
a second, as if their disks stalled.

`KUBERNETES_SECONDS` sets the duration of the run with failures.
"""

import contextlib
import os
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator

from bench.systems.process import StartFailed
from cluster.ports import HOST
from queues.servers import REPLY_TIMEOUT, SERVERS, Servers, choose_ports

from bench import usage

from .etcd_failover import QuorateNodes
from .install import NotAvailable, etcd_client, etcdctl
from .results import Results

SECONDS = int(os.environ.get("KUBERNETES_SECONDS", "40"))
# The pause of each of the 50 writers in milliseconds: with failures, as in an idle cluster, none.
BUSY, IDLE, SATURATED = 50, 5_000, 0
IDLE_SECONDS = 20
SATURATED_SECONDS = 10
# How many requests each apiserver sends at a time for each type of object, when it does not pause.
FEW, MANY = 1, 8
DISK_BYTES = 4 << 30
FAILURE_INTERVAL = 8.0
STALL_SECONDS = 1.0


class EtcdNodes(Servers):
    """Three members of etcd with default settings."""

    name = "etcd"

    def __init__(self, logs: str, data: str):
        super().__init__(logs, data)
        first = choose_ports(2 * SERVERS)
        self.etcd_ports = {name: first + place for place, name in enumerate(self.names())}
        self._peers = {name: f"http://{HOST}:{first + SERVERS + place}"
                       for place, name in enumerate(self.names())}

    def command(self, name: str) -> list[str]:
        client = f"http://{HOST}:{self.etcd_ports[name]}"
        return ["etcd", "--name", name, "--data-dir", os.path.join(self.data, name),
                "--listen-peer-urls", self._peers[name],
                "--initial-advertise-peer-urls", self._peers[name],
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--initial-cluster",
                ",".join(f"{member}={url}" for member, url in self._peers.items()),
                "--log-level", "error"]

    def pids(self) -> list[int]:
        return [server.pid for server in self._running.values()]

    def is_ready(self) -> bool:
        for port in self.etcd_ports.values():
            try:
                with urllib.request.urlopen(f"http://{HOST}:{port}/health",
                                            timeout=REPLY_TIMEOUT) as response:
                    if b"true" not in response.read():
                        return False
            except OSError:
                return False
        return True


class Disk:
    """A file system that no other program writes to. Use it in a `with` statement."""

    def __init__(self, folder: str):
        self.path = os.path.join(folder, "disk")
        self._image = os.path.join(folder, "image")

    def __enter__(self) -> "Disk":
        os.makedirs(self.path)
        with open(self._image, "wb") as image:
            image.truncate(DISK_BYTES)
        options = "lazy_itable_init=0,lazy_journal_init=0"
        for words in (["mkfs.ext4", "-q", "-E", options, self._image],
                      ["mount", "-o", "loop", self._image, self.path]):
            done = subprocess.run(words, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise NotAvailable(f"{words[0]}: {done.stderr.strip()}")
        return self

    def __exit__(self, *_: object) -> None:
        subprocess.run(["umount", self.path], check=True)
        os.unlink(self._image)

    def written(self) -> int:
        """How much was written, in bytes, with everything that the file system adds."""
        os.sync()
        written = usage.disk_written_bytes(self.path)
        assert written is not None, "it is a device"
        return written


class Apiservers:
    """The program, which runs for some time."""

    def __init__(self, program: str, ports: list[int], seconds: int, pause: int,
                 writers: int = FEW):
        endpoints = ",".join(f"{HOST}:{port}" for port in ports)
        words = [program, endpoints, str(seconds), str(pause), str(writers)]
        self._process = subprocess.Popen(words, text=True, stdout=subprocess.PIPE,
                                         stderr=subprocess.STDOUT)

    def is_running(self) -> bool:
        return self._process.poll() is None

    def finish(self) -> dict[str, int]:
        """The counters that the program has printed. Raises an exception if a check has failed."""
        output, _ = self._process.communicate()
        words = output.split("\n")[0].split()
        if self._process.returncode != 0 or "requests" not in words:
            raise AssertionError(" ".join(output.split("\n")[:4]))
        return {name: int(number) for name, number in zip(words[::2], words[1::2])}


def break_nodes(nodes: QuorateNodes, program: Apiservers) -> int:
    """Kills the leader, and stops other nodes, until the program ends. Returns the number of
    failures.
    """
    failures = 0
    while program.is_running():
        time.sleep(FAILURE_INTERVAL)
        leader: str | None = nodes.leader()
        if leader is None or not program.is_running():
            continue
        failures += 1
        if failures % 2 == 1:
            nodes.restart(leader)
        else:
            nodes.stall(nodes.names()[failures // 2 % SERVERS], STALL_SECONDS)
    return failures


def with_failures(program: str, folder: str) -> str:
    """Describes the run, which fails if an apiserver misses something."""
    nodes = QuorateNodes(os.path.join(folder, "logs"), os.path.join(folder, "data"))
    with nodes:
        nodes.start_all()
        ports = list(nodes.etcd_ports.values())
        apiservers = Apiservers(program, ports, SECONDS, BUSY)
        counts: list[int] = []
        breaking = threading.Thread(target=lambda: counts.append(break_nodes(nodes, apiservers)))
        breaking.start()
        found = apiservers.finish()
        breaking.join()
        nodes.check()
    return f"{found}, {counts[0]} failures of nodes"


@contextlib.contextmanager
def first_core(is_first: bool) -> Iterator[None]:
    """Programs that start in this block run on the first core, or on all others. So the clients do
    not take the time of the nodes.
    """
    cores = os.sched_getaffinity(0)
    chosen = {min(cores)} if is_first else cores - {min(cores)}
    os.sched_setaffinity(0, chosen or cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def measure(program: str, kind: "type[QuorateNodes | EtcdNodes]", folder: str) -> dict[str, float]:
    """What the nodes write, their memory, and their requests per second."""
    os.makedirs(folder)
    with Disk(folder) as disk:
        nodes = kind(os.path.join(folder, "logs"), os.path.join(disk.path, "data"))
        with nodes:
            with first_core(True):
                nodes.start_all()
            ports = list(nodes.etcd_ports.values())
            before = disk.written()
            idle = Apiservers(program, ports, IDLE_SECONDS, IDLE).finish()
            written = (disk.written() - before) / idle["requests"]
            found = {"bytes written for each request": written,
                     "memory": max(usage.resident_bytes(nodes.pids()))}
            for name, writers in {"few": FEW, "many": MANY}.items():
                seconds = usage.cpu_seconds(nodes.pids())
                with first_core(False):
                    requests = Apiservers(program, ports, SATURATED_SECONDS, SATURATED,
                                          writers).finish()["requests"]
                seconds = usage.cpu_seconds(nodes.pids()) - seconds
                found[f"requests per second, {name} at a time"] = requests / SATURATED_SECONDS
                found[f"requests per CPU second, {name} at a time"] = requests / seconds
            nodes.check()
    return found


def run(results: Results) -> None:
    """Runs everything, and prints the comparison."""
    try:
        etcdctl()
        program = os.path.join(os.path.dirname(etcd_client()), "apiservers")
    except NotAvailable as error:
        results.skip("kubernetes", f"skipped: {error}")
        return
    began = time.monotonic()
    outcomes: dict[str, str] = {}
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            print("      " + with_failures(program, os.path.join(folder, "failures")))
            outcomes["caches with failures"] = ""
            ours = measure(program, QuorateNodes, os.path.join(folder, "quorate"))
            theirs = measure(program, EtcdNodes, os.path.join(folder, "etcd"))
            for name, value in ours.items():
                print(f"      {name}: quorate {value:.0f}, etcd {theirs[name]:.0f}")
            outcomes["caches without failures"] = ""
        except (AssertionError, StartFailed) as error:
            outcomes["runs through"] = str(error)
    results.merge("kubernetes", {"cluster": outcomes}, time.monotonic() - began)
