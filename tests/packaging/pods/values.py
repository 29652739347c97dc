"""Checks what the chart makes of valid and invalid values. This needs no Kubernetes."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from clients.install import NotAvailable
from clients.results import expect, expect_true
from developer import build, servers

from .namespace import CHART, as_options
from .ways import write_parent

HELM = ("kubernetes-helm", "4")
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
    ("fullnameOverride=1st", "fullnameOverride"),
    ("etcd.enabled=true shards=2 clientsUseClusterMode=true", "one shard"),
    ("settings.maxmemroy=1gb", "no setting maxmemroy"),
    ("settings.maxmemory=80%", "0 to 1048576g bytes"),
    ("settings.maxmemory=1.5", "0 to 1048576g bytes"),
    ("settings.value-bytes-max=0.5Gi", "64k to 64m"),
    ("settings.election-timeout=5", "50 to 60000"),
    ("settings.maxmemory-policy=lru", "allkeys-lru"),
    ("settings.leases=or", "true or false"),
]
ANTI_AFFINITY = "affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution"
# Values, and a part of their objects.
VALID = [
    ("nameOverride=cache", 'serviceName: "quorate-cache"'),
    ("fullnameOverride=cache", "1=tcp:cache-1."),
    ("global.imageRegistry=a.test image.registry=b.test image.tag=v", '"a.test/quorate:v"'),
    ("global.imageRegistry=a.test image.repository=b.test/q image.tag=v", '"b.test/q:v"'),
    ("global.imagePullSecrets[0]=a imagePullSecrets[0].name=b", '[{"name":"b"},{"name":"a"}]'),
    ("global.storageClass=fast", 'storageClassName: "fast"'),
    (f"{ANTI_AFFINITY}[0].weight=7", '"weight":50},{"weight":7}]'),
    ("topologySpreadConstraints[0].maxSkew=2", 'topologySpreadConstraints: [{"maxSkew":2}]'),
    ("podSecurityContext.runAsUser=", '"runAsNonRoot":true,"seccompProfile"'),
    ("securityContext.readOnlyRootFilesystem=false", '"readOnlyRootFilesystem":false'),
    ("podLabels.quorate/shard=x podLabels.z=y", '"quorate/shard":"0","z":"y"'),
    ("extraInitContainers[0].name=a extraContainers[0].name=b", "- name: a\n      containers:"),
    ("service.port=7000 service.nodePort=30001", "7000, targetPort: redis, nodePort: 30001"),
    ("settings.maxmemory=1.5Gi settings.heartbeat=1s settings.election-timeout=3S", '"1.5GiB"'),
    ("settings.io-threads=0 settings.maxmemory-policy=Volatile-Random", "QUORATE_IO_THREADS"),
    ("backup.url=s3://b/p serviceAccount.create=true", 'list, "s3://b/p/shard-0"'),
    ("backup.url=s3://b/p backup.secret=s prometheus.podMonitor=true", "replacement: expected"),
    ("restore.sources[0]=s3://b/p restore.secret=s", "mountPath: /s3"),
    ("restore.sources[0]=s3://b/p env.AWS_ROLE_ARN=r", "--if-empty"),
    ("recover=quorate-2", 'claimName: "data-quorate-2"'),
]
# Values with which the aliases `cache` and `queue` would share nodes, and a part of their error.
SHARED = [
    ("", "cache.fullnameOverride=shop"),
    ("cache.nameOverride=a queue.nameOverride=a", "the name shop-a."),
    ("cache.fullnameOverride=a queue.fullnameOverride=a", "queue.fullnameOverride=a"),
    ("cache.nameOverride=a queue.nameOverride=a-1", "the name shop-a-1."),
    ("queue.nameOverride=quorate", "the label app.kubernetes.io/name=quorate."),
]


def render(values: str, chart: str = CHART) -> "subprocess.CompletedProcess[str]":
    helm = servers.program(*HELM)
    line = f"{helm} template {os.path.basename(chart)} {chart} {as_options(values)}"
    return subprocess.run(line, shell=True, capture_output=True, text=True, check=False)


def check_dependencies() -> None:
    with tempfile.TemporaryDirectory() as folder:
        parent = write_parent(folder, CHART, ("cache", "jobQueue"))
        objects = render("cache.nameOverride=cache jobQueue.nameOverride=jobqueue", parent).stdout
        names = re.findall(r'^  name: "([^-"]*-?[^-"]*)', objects, re.MULTILINE)
        expect("names", set(names), {"shop-cache", "shop-jobqueue"})
        expect("selectors", set(re.findall(r'io/name: "(.*)"', objects)), {"cache", "jobqueue"})
        expect_true("a release that 0.5.0 may have rendered keeps its name",
                    "1=tcp:shop-1." in render("jobQueue.nameOverride=jobs", parent).stdout)


def names_of_clusters(values: str, chart: str) -> list[str]:
    return sorted(re.findall(r'serviceName: "(.*)"', render(values, chart).stdout))


def check_two_uses() -> None:
    with tempfile.TemporaryDirectory() as folder:
        parent = write_parent(folder, CHART, ("cache", "queue"))
        for values, part in SHARED:
            done = render(values, parent)
            expect_true(f"'{values}' is refused because of {part}: {done.stderr}",
                        done.returncode != 0 and part in done.stderr
                        and "cache.nameOverride" in done.stderr)
        expect("clusters after the advice for an existing release",
               names_of_clusters("cache.fullnameOverride=shop queue.nameOverride=queue", parent),
               ["shop", "shop-queue"])
        expect("clusters with one alias",
               names_of_clusters("", write_parent(folder, CHART, ("cache",))), ["shop"])


def check_sharded() -> None:
    two = "shards=2 clientsUseClusterMode=true"
    for values, is_set in (("image.tag=0.7.0", False), (f"{two} image.tag=0.7.0", True),
                           (f"{two} image.tag=0.6.0", False)):
        done = render(values)
        expect(f"'{values}' results in the setting sharded: {done.stderr}",
               (done.returncode, 'data: {sharded: "true"}' in done.stdout), (0, is_set))

    first_pods = [re.findall(r"quorate/pods\W+(\w+)", render(values).stdout)[0]
                  for values in ("", two)]
    expect("the pods of the first shard beside a second one", first_pods[1], first_pods[0])


def check_what_0_7_0_refuses() -> None:
    values = "settings.cluster-version-max=9 backup.url=s3://b/c backup.secret=s"
    for tag, is_set in (("0.6.0", False), ("0.7.0", False), ("v0.7.0", False), ("0.7.0-1", False),
                        ("0.8.0", True), ("0.10.0-rc1", True)):
        done = render(f"{values} image.tag={tag}")
        parts = ("QUORATE_CLUSTER_VERSION_MAX", "--alert-after=26h")
        found = [part in done.stdout for part in parts]
        expect(f"the tag {tag} gets the setting and the option: {done.stderr}",
               (done.returncode, found), (0, [is_set, is_set]))

    for tag, is_set in (("", True), ("latest", False), ("0.7", False), ("90c9d7b4", False)):
        done = render(f"{values} image.tag={tag}")
        expect(f"the tag '{tag}' gets the option: {done.stderr}",
               (done.returncode, "--alert-after=26h" in done.stdout), (0, is_set))


def check_table_of_settings() -> None:
    schema = json.loads(Path(CHART, "values.schema.json").read_bytes())
    reserved = schema["properties"]["settings"]["propertyNames"]["not"]["enum"]
    table = Path(CHART, "files", "settings.yaml").read_text("utf-8").splitlines()
    manual = Path(build.REPOSITORY, "docs", "configuration.md").read_text("utf-8")
    rows = re.findall(r"^\| `--([a-z-]+)` \| `\w+` \| (.*?) \|", manual, re.MULTILINE)
    missing = [name for name, valid in rows if name not in reserved
               and f"  {name}: {valid}" not in table and f"  {name}: any" not in table]
    expect_true(f"files/settings.yaml has {missing} as in the manual", bool(rows) and not missing)


def check_values() -> None:
    reason = servers.install(*HELM)
    if reason:
        raise NotAvailable(f"cannot install Helm: {reason}")

    check_dependencies()
    check_two_uses()
    check_sharded()
    check_what_0_7_0_refuses()
    check_table_of_settings()
    for values, part in VALID:
        done = render(values)
        expect_true(f"{values} results in {part}: {done.stderr}", part in done.stdout)
    for values, part in INVALID:
        done = render(values)
        expect_true(f"{values} is refused because of {part}: {done.stderr}",
                    done.returncode != 0 and part in done.stderr.partition("Error:")[2])
    done = render(EVERYTHING)
    expect("errors", done.stderr.partition("Error:")[2], "")
    expect("objects", set(re.findall(r"^kind: (\w+)", done.stdout, re.MULTILINE)),
           {"Service", "StatefulSet", "PodDisruptionBudget", "NetworkPolicy", "PodMonitor",
            "PrometheusRule", "Deployment", "Job", "Secret", "ConfigMap", "ServiceAccount", "Role",
            "RoleBinding"})
    expect_true("the objects are the same each time", render(EVERYTHING).stdout == done.stdout)
    expect_true("the image has a version", ":latest" not in done.stdout)
    for part in ("alert: QuorateNoLeader", '"s3://b/$$(x)/shard-1"', 'value: "false"'):
        expect_true(f"the objects contain {part}", part in done.stdout)
    with open(os.path.join(build.REPOSITORY, "Cargo.toml"), encoding="utf-8") as cargo, \
            open(os.path.join(CHART, "Chart.yaml"), encoding="utf-8") as chart:
        expect("appVersion", re.findall(r"^appVersion: (.*)", chart.read(), re.MULTILINE),
               re.findall(r'^version = "(.*)"', cargo.read(), re.MULTILINE))
