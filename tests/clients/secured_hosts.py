"""Real clients with the certificates of `quorate setup`, of the demo, and of the manual."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable

from bench.systems.process import ServerProcess, StartFailed, wait_until
from cluster.cluster import Cluster, Demo
from developer import build, interruption, servers

from . import install
from .certificates import make_certificates
from .endpoint import tls_endpoints
from .install import NotAvailable
from .kube_apiserver import Apiserver, Objects
from .one_address import PROGRAM
from .results import Mismatch, Results, expect, expect_true

NAME = "secured-hosts"
# The first release that checks certificates strictly.
PYTHON = ("python", "3.13")
PORT = 26379
TIMEOUT = 60.0
KUBERNETES_USER = re.compile(r'^sudo quorate cli (acl setuser kubernetes .*)$', re.MULTILINE)
PING = """
import socket, ssl, sys
host, port, ca, *identity = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
assert context.verify_flags & ssl.VERIFY_X509_STRICT
if identity:
    context.load_cert_chain(*identity)
with context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host) as tls:
    tls.sendall(b"PING\\r\\n")
    print(tls.recv(100).decode())
"""


def output(words: list[str], folder: str, **variables: str) -> str:
    """What a program has printed, also if it has failed."""
    done = subprocess.run(words, cwd=folder, env={**os.environ, **variables}, text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, timeout=TIMEOUT, check=False)
    return done.stdout.strip()


def strict_ping(folder: str, host: str, port: int, *files: str) -> None:
    reason = servers.install(*PYTHON)
    if reason:
        raise NotAvailable(reason)
    words = [servers.program(*PYTHON), "-c", PING, host, str(port), *files]
    expect(f"the reply with {files}", output(words, folder), "+PONG")


class Hosts:
    """The nodes of `quorate setup` at three loopback addresses, with the user of docs/etcd.md."""

    def __init__(self, folder: str, stack: contextlib.ExitStack):
        self.folder = os.path.join(folder, "cluster")
        self.hosts = [f"127.253.{os.getpid() % 256}.{node}" for node in (1, 2, 3)]
        self.urls = [f"https://{host}:2379" for host in self.hosts]
        subprocess.run([build.BINARY, "setup", self.folder, *self.hosts, "--etcd", f"--port={PORT}",
                        "--client=kubernetes", "--client=nobody"], check=True, capture_output=True)
        nodes = [self._start(os.path.join(self.folder, f"node{node}"), stack) for node in (1, 2, 3)]
        wait_until(lambda: "survives 1 failure" in self.quorate("status"), nodes, TIMEOUT)
        with open(os.path.join(build.REPOSITORY, "docs", "etcd.md"), encoding="utf-8") as page:
            [command] = KUBERNETES_USER.findall(page.read())
        expect(command, self.quorate("cli", *command.replace('"', "").split()), "OK")

    @staticmethod
    def _start(folder: str, stack: contextlib.ExitStack) -> ServerProcess:
        with open(os.path.join(folder, "quorate.toml"), "r+", encoding="utf-8") as file:
            settings = file.read().replace("/etc/quorate/", "")
            file.seek(0)
            file.truncate(file.write(settings))
        with interruption.deferred():
            command = [*PROGRAM, "serve", "--config=quorate.toml", "--data=data"]
            node = ServerProcess(command, folder, "node")
            stack.callback(node.end)
        return node

    def quorate(self, *words: str) -> str:
        return output([build.BINARY, *words], self.folder, QUORATE_CLIENT_CONFIG="client.toml")


def python_with_setup(folder: str, stack: contextlib.ExitStack) -> None:
    hosts = Hosts(folder, stack)
    strict_ping(hosts.folder, hosts.hosts[0], PORT, "ca.crt", "admin.crt", "admin.key")


def python_with_demo(folder: str, stack: contextlib.ExitStack) -> None:
    demo = stack.enter_context(Demo(build.BINARY, os.path.join(folder, "d"), ["--tls"]))
    demo.start()
    strict_ping(folder, "localhost", demo.nodes[0].client_port, "d/ca.crt")


def python_with_manual(folder: str, stack: contextlib.ExitStack) -> None:
    files = os.path.join(folder, "certificates")
    options = make_certificates(files)
    node = stack.enter_context(Cluster(build.BINARY, os.path.join(folder, "c"), 1, options=options))
    node.start()
    port = tls_endpoints(node.nodes, files)[0].port or 0
    strict_ping(files, "localhost", port, "ca.crt", "client.crt", "client.key")


def users_of_tools(folder: str, stack: contextlib.ExitStack) -> None:
    install.redis_tools()
    install.etcdctl()
    hosts = Hosts(folder, stack)

    def ask(user: str, *words: str) -> str:
        files = ["--cacert", "ca.crt", "--cert", f"clients/{user}.crt",
                 "--key", f"clients/{user}.key"]
        return output([words[0], *files, *words[1:]], hosts.folder, ETCDCTL_API="3")

    redis = ["redis-cli", "--tls", "-h", hosts.hosts[1], "-p", str(PORT)]
    etcd = ["etcdctl", "--endpoints", ",".join(hosts.urls)]
    for user, words, part in [
            ("kubernetes", [*redis, "set", "a", "b"], "OK"),
            ("kubernetes", [*redis, "flushall"], "NOPERM User kubernetes"),
            ("nobody", [*redis, "get", "a"], "NOAUTH"),
            ("kubernetes", [*etcd, "put", "a", "b"], "OK"),
            ("kubernetes", [*etcd, "endpoint", "health"], "is healthy"),
            ("kubernetes", [*etcd, "user", "list"], "permission denied"),
            ("nobody", [*etcd, "get", "a"], "user name is empty")]:
        found = ask(user, *words)
        expect_true(f"{user}: {words}: {found}", part in found)


def user_of_kubernetes(folder: str, stack: contextlib.ExitStack) -> None:
    """The API server writes, watches, compacts and uses leases in a cluster with a password."""
    program, hosts = install.kube_apiserver(), Hosts(folder, stack)
    for name, source in (("client", "clients/kubernetes"), ("node1", "node1/node")):
        for ending in (".crt", ".key"):
            shutil.copy(os.path.join(hosts.folder, source + ending),
                        os.path.join(hosts.folder, name + ending))
    apiserver = stack.enter_context(
        Apiserver(program, (hosts.urls, hosts.folder), folder, "--etcd-compaction-interval=1s"))
    apiserver.await_success("/api/v1/namespaces/default")
    objects = Objects("ConfigMap", 1, 100)
    watch = apiserver.send("GET", objects.path() + "?watch=1&fieldSelector=metadata.name=a")
    apiserver.send("POST", objects.path(), objects.body("a")).read()
    apiserver.send("DELETE", objects.path() + "/a").read()
    expect("events", [json.loads(watch.readline())["type"] for _ in range(2)], ["ADDED", "DELETED"])
    watch.close()
    event = {"metadata": {"name": "with-a-lease"}, "involvedObject": {"namespace": "default"}}
    apiserver.send("POST", "/api/v1/namespaces/default/events", json.dumps(event)).read()
    old = ["etcdctl", "--endpoints", hosts.urls[0], "--cacert=ca.crt", "--cert=client.crt",
           "--key=client.key", "get", "a", "--rev=2"]
    install.etcdctl()
    deadline = time.monotonic() + TIMEOUT
    while "has been compacted" not in output(old, hosts.folder, ETCDCTL_API="3"):
        expect_true("the API server does not compact the history", time.monotonic() < deadline)
        time.sleep(0.2)
    with open(os.path.join(folder, f"kube-apiserver-{apiserver.port}.log"), "rb") as log:
        denied = re.findall(rb".*(?:PermissionDenied|name is empty)", log.read())
    expect("denied requests", denied, [])


CHECKS: dict[str, Callable[[str, contextlib.ExitStack], None]] = {
    "Python 3.13 with quorate setup": python_with_setup,
    "Python 3.13 with quorate demo --tls": python_with_demo,
    "Python 3.13 with the manual's certificates": python_with_manual,
    "certificates are users of redis-cli, etcdctl": users_of_tools,
    "a certificate is the user of kube-apiserver": user_of_kubernetes,
}


def run(results: Results) -> None:
    """Runs each check with a cluster of its own."""
    for name, check in CHECKS.items():
        began, failures = time.monotonic(), []
        with contextlib.ExitStack() as stack:
            try:
                check(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-")), stack)
            except NotAvailable as error:
                results.skip(NAME, f"skipped: {error}")
                continue
            except (Mismatch, OSError, StartFailed, subprocess.SubprocessError) as error:
                failures.append(str(error))
        results.check(NAME, name, 1, failures, time.monotonic() - began)
