"""The HTTP port of a node."""

import os
import re
import urllib.request
from typing import Dict, List, Pattern

from cluster.cluster import Node

HTTP_PORT = re.compile(r"listening for HTTP at tcp:127\.0\.0\.1:(\d+)")
ETCD_PORT = re.compile(r"listening for [^\n]*etcd[^\n]* at tcp:127\.0\.0\.1:(\d+)")
SAMPLE = re.compile(r"^([a-z_]+)(\{[^}]*\})? (\S+)$", re.MULTILINE)


def http_ports(nodes: List[Node], line: Pattern[str] = HTTP_PORT) -> List[int]:
    """The port of each node. The operating system has chosen it."""
    found = []
    for node in nodes:
        log = os.path.splitext(node.client_socket)[0] + ".log"
        with open(log, encoding="utf-8", errors="replace") as text:
            found.append(int(line.findall(text.read())[-1]))
    return found


def get(port: int, path: str) -> str:
    with urllib.request.urlopen("http://127.0.0.1:%d%s" % (port, path), timeout=10) as response:
        return response.read().decode()


def samples(text: str) -> Dict[str, float]:
    """The samples in the text format of Prometheus, by name and labels."""
    return {name + labels: float(value) for name, labels, value in SAMPLE.findall(text)}
