"""Runs client programs in other languages, once for each address.

The arguments are an address (tcp:HOST:PORT, tls:HOST:PORT or unix:PATH) and a prefix for all keys.
For TLS, the variable CERTIFICATES is the directory with ca.crt, client.crt and client.key. The
program prints `ok NAME` or `FAILED NAME: WHY` for each check, and exits with status 0 if all
checks were run.
"""

import os
import subprocess
import time
from typing import Dict, List

from .endpoint import Endpoint
from .install import (HERE, etcd3_js, etcd3_py, etcd3gw, etcd_client, ioredis, node_redis,
                      redis_crate, redis_py, tooz)
from .results import Results

TIMEOUT = 120.0


def parse(output: str) -> Dict[str, str]:
    """The checks by name, each with its error, or an empty string if it passed."""
    outcomes = {}
    for line in output.splitlines():
        if line.startswith("ok "):
            outcomes[line[len("ok "):]] = ""
        elif line.startswith("FAILED "):
            name, _, why = line[len("FAILED "):].partition(": ")
            outcomes[name] = why or "no reason given"
    return outcomes


def run_at(endpoint: Endpoint, command: List[str], environment: Dict[str, str]) -> Dict[str, str]:
    """Runs a program with one address. If it does not complete, this is a failed check."""
    environment = dict(environment, CERTIFICATES=endpoint.certificates or "")
    try:
        done = subprocess.run(
            command + [endpoint.text, endpoint.key], env=dict(os.environ, **environment),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            timeout=TIMEOUT, check=False)
    except subprocess.TimeoutExpired as error:
        outcomes = parse((error.stdout or b"").decode("utf-8", "replace"))
        outcomes["runs through"] = "not within %d seconds" % TIMEOUT
        return outcomes
    outcomes = parse(done.stdout.decode("utf-8", "replace"))
    last = done.stderr.decode("utf-8", "replace").strip().splitlines()[-1:] or [""]
    outcomes["runs through"] = "" if done.returncode == 0 else "status %d: %s" % (
        done.returncode, last[0])
    return outcomes


def run_everywhere(results: Results, client: str, endpoints: List[Endpoint], command: List[str],
                   environment: Dict[str, str]) -> None:
    began = time.monotonic()
    outcomes = {endpoint.name: run_at(endpoint, command, environment) for endpoint in endpoints}
    results.merge(client, outcomes, time.monotonic() - began)


def run_redis_py(results: Results, endpoints: List[Endpoint]) -> None:
    command = [redis_py(), "-B", os.path.join(HERE, "redis_py", "check.py")]
    run_everywhere(results, "redis-py", endpoints, command, {})


def run_etcd3gw(results: Results, endpoints: List[Endpoint]) -> None:
    command = [etcd3gw(), "-B", os.path.join(HERE, "etcd3gw", "check.py")]
    run_everywhere(results, "etcd3gw", endpoints, command, {})


def run_etcd3_py(results: Results, endpoints: List[Endpoint]) -> None:
    command = [etcd3_py(), "-B", os.path.join(HERE, "etcd3_py", "check.py")]
    run_everywhere(results, "etcd3-py", endpoints, command, {})


def run_etcd3_js(results: Results, endpoints: List[Endpoint]) -> None:
    modules = os.path.join(etcd3_js(), "node_modules")
    command = ["node", os.path.join(HERE, "etcd3_js", "check.js")]
    run_everywhere(results, "etcd3-js", endpoints, command, {"NODE_PATH": modules})


def run_etcd_client(results: Results, endpoints: List[Endpoint]) -> None:
    run_everywhere(results, "etcd-client", endpoints, [etcd_client()], {})


def run_tooz(results: Results, endpoints: List[Endpoint]) -> None:
    command = [tooz(), "-B", os.path.join(HERE, "tooz", "check.py")]
    run_everywhere(results, "tooz", endpoints, command, {})


def run_ioredis(results: Results, endpoints: List[Endpoint]) -> None:
    modules = os.path.join(ioredis(), "node_modules")
    command = ["node", os.path.join(HERE, "ioredis", "check.js")]
    run_everywhere(results, "ioredis", endpoints, command, {"NODE_PATH": modules})


def run_node_redis(results: Results, endpoints: List[Endpoint]) -> None:
    modules = os.path.join(node_redis(), "node_modules")
    command = ["node", os.path.join(HERE, "node_redis", "check.js")]
    run_everywhere(results, "node-redis", endpoints, command, {"NODE_PATH": modules})


def run_redis_crate(results: Results, endpoints: List[Endpoint]) -> None:
    run_everywhere(results, "redis crate", endpoints, [redis_crate()], {})
