"""Tools that read INFO: redis_exporter and redis-cli --stat."""

import os
import pty
import re
import subprocess
import time
from typing import Any, Dict

from clients.results import expect, expect_true
from cluster.cluster import Node
from cluster.ports import find_ports
from cluster.resp import Connection

from .http_port import get, samples

TIMEOUT = 30.0


def info(node: Node) -> Dict[str, Any]:
    with Connection(node.client_socket, 5.0) as connection:
        return connection.info()


def check_exporter(node: Node) -> None:
    """redis_exporter reports the values of INFO."""
    port = find_ports(1)
    process = subprocess.Popen(
        ["prometheus-redis-exporter", "-redis.addr", "redis://127.0.0.1:%d" % node.client_port,
         "-web.listen-address", "127.0.0.1:%d" % port],
        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + TIMEOUT
        found: Dict[str, float] = {}
        while not found and time.monotonic() < deadline:
            try:
                found = samples(get(port, "/metrics"))
            except OSError:
                time.sleep(0.1)
    finally:
        process.terminate()
        process.wait()
    expect("redis_up", found.get("redis_up"), 1.0)
    fields = info(node)
    keys = int(re.match(r"keys=(\d+)", fields["db0"]).group(1))
    expect("redis_db_keys", found.get('redis_db_keys{db="db0"}'), float(keys))
    for name in ("redis_commands_processed_total", "redis_connections_received_total",
                 "redis_net_input_bytes_total", "redis_memory_used_bytes",
                 "redis_cpu_user_seconds_total", "redis_connected_clients",
                 'redis_commands_total{cmd="set"}'):
        expect_true("%s is %s" % (name, found.get(name)), found.get(name, 0.0) > 0)
    expect("errors", found.get("redis_exporter_last_scrape_error{err=\"\"}"), 0.0)


def check_stat(node: Node) -> None:
    """redis-cli --stat shows keys, memory, clients, and the number of requests."""
    with Connection(node.client_socket, 10.0) as connection:
        connection.ask("SET", "key", "value")  # The load may not have written it yet.
    controller, terminal = pty.openpty()
    process = subprocess.Popen(["redis-cli", "-p", str(node.client_port), "-i", "0.1", "--stat"],
                               stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal)
    os.close(terminal)
    text = b""
    while text.count(b"\n") < 5:
        text += os.read(controller, 4096)
    process.terminate()
    process.wait()
    os.close(controller)
    row = re.search(rb"\n(\d+) +(\S+)[BKM] +(\d+) +(\d+) +(\d+) \(\+\d+\) +(\d+)", text)
    expect_true("a row of numbers: %r" % text, row is not None)
    keys = int(re.match(r"keys=(\d+)", info(node)["db0"]).group(1))
    expect("keys", int(row.group(1)), keys)
    expect("blocked clients", int(row.group(4)), 0)
    expect_true("clients and requests: %r" % row.group(0),
                min(int(row.group(3)), int(row.group(5)), int(row.group(6))) > 0)
