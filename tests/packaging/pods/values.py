"""Checks what the chart makes of valid and invalid values. This needs no Kubernetes."""

import os
import re
import subprocess

from clients.results import expect, expect_true
from developer import build

from .namespace import CHART, as_options
from .node import TOOLS

EVERYTHING = ("shards=2 clientsUseClusterMode=true tls.secret=tls usersSecret=users replicas=5 "
              "backup.url=s3://b/$(x) backup.secret=s3 prometheus.podMonitor=true spread=required "
              "prometheus.rules=true prometheus.labels.release=p settings.leases=false "
              "networkPolicy.clients[0].podSelector.matchLabels.app=shop image.pullSecrets[0]=r")
# Values, and a part of their error.
INVALID = [
    ("replicas=2", "replicas"),
    ("replicas=0", "replicas"),
    ("replica=3", "replica"),
    ("shards=0", "shards"),
    ("shards=2", "clientsUseClusterMode"),
    ("resources.limits.memory=512m", "memory"),
    ("resources.limits.memory=1Mi", "memory"),
    ("storage.size=ten", "size"),
    ("settings.bootstrap=true", "bootstrap"),
    ("settings.password=secret", "password"),
    ("tls.clientCertificates=yes", "clientCertificates"),
    ("usersSecret=No_Name", "usersSecret"),
    ("backup.url=/backup", "url"),
    ("backup.keep=7", "keep"),
    ("backup.url=s3://b/p", "backup.secret"),
    ("restore.sources[0]=s3://b/p", "restore.secret"),
    ("restore.until=14:30", "restore.sources"),
    ("restore.sources[0]=s3://b/p restore.sources[1]=s3://b/q restore.secret=s", "each shard"),
    ("restore.sources[0]=s3://b/p/shard-0 restore.secret=s backup.url=s3://b/p/ backup.secret=s",
     "another backup.url"),
    ("recover=other-0", "must name a pod"),
]


def render(values: str) -> "subprocess.CompletedProcess[str]":
    line = f"{TOOLS}/bin/helm template quorate {CHART} {as_options(values)}"
    return subprocess.run(line, shell=True, capture_output=True, text=True, check=False)


def check_values() -> None:
    for values, part in INVALID:
        done = render(values)
        expect_true(f"{values} is refused because of {part}: {done.stderr}",
                    done.returncode != 0 and part in done.stderr.partition("Error:")[2])
    done = render(EVERYTHING)
    expect("errors", done.stderr.partition("Error:")[2], "")
    expect("objects", set(re.findall(r"^kind: (\w+)", done.stdout, re.MULTILINE)),
           {"Service", "StatefulSet", "PodDisruptionBudget", "NetworkPolicy", "PodMonitor",
            "PrometheusRule", "Deployment", "Job", "Secret"})
    for part in ("alert: QuorateNoLeader", '"s3://b/$$(x)/shard-1"', 'value: "false"'):
        expect_true(f"the objects contain {part}", part in done.stdout)
    with open(os.path.join(build.REPOSITORY, "Cargo.toml"), encoding="utf-8") as cargo, \
            open(os.path.join(CHART, "Chart.yaml"), encoding="utf-8") as chart:
        expect("appVersion", re.findall(r"^appVersion: (.*)", chart.read(), re.MULTILINE),
               re.findall(r'^version = "(.*)"', cargo.read(), re.MULTILINE))
