"""What an administrator does with the chart, and what happens to it, while a client writes."""

import contextlib
import itertools
import json
import os
import re
import socket
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Callable, Optional

from clients.results import expect, expect_true
from developer import build, last_release

from .namespace import CHART, SMALL, Namespace
from .node import ADDRESS, SECONDS_MAX, TOOLS, wait_for
from .spread import spread
from .ways import NO_MAJORITY_YET, Rendered
from .writer import Client, Writer

TWO_SHARDS = "shards=2 clientsUseClusterMode=true"
# Scenarios run at the same time, so each has its own.
S3_PORTS = itertools.count(9000)


@contextlib.contextmanager
def writing(namespace: Namespace,
            tls: Optional[ssl.SSLContext] = None) -> Iterator[tuple[Writer, Client]]:
    """Yields a running writer and another client. At the end, writes must work, and none may be
    lost.
    """
    writer, client = Writer(Client(namespace, tls)), Client(namespace, tls)
    writer.start()
    try:
        writer.await_writes()
        yield writer, client
        writer.await_writes()
        writer.stop()
        writer.check(client)
    finally:
        writer.stop()
        client.close()
    print(f"      {namespace.name}: {len(writer.acknowledged)} writes; "
          f"longest pause {writer.longest_pause:.1f} s; errors: {dict(writer.errors)}", flush=True)


def voters(client: Client) -> int:
    return str(client.insist("RAFT.MEMBERS")).count("voter")


def await_voters(namespace: Namespace, client: Client, count: int) -> None:
    namespace.await_ready(count)
    wait_for(f"there are {count} voters", lambda: voters(client) == count)


def expect_majority_kept(writer: Writer) -> None:
    failures = {error for error in writer.errors if error in ("CLUSTERDOWN", "UNCERTAIN")}
    expect("errors of a cluster without a majority", failures, set())


def expect_refusal(namespace: Namespace, values: str, cause: str) -> None:
    pods = namespace.ready_pods()
    is_done, output = namespace.begin(values)
    output += namespace.attempt(f"kubectl logs job/{namespace.prefix}-check")[1]
    expect_true(f"{values} is refused because of {cause}: {output}",
                not is_done and cause in output.lower())
    expect("pods", namespace.ready_pods(), pods)


def secrets(namespace: Namespace) -> list[str]:
    return [namespace.secret(key) for key in ("password", "peer-secret")]


def upgrade(namespace: Namespace) -> None:
    namespace.follow_manual("Install on Kubernetes")
    first = secrets(namespace)
    with writing(namespace) as (writer, client):
        changes: list[tuple[Callable[[], None], bytes]] = [
            (lambda: namespace.upgrade("settings.maxmemory=512Mi"), b"536870912"),
            (lambda: namespace.roll_back(1), b"0")]
        for change, maxmemory in changes:
            before = namespace.ready_pods()
            change()
            after = namespace.ready_pods()
            expect("new pods", len(set(after.values()) - set(before.values())), 3)
            expect("maxmemory", client.insist("CONFIG", "GET", "maxmemory")[1], maxmemory)
        expect("secrets", secrets(namespace), first)
        expect_refusal(namespace, "settings.nonsense=1", "nonsense")
        expect_refusal(namespace, "settings.heartbeat=1s", "heartbeat")
        # An update stops at the first node that does not start.
        namespace.begin("settings.nonsense=1 skipUpgradeChecks=true")
        namespace.await_log(namespace.pod(2), "QUORATE_NONSENSE")
        writer.await_writes()
        namespace.roll_back_crashing_pod(1)
        expect("old pods", len(set(namespace.ready_pods().values()) & set(after.values())), 2)
        expect_majority_kept(writer)


def pod_down(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        namespace.run(f"kubectl set image pod/{namespace.pod(0)} quorate=pause:latest")
        namespace.run(f"kubectl wait statefulset/{namespace.prefix} --timeout {SECONDS_MAX}s "
                      "--for 'jsonpath={.status.readyReplicas}=2'")
        expect_refusal(namespace, "podAnnotations.restart=now", "would cost the majority")
        is_done, output = namespace.begin("service.annotations.note=new")
        expect_true(f"a change without a restart is accepted: {output}", is_done)
        writer.await_writes()
        namespace.run(f"kubectl delete pod --now {namespace.pod(0)}")
        await_voters(namespace, client, 3)
        expect_majority_kept(writer)


def cluster_version(client: Client) -> int:
    return int(re.findall(rb"\ncluster_version:(\d+)", client.insist("INFO"))[0])


def from_last_release(namespace: Namespace) -> None:
    namespace.run(f"mkdir old; git -C {build.REPOSITORY} archive {last_release.COMMIT} packaging | "
                  "tar -x -C old")
    namespace.use_chart(os.path.join(namespace.folder, "old", "packaging", "helm", "quorate"))
    namespace.prefix = namespace.release
    namespace.install("image.repository=last-release")
    names = "kubectl get statefulset,service,pvc -o custom-columns=:metadata.name,:metadata.uid"
    before = namespace.run(names), secrets(namespace)
    namespace.use_chart(CHART)
    with writing(namespace) as (writer, client):
        version = cluster_version(client)
        if not isinstance(namespace, Rendered):
            expect_refusal(namespace, "fullnameOverride=other", "empty volumes")
            plan = namespace.helm("upgrade --dry-run=server", "image.repository=last-release")
            expect_true("the tag stays", "last-release:latest" in namespace.run(plan))
        namespace.upgrade("image.repository=quorate")
        await_voters(namespace, client, 3)
        expect("objects and secrets", (namespace.run(names), secrets(namespace)), before)
        expect_majority_kept(writer)
        wait_for("the cluster version has increased", lambda: cluster_version(client) > version)
        namespace.lose_volumes(namespace.pod(0))
        await_voters(namespace, client, 3)
    reinstall(namespace, writer)


def custom(namespace: Namespace) -> None:
    """Another user id, only IPv6, the etcd port, and what else the values add to the pods."""
    namespace.install(
        "podSecurityContext.runAsUser=1001 podSecurityContext.runAsGroup= "
        "podSecurityContext.fsGroup=1002 service.ipFamilies[0]=IPv6 commonLabels.team=a")
    with writing(namespace) as (writer, client):
        namespace.upgrade(
            "etcd.enabled=true serviceAccount.create=true env.QUORATE_MAXMEMORY=50000000 "
            "extraVolumes[0].name=more extraVolumes[0].emptyDir.medium=Memory podLabels.tier=b "
            "extraVolumeMounts[0].name=more extraVolumeMounts[0].mountPath=/more")
        expect("maxmemory", client.insist("CONFIG", "GET", "maxmemory")[1], b"50000000")
        namespace.run(f"kubectl exec {namespace.pod(0)} -- /quorate backup /more/backup")
        nodes = namespace.get("pods -l team=a,tier=b,app.kubernetes.io/component=node")
        specs = [pod["spec"] for pod in nodes["items"]]
        expect("accounts and users",
               {(it["serviceAccountName"], it["securityContext"]["runAsUser"]) for it in specs},
               {(namespace.prefix, 1001)})
        for service in (namespace.prefix, namespace.pod(1)):
            url = f"http://[{namespace.address(service)}]:2379/health"
            expect(url, http_status(url), 200)
        expect_majority_kept(writer)


def evict(namespace: Namespace, pod: str) -> tuple[bool, str]:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/{namespace.name}/pods/{pod}/eviction"
    return namespace.attempt(f"kubectl create --raw {path} -f -", json.dumps(eviction))


def scale(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        for count in (5, 3):
            namespace.upgrade(f"replicas={count}")
            await_voters(namespace, client, count)
        writer.errors.clear()
        wait_for("an eviction is allowed", lambda: evict(namespace, namespace.pod(0))[0])
        expect_true("a second eviction is refused",
                    "disruption budget" in evict(namespace, namespace.pod(1))[1])
        await_voters(namespace, client, 3)
        expect_majority_kept(writer)
        # The removed nodes return with their old volumes.
        for revision, count in ((2, 5), (1, 3)):
            namespace.roll_back(revision)
            await_voters(namespace, client, count)


def one_node(namespace: Namespace) -> None:
    """The second time, the added nodes have their old volumes."""
    namespace.install("replicas=1 admissionPolicy=true")
    with writing(namespace) as (writer, client):
        for count in (3, 1, 3):
            if count == 1 and isinstance(namespace, Rendered):
                output = namespace.begin("replicas=1")[1]
                expect_true(f"the pods wait for the Job: {output}", NO_MAJORITY_YET in output)
            namespace.upgrade(f"replicas={count}")
            await_voters(namespace, client, count)
            writer.await_writes()


def lost_volume(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        # In the end, no node has its first volume.
        for pod in map(namespace.pod, range(3)):
            namespace.lose_volumes(pod)
            await_voters(namespace, client, 3)
            writer.await_writes()


def all_pods(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        for option in ("", "--now"):
            namespace.run(f"kubectl delete pod --all {option}")
            await_voters(namespace, client, 3)
            writer.await_writes()
    reinstall(namespace, writer)


def reinstall(namespace: Namespace, writer: Writer) -> None:
    namespace.uninstall()
    namespace.run("kubectl delete pod --all")
    namespace.install()
    with writing(namespace) as (_, client):
        writer.check(client)


def change_password(namespace: Namespace, writer: Writer, client: Client) -> None:
    namespace.follow_manual("Passwords and users")
    client.password = writer.client.password = namespace.secret("password")
    wait_for("the new password is valid", lambda: client.accepts("default", client.password))


def secret(namespace: Namespace) -> None:
    namespace.set_secret("users", {"users.acl": "user shop on >a ~* +@all\nuser mail on >b\n"})
    namespace.install("usersSecret=users")
    with writing(namespace) as (writer, client):
        first, pods = client.password, namespace.ready_pods()
        wait_for("the users exist", lambda: client.accepts("mail", "b"))
        namespace.set_secret("users", {"users.acl": "user shop on >c ~* +@all\n"})
        change_password(namespace, writer, client)
        wait_for("the users have changed", lambda: client.accepts("shop", "c"))
        revoked = [("default", first), ("shop", "a"), ("mail", "b")]
        expect("valid old logins", [login for login in revoked if client.accepts(*login)], [])
        expect("pods", namespace.ready_pods(), pods)
        wait_for("status works", lambda: namespace.attempt(
            f"kubectl exec {namespace.pod(0)} -- /quorate status")[0])
        # Neither new nodes nor a rollback undo a change.
        client.insist("ACL", "SETUSER", "default", ">by-hand")
        namespace.upgrade("podAnnotations.restart=now")
        namespace.lose_volumes(namespace.pod(1))
        await_voters(namespace, client, 3)
        namespace.roll_back(1)
        expect("the password of ACL SETUSER, and the first one",
               [client.accepts("default", it) for it in ("by-hand", first)], [True, False])


def slot_owners(client: Client) -> int:
    return len({slots[2][2] for slots in client.insist("CLUSTER", "SLOTS")})


def shard(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        namespace.upgrade(TWO_SHARDS)
        expect("shards with slots", slot_owners(client), 2)
        change_password(namespace, writer, client)
        namespace.run("kubectl delete pod --all --now")
        namespace.await_ready(6)
        writer.await_writes()
        writer.check(client)
        namespace.roll_back(1)
        namespace.await_ready(3)
        expect_true("the cluster has no shards", "no shards" in namespace.run(
            f"kubectl exec {namespace.pod(0)} -- /quorate shard list"))


@contextlib.contextmanager
def s3_server(namespace: Namespace) -> Iterator[dict[str, str]]:
    """It listens only in the network of the node. Yields the content of the Secret `s3`."""
    port = next(S3_PORTS)
    access = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
              "AWS_REGION": "us-east-1", "AWS_ENDPOINT_URL": f"http://{ADDRESS}:{port}"}

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((ADDRESS, port)) == 0

    os.makedirs(os.path.join(namespace.folder, "s3", "bucket"))
    words = [os.path.join(TOOLS, "bin", "rclone"), "serve", "s3", "s3", "--quiet", "--addr",
             f"{ADDRESS}:{port}", "--auth-key", "key,secret"]
    with subprocess.Popen(words, cwd=namespace.folder, env=namespace.environment,
                          stderr=subprocess.DEVNULL) as server:
        try:
            wait_for("the S3 server listens", listens)
            namespace.set_secret("s3", access)
            yield access
        finally:
            server.terminate()


def await_archives(namespace: Namespace, client: Client, prefix: str, shards: int) -> None:
    """Waits until the archives have all writes so far."""
    # The first key is in the last half of the slots, and the second one in the first half.
    keys = ["{a}" + prefix, "{b}" + prefix]

    def has_keys(number: int) -> bool:
        # They are written again, because an archive lists no write from before its base backup.
        for key in keys:
            client.insist("SET", key, 1)
        line = (f"kubectl exec deployment/{namespace.prefix}-backup -- /quorate archive list "
                f"s3://bucket/{prefix}/shard-{number}")
        listed = namespace.attempt(line)[1]
        return any(key in listed for key in keys)

    wait_for("the archives are up to date", lambda: all(map(has_keys, range(shards))))


def restore(namespace: Namespace, shards: int = 1) -> None:
    size = TWO_SHARDS if shards > 1 else ""
    sources = " ".join(f"restore.sources[{number}]=s3://bucket/old/shard-{number}"
                       for number in range(shards))
    values = f"{size} {sources} restore.secret=s3 backup.url=s3://bucket/new backup.secret=s3"
    with s3_server(namespace) as access:
        namespace.install(f"{size} backup.url=s3://bucket/old backup.secret=s3")
        with writing(namespace) as (archived, client):
            # The archiver must connect again, with the new password.
            change_password(namespace, archived, client)
            namespace.run(f"kubectl delete pod {namespace.pod(0)}")
            namespace.await_ready(3 * shards)
        await_archives(namespace, client, "old", shards)
        client.close()
        namespace.uninstall()
        namespace.run("kubectl delete pod --all --now; kubectl delete pvc --all; "
                      f"kubectl delete secret --ignore-not-found {namespace.prefix}")
        if shards == 1:
            # No cluster starts as long as the source cannot be read.
            namespace.set_secret("s3", {**access, "AWS_SECRET_ACCESS_KEY": "wrong"})
            namespace.begin(f"{SMALL} {values}")
            wait_for("the restore has failed", lambda: any(
                status["restartCount"] for pod in namespace.get("pods")["items"]
                if pod["metadata"]["name"] == namespace.pod(0)
                for status in pod["status"].get("initContainerStatuses", [])))
            expect("ready nodes", namespace.ready_pods(), {})
            namespace.set_secret("s3", access)
        else:
            namespace.install(values)
        namespace.await_ready(3 * shards)
        old_password = client.password
        with writing(namespace) as (writer, client):
            expect_true("the password of the backup is invalid",
                        not client.accepts("default", old_password))
            archived.check(client)
            # The node that has restored must not do that again.
            namespace.lose_volumes(namespace.pod(0))
            namespace.await_ready(3 * shards)
            wait_for("there are 3 voters", lambda: voters(client) == 3)
            await_archives(namespace, client, "new", shards)


def lost_majority(namespace: Namespace) -> None:
    namespace.install()
    with writing(namespace) as (writer, client):
        # Writes that only the lost nodes have would be lost. After a read, the survivor has all.
        writer.stop()
        last = f"key:{writer.acknowledged[-1]}"
        client.insist("GET", last, host=f"{namespace.pod(2)}.{namespace.name}.svc")
        old_volume = namespace.get(f"pvc data-{namespace.pod(0)}")["spec"]["volumeName"]
        namespace.lose_volumes(namespace.pod(0), namespace.pod(1))
        acknowledged = len(writer.acknowledged)
        writer.start()
        for pod in (namespace.pod(0), namespace.pod(1)):
            namespace.await_log(pod, "The majority is lost")
        namespace.await_ready(0)
        expect("writes without a majority", len(writer.acknowledged), acknowledged)
        status = namespace.attempt(f"kubectl exec {namespace.pod(2)} -- /quorate status")[1]
        expect_true(f"status shows the commit index: {status}",
                    re.search(r"^2 +\S+ +\w+ +\d+ +none +\d+", status, re.MULTILINE) is not None)
        namespace.follow_manual("The majority is lost")
        await_voters(namespace, client, 3)
        namespace.return_volume(namespace.pod(0), old_volume)
        namespace.await_log(namespace.pod(0), "superseded")
        writer.await_writes()
        expect("ready nodes", set(namespace.ready_pods()), {namespace.pod(1), namespace.pod(2)})
        namespace.lose_volumes(namespace.pod(0))
        await_voters(namespace, client, 3)


def http_status(url: str) -> int:
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code


def tls(namespace: Namespace) -> None:
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    namespace.run(f"""
        openssl req -x509 {new_key} -subj /CN=CA -keyout ca.key -out ca.crt \
          -addext keyUsage=critical,keyCertSign
        openssl req -x509 {new_key} -subj /CN=quorate -keyout tls.key -out tls.crt -CA ca.crt \
          -CAkey ca.key -addext 'subjectAltName=DNS:*.{namespace.name}.svc' \
          -addext extendedKeyUsage=serverAuth,clientAuth -addext basicConstraints=CA:false
        kubectl create secret generic tls --from-file tls.crt --from-file tls.key --from-file ca.crt
    """)
    context = ssl.create_default_context(cafile=os.path.join(namespace.folder, "ca.crt"))
    context.load_cert_chain(*(os.path.join(namespace.folder, it) for it in ("tls.crt", "tls.key")))
    namespace.install()
    with writing(namespace) as (before, _):
        expect_refusal(namespace, "tls.secret=tls", "without tls")
    namespace.run(f"kubectl delete statefulset {namespace.prefix} --cascade=foreground")
    namespace.upgrade("tls.secret=tls")
    with writing(namespace, context) as (_, client):
        before.check(client)
        namespace.run(f"kubectl exec {namespace.pod(1)} -- /quorate status")
        pod = namespace.get(f"pod {namespace.pod(0)}")["status"]["podIP"]
        expect("the port for probes",
               [http_status(f"http://{pod}:7380/{it}") for it in ("readyz", "metrics")], [200, 403])
        namespace.upgrade(TWO_SHARDS)
        expect("shards with slots", slot_owners(client), 2)
        namespace.upgrade("shards=1 replicas=1")
        await_voters(namespace, client, 1)


def manifest(namespace: Namespace) -> None:
    """packaging/kubernetes/quorate.yaml, with the commands at its top."""
    namespace.run("cp packaging/kubernetes/quorate.yaml .")
    with open(os.path.join(namespace.folder, "quorate.yaml"), encoding="utf-8") as file:
        top = file.read().split("# Clients connect")[0]
    namespace.run("\n".join(line[1:] for line in top.splitlines() if line.startswith("#   ")))
    with writing(namespace) as (writer, client):
        for pod in ("quorate-2", "quorate-1", "quorate-0"):
            namespace.run(f"kubectl delete pod {pod}")
            await_voters(namespace, client, 3)
        expect_majority_kept(writer)


SCENARIOS: dict[str, Callable[[Namespace], None]] = {
    "upgrade": upgrade,
    "pod-down": pod_down,
    "last-release": from_last_release,
    "custom": custom,
    "scale": scale,
    "one-node": one_node,
    "lost-volume": lost_volume,
    "all-pods": all_pods,
    "secret": secret,
    "shard": shard,
    "restore": restore,
    "restore-shards": lambda namespace: restore(namespace, 2),
    "lost-majority": lost_majority,
    "tls": tls,
    "manifest": manifest,
    "spread": spread,
}
# These do not depend on the way in which the chart is used.
RUN_ONCE = ("manifest", "spread")
