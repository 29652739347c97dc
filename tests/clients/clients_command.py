"""`run.py clients`: tests real Redis clients with every node of a cluster."""

import argparse
import os
import tempfile
import time
from typing import Callable, Dict, List

from cluster.cluster import Cluster, StartFailed
from cluster.resp import Connection
from developer import build
from developer.command_options import (EXIT_FAILED, EXIT_PASSED, BuildFailed, Parser, UsageError,
                                       at_least)

from . import (control_plane, etcd_administration, etcd_failover, etcdctl, examples, failover,
               haproxy, install, kube_apiserver, kubernetes, raw_protocol,
               redis_benchmark, redis_tools, scripts, secured_hosts, sentinel, single_server)
from .certificates import make_certificates
from .endpoint import PASSWORD, USER, Endpoint, endpoints, etcd_endpoints, tls_endpoints
from .install import NotAvailable
from .results import Results

DESCRIPTION = """\
Starts a cluster of three nodes, and tests real Redis clients with each node over TCP, TLS and Unix
sockets. Missing clients are installed: redis-tools with apt-get (as root), the others in
target/clients. Clients that cannot be installed are skipped with a message.

`applications` stands for released applications such as Celery. Each of them runs with a follower or
a learner of its own cluster while leaders crash and freeze, or behind HAProxy in rolling restarts.

`haproxy` stands for clients behind the packaged HAProxy, while the leader fails.

`single-server` stands for programs that ask what the server is, or count its clients. Behind
HAProxy, while leaders are killed, they must give the same answers as with one Redis.

`etcd-administration` stands for commands of etcdctl that change members, the leader or users.

`etcd-failover` stands for clients of the etcd port, while leaders are killed and restarted.

`kubernetes` stands for a program that behaves like ten kube-apiservers, while nodes fail, and for
the same program with etcd.

`kube-apiserver` stands for the real program, which starts with 200 MB of Secrets, and with 30,000
ConfigMaps. It is installed with micromamba.

`control-plane` stands for two kube-apiservers, kube-controller-manager and kube-scheduler, with 300
pods and 30,000 ConfigMaps, while nodes fail and restart. They are installed with micromamba.

`secured-hosts` stands for Python 3.13 with all certificates that quorate or its manual creates, and
for redis-cli, etcdctl and kube-apiserver with certificates as users.
"""


def run_raw(results: Results, found: List[Endpoint]) -> None:
    results.run("raw protocol", found, raw_protocol.CHECKS)
    results.run("raw protocol", found, [raw_protocol.everywhere(found)])


def run_redis_cli(results: Results, found: List[Endpoint]) -> None:
    install.redis_tools()
    results.run("redis-cli", found, redis_tools.CHECKS)


def run_quorate_cli(results: Results, found: List[Endpoint]) -> None:
    results.run("quorate cli", found[:1], [redis_tools.status_of(found)])
    install.redis_tools()
    results.run("quorate cli", found, redis_tools.QUORATE_CLI)


def run_redis_benchmark(results: Results, found: List[Endpoint]) -> None:
    install.redis_tools()
    results.run("redis-benchmark", found, redis_benchmark.CHECKS)


CLIENTS: Dict[str, Callable[[Results, List[Endpoint]], None]] = {
    "raw": run_raw,
    "redis-cli": run_redis_cli,
    "quorate-cli": run_quorate_cli,
    "redis-benchmark": run_redis_benchmark,
    "redis-py": scripts.run_redis_py,
    "ioredis": scripts.run_ioredis,
    "node-redis": scripts.run_node_redis,
    "redis-crate": scripts.run_redis_crate,
    "etcd3gw": scripts.run_etcd3gw,
    "tooz": scripts.run_tooz,
    "etcdctl": etcdctl.run,
    "etcd3-py": scripts.run_etcd3_py,
    "etcd3-js": scripts.run_etcd3_js,
    "etcd-client": scripts.run_etcd_client,
}

INSTALLERS: Dict[str, Callable[[], object]] = {
    **failover.APPLICATIONS,
    "redis-cli": install.redis_tools,
    "redis-py": install.redis_py,
    "ioredis": install.ioredis,
    "node-redis": install.node_redis,
    "redis-crate": install.redis_crate,
    "etcd3gw": install.etcd3gw,
    "tooz": install.tooz,
    "etcdctl": install.etcdctl,
    "etcd3-py": install.etcd3_py,
    "etcd3-js": install.etcd3_js,
    "etcd-client": install.etcd_client,
    "single-server": single_server.install,
    "kube-apiserver": install.kube_apiserver,
    "control-plane": install.kube_apiserver,
}

# Checks that use all nodes at once, so they are not run for each address.
WITH_ALL_NODES: Dict[str, Callable[[Results, Cluster], None]] = {
    "examples": examples.run,
    "sentinel": sentinel.run,
}

# For checks that expect no error. With the defaults, a busy machine causes elections and timeouts.
LONG_TIMEOUTS = ["--election-timeout", "10000", "--heartbeat", "100"]

NAMES = [*CLIENTS, *WITH_ALL_NODES]
APPLICATIONS = "applications"
# Each of these has its own cluster, whose nodes fail or change.
WITH_FAILURES = {"haproxy": haproxy.run, "single-server": single_server.run,
                 "etcd-administration": etcd_administration.run,
                 "etcd-failover": etcd_failover.run, "kubernetes": kubernetes.run,
                 "kube-apiserver": kube_apiserver.run, "control-plane": control_plane.run,
                 "secured-hosts": secured_hosts.run}


def parser() -> Parser:
    made = Parser(prog="run.py clients", description=DESCRIPTION,
                  epilog="exit status: 0 all passed, 1 a check failed or a node exited, 64 invalid "
                  "arguments", formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("clients", metavar="CLIENT", nargs="*",
                      help="%s (default: all of these); %s; %s, or one of them: %s" % (
                          ", ".join(NAMES), ", ".join(WITH_FAILURES), APPLICATIONS,
                          ", ".join(failover.APPLICATIONS)))
    made.add_argument("--through", choices=failover.WAYS, default="follower",
                      help="how applications reach the cluster (default: follower); at a busy "
                      "node, commands and scripts of 10 s take the place of failures")
    made.add_argument("--failures", type=at_least(1), default=1, metavar="N",
                      help="for applications: N crashes and N freezes of the leader, or N rolling "
                      "restarts (default: 1)")
    made.add_argument("--require", action="store_true",
                      help="fail if a client cannot be installed")
    made.add_argument("--quick", action="store_true",
                      help="test redis-cli, redis-py, ioredis and the redis crate with one address "
                      "of each node instead of three")
    made.add_argument("--install", action="store_true",
                      help="only install the clients")
    return made


# The clients that are also run with TLS.
WITH_TLS = ["redis-cli", "redis-py", "ioredis", "redis-crate"]

# The clients of the etcd port.
WITH_ETCD_PORT = ["etcd3gw", "tooz", "etcdctl", "etcd3-py", "etcd3-js", "etcd-client"]


def run(names: List[str], cluster: Cluster, certificates: str, is_quick: bool,
        results: Results) -> None:
    """Runs the clients one after the other, because they share the cores with the nodes."""
    found = endpoints(cluster.nodes)
    with Connection(cluster.nodes[0].client_socket) as connection:
        # Enough permissions for the checks, but not those of an administrator.
        connection.ask("ACL", "SETUSER", USER, "on", ">" + PASSWORD, "~*", "&*", "+@all",
                       "-acl", "-raft.remove")
    tls = tls_endpoints(cluster.nodes, certificates)
    # Each node has two addresses in `found`: the first over TCP, the second over a Unix socket.
    with_tls = [found[0], found[3], tls[2]] if is_quick else found + tls
    for name in names:
        try:
            if name in WITH_ALL_NODES:
                WITH_ALL_NODES[name](results, cluster)
            elif name in WITH_ETCD_PORT:
                ports = etcd_endpoints(cluster.nodes)
                CLIENTS[name](results, ports[-1:] if is_quick else ports)
            else:
                CLIENTS[name](results, with_tls if name in WITH_TLS else found)
        except NotAvailable as error:
            results.skip(name, "skipped: %s" % error)
        for report in cluster.exits():
            results.check(name, "all nodes are running", 1, [report], 0.0)


def install_all(names: List[str]) -> int:
    """Installs these clients. Those that are not available are skipped when they are tested."""
    for name in names:
        try:
            if name in INSTALLERS:
                INSTALLERS[name]()
        except NotAvailable as error:
            print("%s is not available: %s" % (name, error))
    return EXIT_PASSED


def chosen(words: List[str]) -> List[str]:
    """The names of the clients and applications to test."""
    names = []
    for word in words:
        known = [*NAMES, *WITH_FAILURES, APPLICATIONS, *failover.APPLICATIONS]
        if word not in known:
            raise UsageError("unknown client %s, must be one of %s" % (
                word, ", ".join(known)))
        names += failover.APPLICATIONS if word == APPLICATIONS else [word]
    return names or NAMES


def run_clients(names: List[str], options: List[str], is_quick: bool, results: Results) -> None:
    """Runs clients with one cluster, whose nodes have these options."""
    with tempfile.TemporaryDirectory(prefix="quorate-") as holder:
        certificates = os.path.join(holder, "certificates")
        settings = make_certificates(certificates) + ["--etcd", "tcp:127.0.0.1:0"]
        with Cluster(build.BINARY, os.path.join(holder, "c"), nodes=3,
                     options=settings + options) as cluster:
            cluster.start()
            run(names, cluster, certificates, is_quick, results)


def main(arguments: List[str]) -> int:
    options = parser().parse_args(arguments)
    names = chosen(options.clients)
    if options.install:
        return install_all(names)
    if build.build_if_needed() != 0:
        raise BuildFailed()
    began = time.monotonic()
    results = Results()
    clients = [name for name in names if name in NAMES]
    try:
        without_failovers = [name for name in clients if name != "sentinel"]
        if without_failovers:
            run_clients(without_failovers, LONG_TIMEOUTS, options.quick, results)
        if "sentinel" in clients:
            run_clients(["sentinel"], [], options.quick, results)
    except StartFailed as error:
        print("run.py clients: the cluster did not start: %s" % error)
        return EXIT_FAILED
    for name in names:
        if name in failover.APPLICATIONS:
            failover.run(results, name, options.through, options.failures)
        elif name in WITH_FAILURES:
            WITH_FAILURES[name](results)
    print("%d checks passed, %d failed, %d clients skipped, %.1f s" % (
        results.passed, results.failed, len(results.skipped), time.monotonic() - began))
    is_failed = results.failed > 0 or (options.require and results.skipped)
    return EXIT_FAILED if is_failed else EXIT_PASSED
