"""Measures what a real kube-apiserver and many watches cost, beside etcd. It needs root.

PYTHONPATH=tests python3 -m clients.etcd_costs [apiserver] [watches]
"""

import base64
import http.client
import json
import os
import resource
import socket
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack

from cluster.ports import HOST
from developer import build

from bench import usage

from .certificates import make_certificates
from .etcd_failover import QuorateNodes
from .install import etcdctl, kube_apiserver
from .kube_apiserver import Apiserver, Objects, create
from .kubernetes import Disk, EtcdNodes

OBJECTS = Objects("ConfigMap", 10_000, 3_700)
WATCHES = (1_000, 9_000)
WRITES = 1_000
TIMEOUT = 60.0


def with_apiserver(kind: "type[QuorateNodes | EtcdNodes]", folder: str) -> str:
    """What the nodes write while kube-apiserver creates objects, and their memory afterwards."""
    certificates = os.path.join(folder, "certificates")
    make_certificates(certificates)
    with Disk(folder) as disk:
        nodes = kind(os.path.join(folder, "logs"), os.path.join(disk.path, "data"))
        with nodes:
            nodes.start_all()
            urls = [f"http://{HOST}:{port}" for port in nodes.etcd_ports.values()]
            with Apiserver(kube_apiserver(), (urls, certificates), folder) as apiserver:
                before = disk.written()
                create(apiserver, OBJECTS)
                written, memory = disk.written() - before, max(usage.resident_bytes(nodes.pids()))
    return f"written by all nodes: {written >> 20} MiB; memory of a node: {memory >> 20} MiB"


def key(number: int) -> str:
    return base64.b64encode(f"key-{number}".encode()).decode()


def watch(port: int, number: int) -> socket.socket:
    """A connection that watches one key."""
    connection = socket.create_connection((HOST, port), TIMEOUT)
    body = json.dumps({"create_request": {"key": key(number)}})
    connection.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: {HOST}\r\n"
                       f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
    read_until(connection, b'"created"')
    return connection


def read_until(connection: socket.socket, part: bytes) -> None:
    received = b""
    while part not in received:
        more = connection.recv(4096)
        if not more:
            raise ConnectionError(f"the watch has ended after {received!r}")
        received += more


def with_watches(count: int, folder: str) -> str:
    """The time from a write until its event, while a follower has a watch for each key."""
    nodes = QuorateNodes(os.path.join(folder, "logs"), os.path.join(folder, "data"))
    with nodes, ExitStack() as stack:
        nodes.start_all()
        leader = nodes.leader()
        assert leader is not None, "all nodes run"
        place, follower = next(it for it in enumerate(nodes.names()) if it[1] != leader)
        pid = nodes.pids()[place]
        watches = [stack.enter_context(watch(nodes.etcd_ports[follower], number))
                   for number in range(count)]
        writer = http.client.HTTPConnection(HOST, nodes.etcd_ports[leader], timeout=TIMEOUT)
        delays, seconds = [], usage.cpu_seconds([pid])
        for number in (write * count // WRITES for write in range(WRITES)):
            began = time.monotonic()
            writer.request("POST", "/v3/kv/put", json.dumps({"key": key(number)}).encode())
            read_until(watches[number], b'"events"')
            delays.append(time.monotonic() - began)
            writer.getresponse().read()
        seconds = usage.cpu_seconds([pid]) - seconds
        memory = usage.resident_bytes([pid])[0]
    return (f"median delay {statistics.median(delays) * 1e3:.1f} ms, "
            f"p99 {statistics.quantiles(delays, n=100)[-1] * 1e3:.1f} ms; the follower needs "
            f"{seconds / WRITES * 1e3:.2f} ms of CPU time for a write, and {memory >> 20} MiB")


def main(parts: list[str]) -> int:
    if not set(parts) <= {"apiserver", "watches"}:
        print(__doc__, file=sys.stderr)
        return 64
    if build.build_if_needed() != 0:
        return 1
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    for kind in (QuorateNodes, EtcdNodes) if "apiserver" in parts else ():
        etcdctl()
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            print(f"{kind.__name__}: {with_apiserver(kind, folder)}", flush=True)
    for count in WATCHES if "watches" in parts else ():
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            print(f"{count} watches: {with_watches(count, folder)}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or ["apiserver", "watches"]))
