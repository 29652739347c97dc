"""Starts a real kube-apiserver with large amounts of objects in three nodes.

The objects are created through kube-apiserver, which is then started again and reads them all.
Meanwhile, another client of each node reads and writes a key, and measures its longest wait.
Afterwards, lists and watches must work, and the cluster must still be in the same term.
"""

from __future__ import annotations

import base64
import http.client
import json
import os
import ssl
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from bench.systems.process import ServerProcess, StartFailed, wait_until
from cluster.ports import HOST
from developer import interruption
from queues.servers import SERVERS, choose_ports

from bench import usage

from .certificates import make_certificates
from .etcd_failover import QuorateNodes
from .install import NotAvailable, kube_apiserver
from .results import Mismatch, Results, expect

NAME = "kube-apiserver"
TOKEN = "token-of-the-test"
TIMEOUT = 180.0
WRITERS = 4
# The pause of the other clients between two requests, in seconds.
PAUSE = 0.005


@dataclass(frozen=True)
class Objects:
    """Objects of one kind and size."""

    kind: str
    count: int
    size: int

    def path(self) -> str:
        return f"/api/v1/namespaces/default/{self.kind.lower()}s"

    def body(self, name: str) -> str:
        """An object with random data."""
        data = os.urandom(self.size if self.kind == "Secret" else self.size * 3 // 4)
        return json.dumps({"apiVersion": "v1", "kind": self.kind, "metadata": {"name": name},
                           "data": {"data": base64.b64encode(data).decode()}})


LOADS = [Objects("Secret", 200, 1_000_000), Objects("ConfigMap", 30_000, 3_700)]


class TlsNodes(QuorateNodes):
    """Three nodes with a second etcd port, which has TLS."""

    def __init__(self, folder: str):
        super().__init__(os.path.join(folder, "logs"), os.path.join(folder, "data"))
        self.certificates = os.path.join(folder, "certificates")
        self._options = make_certificates(self.certificates)
        first = choose_ports(SERVERS)
        self.tls_ports = {name: first + place for place, name in enumerate(self.names())}

    def command(self, name: str) -> list[str]:
        address = f"tls:{HOST}:{self.tls_ports[name]}"
        return super().command(name) + self._options + ["--etcd", address]

    def access(self) -> tuple[list[str], str]:
        """The URLs of the etcd ports with TLS, and the folder with the certificates."""
        return [f"https://{HOST}:{port}" for port in self.tls_ports.values()], self.certificates

    def terms(self) -> list[str]:
        return [self._info(name)["term"] for name in self.names()]


class Apiserver:
    """A kube-apiserver process. Use it in a `with` statement, which waits until it is ready."""

    def __init__(self, program: str, access: tuple[list[str], str], folder: str, *options: str):
        urls, certificates = access
        self.port = choose_ports(1)
        self._folder = folder
        tokens, key = os.path.join(folder, "tokens"), os.path.join(folder, "accounts.key")
        with open(tokens, "w", encoding="utf-8") as file:
            file.write(f"{TOKEN},admin,1,system:masters\n")
        if not os.path.exists(key):
            subprocess.run(["openssl", "genrsa", "-out", key], check=True, capture_output=True)
        etcd_tls = [f"--etcd-cafile={certificates}/ca.crt",
                    f"--etcd-certfile={certificates}/client.crt",
                    f"--etcd-keyfile={certificates}/client.key"]
        self._command = [
            program, f"--etcd-servers={','.join(urls)}",
            *(etcd_tls if urls[0].startswith("https:") else []),
            f"--tls-cert-file={certificates}/node1.crt",
            f"--tls-private-key-file={certificates}/node1.key",
            f"--bind-address={HOST}", f"--advertise-address={HOST}", f"--secure-port={self.port}",
            "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
            f"--token-auth-file={tokens}", "--service-account-issuer=https://localhost",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
            *options]
        self._tls = ssl.create_default_context(cafile=f"{certificates}/ca.crt")
        self._process: ServerProcess | None = None

    def __enter__(self) -> "Apiserver":
        try:
            with interruption.deferred():
                self._process = ServerProcess(self._command, self._folder, f"{NAME}-{self.port}")
            self.await_success("/readyz")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.end()

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(HOST, self.port, timeout=TIMEOUT, context=self._tls)

    def send(self, method: str, path: str, body: str | None = None,
             connection: http.client.HTTPSConnection | None = None) -> http.client.HTTPResponse:
        """Sends a request, which must succeed. Lists contain only the metadata of objects."""
        connection = connection or self.connect()
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        if method == "GET" and "?" in path and "watch" not in path:
            headers["Accept"] = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise Mismatch(f"{method} {path}: {response.status} {response.read()[:200]!r}")
        return response

    def await_success(self, path: str) -> None:
        """Repeats a request until it succeeds."""
        def succeeds() -> bool:
            try:
                self.send("GET", path).read()
                return True
            except (OSError, Mismatch):
                time.sleep(0.2)
                return False
        assert self._process is not None, "it was started"
        wait_until(succeeds, [self._process], TIMEOUT)

    def pages(self, path: str, limit: int) -> Iterator[dict[str, Any]]:
        """The pages of a list."""
        token: str | None = ""
        while token is not None:
            page = json.load(self.send("GET", f"{path}?limit={limit}&continue={token}"))
            yield page
            token = page["metadata"].get("continue")


class OtherClients:
    """A client of each node that reads and writes a key during a `with` statement."""

    def __init__(self, nodes: TlsNodes):
        self.waits: list[float] = []
        self.errors: list[str] = []
        self._must_end = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(port,))
                         for port in nodes.etcd_ports.values()]

    def __enter__(self) -> "OtherClients":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._must_end.set()
        for thread in self._threads:
            thread.join()

    def _run(self, port: int) -> None:
        connection = http.client.HTTPConnection(HOST, port, timeout=TIMEOUT)
        try:
            while not self._must_end.wait(PAUSE):
                for path in ("/v3/kv/put", "/v3/kv/range"):
                    began = time.monotonic()
                    connection.request("POST", path, b'{"key": "YQ=="}')
                    response = connection.getresponse()
                    body = response.read()
                    self.waits.append(time.monotonic() - began)
                    expect(f"{path}: {body!r}", response.status, 200)
        except (OSError, http.client.HTTPException, Mismatch) as error:
            self.errors.append(str(error))


def create(apiserver: Apiserver, objects: Objects) -> None:
    """Creates the objects, with several clients."""
    def write(first: int) -> None:
        connection = apiserver.connect()
        for number in range(first, objects.count, WRITERS):
            body = objects.body(f"object-{number}")
            apiserver.send("POST", objects.path(), body, connection).read()
    apiserver.await_success("/api/v1/namespaces/default")
    with ThreadPoolExecutor(WRITERS) as writers:
        list(writers.map(write, range(WRITERS)))


def check_calls(apiserver: Apiserver, objects: Objects) -> None:
    """Lists all objects, and watches how another one is created, changed and deleted."""
    pages = list(apiserver.pages(objects.path(), 500))
    names = {item["metadata"]["name"] for page in pages for item in page["items"]}
    expect("the number of objects", len(names), objects.count)
    version = pages[0]["metadata"]["resourceVersion"]
    watch = apiserver.send("GET", f"{objects.path()}?watch=1&resourceVersion={version}")
    for method, path, event in [("POST", "", "ADDED"), ("PUT", "/new", "MODIFIED"),
                                ("DELETE", "/new", "DELETED")]:
        body = None if method == "DELETE" else objects.body("new")
        apiserver.send(method, objects.path() + path, body).read()
        expect("the event", json.loads(watch.readline())["type"], event)
    watch.close()


def restart_with(program: str, objects: Objects, folder: str) -> str:
    """Creates the objects, and starts kube-apiserver again. Returns the measurements."""
    nodes = TlsNodes(folder)
    with nodes:
        nodes.start_all()
        terms = nodes.terms()
        with Apiserver(program, nodes.access(), folder) as apiserver:
            create(apiserver, objects)
        before = usage.resident_bytes(nodes.pids())
        began = time.monotonic()
        with OtherClients(nodes) as others, \
                Apiserver(program, nodes.access(), folder) as apiserver:
            # Only the cache answers this request, so it has read all objects.
            apiserver.await_success(f"{objects.path()}?resourceVersion=0&labelSelector=none")
            seconds, waits = time.monotonic() - began, sorted(others.waits)
            after = usage.resident_bytes(nodes.pids())
            check_calls(apiserver, objects)
        expect("errors of other clients", others.errors, [])
        expect("the terms", nodes.terms(), terms)
        nodes.check()
    grown = max(new - old for new, old in zip(after, before))
    return (f"ready after {seconds:.1f} s; {len(waits)} requests of other clients, median "
            f"{waits[len(waits) // 2] * 1e3:.1f} ms, longest {waits[-1] * 1e3:.0f} ms; the memory "
            f"of a node grew by up to {grown / 1e6:.0f} MB")


def run(results: Results) -> None:
    """Runs each load with a cluster of its own."""
    try:
        program = kube_apiserver()
    except NotAvailable as error:
        results.skip(NAME, f"skipped: {error}")
        return
    for objects in LOADS:
        began, failures = time.monotonic(), []
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            try:
                print("      " + restart_with(program, objects, folder))
            except (Mismatch, OSError, StartFailed) as error:
                failures.append(str(error))
        name = f"starts with {objects.count} {objects.kind}s of {objects.size} bytes"
        results.check(NAME, name, 1, failures, time.monotonic() - began)
