"""Runs each subcommand of etcdctl with etcd and with every node, and compares the output.

Each check sends the same commands to both. Numbers that always differ are replaced by a word.
`DIFFERENCES` has the commands whose output differs on purpose; docs/etcd.md explains them.
"""

import json
import os
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from itertools import zip_longest

from cluster.ports import HOST

from . import install
from .endpoint import Endpoint
from .results import Results

START_TIMEOUT = 30.0
COMMAND_TIMEOUT = 30.0
# How long a command without an end runs, such as `watch`.
STREAM_SECONDS = 1.5

# What always differs, and the word that replaces it.
VARYING = [
    (re.compile(r"took = \S+"), "took = TIME"),
    (re.compile(r"remaining\(\d+s\)"), "remaining(TIME)"),
    (re.compile(r"\b127\.0\.0\.1:\d+"), "ADDRESS"),
    (re.compile(r'"(cluster_id|member_id|raft_term|revision|create_revision|mod_revision|ID|lease)"'
                r":-?\d+"), r'"\1":N'),
    (re.compile(r"compacted revision \d+"), "compacted revision N"),
    (re.compile(r'"(\w*(?:ID|Revision|Term|Lease))" : \d+'), r'"\1" : N'),
    # This follows the patterns for decimal ids, which can have the same length.
    (re.compile(r"\b[0-9a-f]{14,16}\b"), "ID"),
    (re.compile(r'"(took|Took)"( ?: ?)\S+?(,|}|$)', re.M), r'"\1"\2TIME\3'),
]


def normalized(text: str) -> str:
    """The output without what always differs."""
    for pattern, word in VARYING:
        text = pattern.sub(word, text)
    return text


class Etcdctl:
    """Runs etcdctl with one server."""

    def __init__(self, address: str, prefix: str):
        self.address = address
        self.prefix = prefix
        self.environment = dict(os.environ, ETCDCTL_API="3", ETCDCTL_ENDPOINTS=address)

    def raw(self, *words: str, text: str = "") -> str:
        """The output of a command, in which `KEY` stands for the prefix of all keys."""
        command = ["etcdctl", *(word.replace("KEY", self.prefix) for word in words)]
        done = subprocess.run(command, input=text.replace("KEY", self.prefix), text=True,
                              errors="replace", capture_output=True, env=self.environment,
                              timeout=COMMAND_TIMEOUT, check=False)
        errors = [line for line in done.stderr.splitlines() if not line.startswith("{")]
        output = "\n".join([done.stdout, *errors]).replace(self.prefix, "KEY").strip()
        return output if done.returncode == 0 else f"status {done.returncode}: {output}"

    def run(self, *words: str, text: str = "") -> str:
        return normalized(self.raw(*words, text=text))

    def stream(self, *words: str, then: Callable[[], object] = lambda: None) -> str:
        """The output of a command that does not end. `then` runs in the meantime."""
        command = ["etcdctl", *(word.replace("KEY", self.prefix) for word in words)]
        with subprocess.Popen(command, text=True, env=self.environment, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL) as process:
            time.sleep(STREAM_SECONDS / 2)
            then()
            time.sleep(STREAM_SECONDS / 2)
            process.terminate()
            output, _ = process.communicate(timeout=COMMAND_TIMEOUT)
        return normalized(output.replace(self.prefix, "KEY").strip())

    def revision(self) -> int:
        """The revision of a new change."""
        found = re.search(r'"revision":(\d+)', self.raw("put", "KEYa", "1", "-w", "json"))
        assert found is not None, "a put has a revision"
        return int(found.group(1))

    def lease(self, seconds: int) -> str:
        """The id of a new lease."""
        return self.raw("lease", "grant", str(seconds)).split()[1]


def keys(ctl: Etcdctl) -> list[str]:
    return [ctl.run(*words.split(" ")) for words in [
        "put KEYa 1", "put KEYa 2 --prev-kv", "put KEYb 3", "put KEYc 4 --lease=7b", "put KEYc",
        "get KEYa", "get KEYa -w json", "get KEYa -w fields", "get KEY --prefix --limit=1",
        "get KEY --prefix --keys-only", "get KEY --prefix --sort-by=VERSION --order=DESCEND",
        "get KEYa KEYb", "get KEYa --from-key --limit=1", "get KEYa --print-value-only",
        "get KEYa --rev=999999999", "get KEYx", "get KEYa --consistency=s",
        "put KEYa --ignore-value", "put KEYx --ignore-value", "put KEYa 1 --ignore-lease",
        "get KEY --prefix --order=DESCEND", "get KEY --prefix --sort-by=CREATE",
        "get KEY --prefix --sort-by=MODIFY --order=ASCEND", "get KEY --prefix --sort-by=VALUE",
        "get KEYa --hex", "get KEYa -w table", "get KEYa --command-timeout=1s --dial-timeout=1s",
        "del KEYa --prev-kv", "del KEYb KEYc", "put KEYa 1", "put KEYc 1", "del KEY --prefix",
        "del KEYx", "get", "get KEY --prefix",
    ]] + [ctl.run("put", "KEYa", text="from stdin"), ctl.run("get", "KEYa")]


def formats(ctl: Etcdctl) -> list[str]:
    """The responses of all services in the formats that show every field."""
    lease = ctl.lease(50)
    found = [ctl.run(*words.replace("LEASE", lease).split(), "-w", form)
             for form in ("json", "fields") for words in [
                 "put KEYa 1 --lease=LEASE", "put KEYa 2 --prev-kv", "get KEYa", "get KEYx",
                 "get KEY --prefix --limit=1", "del KEYa --prev-kv", "lease grant 50",
                 "lease timetolive 7b", "lease revoke 7b", "lease keep-alive --once LEASE",
                 "endpoint health"]]
    # With `fields`, etcdctl crashes after these.
    found += [ctl.run(*words.split(), "-w", "json") for words in [
        "alarm list", "alarm disarm", "user list", "role list"]]
    for form in ("json", "fields"):
        found.append(ctl.run("txn", "-w", form, text="\nput KEYa 1\nget KEYa\ndel KEYb\n\n\n"))
    # The binary output contains ids that differ.
    return found + [str("KEYa" in ctl.run("get", "KEYa", "-w", "protobuf"))]


def transactions(ctl: Etcdctl) -> list[str]:
    return [ctl.run("txn", text=text) for text in [
        'version("KEYa") = "0"\n\nput KEYa 1\n\nget KEYa\n\n',
        'version("KEYa") = "0"\n\nput KEYa 1\n\nget KEYa\n\n',
        'value("KEYa") = "1"\nmod("KEYa") > "0"\n\nput KEYb 1\ndel KEYa\n\n\n',
        'create("KEYb") < "0"\n\n\nget KEYb\ndel KEY --prefix\n\n',
        '\nput KEYa 1\nput KEYa 2\n\n\n',
    ]]


def leases(ctl: Etcdctl) -> list[str]:
    lease = ctl.lease(50)
    found = [ctl.run("put", "KEYa", "1", "--lease=" + lease)]
    found += [ctl.run("lease", *words) for words in [
        ["grant", "1"], ["timetolive", lease, "--keys"], ["keep-alive", "--once", lease],
        ["revoke", lease], ["revoke", lease], ["timetolive", lease],
        ["keep-alive", "--once", lease], ["keep-alive", lease], ["grant", "x"], ["grant", "-1"]]]
    found.append(ctl.run("get", "KEYa"))
    # There can be other leases.
    return found + [str(lease in ctl.raw("lease", "list"))]


def watches(ctl: Etcdctl) -> list[str]:
    def change() -> None:
        for words in [["put", "KEYa", "1"], ["put", "KEYa", "2"], ["del", "KEYa"]]:
            ctl.run(*words)

    revision = str(ctl.revision())
    return [ctl.stream("watch", *words, then=change) for words in [
        ["KEYa"], ["KEY", "--prefix", "--prev-kv"], ["KEYx"], ["KEYa", "KEYb"],
        ["KEYa", "--rev=" + revision], ["KEYa", "-w", "json"], ["KEYa", "--", "echo", "changed"]]]


def locks(ctl: Etcdctl) -> list[str]:
    return [ctl.run("lock", "KEYlock", "echo", "locked"), ctl.stream("lock", "KEYlock"),
            ctl.run("lock", "KEYlock", "false"), ctl.stream("elect", "KEYelection", "me"),
            ctl.stream("elect", "--listen", "KEYelection")]


def maintenance(ctl: Etcdctl) -> list[str]:
    revision = ctl.revision()
    return [ctl.run(*words) for words in [
        ["compaction", str(revision - 1)], ["compaction", str(revision), "--physical"],
        ["compaction", str(revision)], ["compaction", "999999999"],
        ["get", "KEYa", f"--rev={revision - 1}"], ["endpoint", "health"], ["alarm", "list"],
        ["alarm", "disarm"], ["defrag"], ["version"], ["watch"], ["member", "remove", "7f"],
        ["member", "promote", "7f"]]]


def users(ctl: Etcdctl) -> list[str]:
    return [ctl.run(*words) for words in [
        ["user", "list"], ["role", "list"], ["user", "get", "nobody"], ["role", "get", "nobody"]]]


CHECKS: list[Callable[[Etcdctl], list[str]]] = [keys, formats, transactions, leases, watches,
                                                locks, maintenance, users]

# Commands that differ from etcd on purpose, each with a part of the output.
DIFFERENCES: dict[str, str] = {
    "member add some --peer-urls=http://127.0.0.1:1": "use 'quorate cli raft.add'",
    "member update 2 --peer-urls=http://127.0.0.1:1": "use 'quorate cli raft.add'",
    "member promote e7cd00001": "can only promote a learner member",
    "member list": "started, node-",
    "member list -w table": "IS LEARNER",
    "member list -w fields": '"IsLearner" : false',
    "endpoint status": "3.6.99",
    "endpoint status --cluster -w fields": '"IsLearner" : false',
    "endpoint health --cluster": "is healthy",
    "defrag --cluster": "Finished defragmenting etcd member",
    "endpoint hashkv": ", ",
    "endpoint hashkv --cluster -w json": '"hash":',
}


def difference(ctl: Etcdctl) -> list[str]:
    """The commands whose output is not as documented."""
    return [f"{words}: {output}" for words, output in
            ((words, ctl.run(*words.split(" "))) for words in DIFFERENCES)
            if DIFFERENCES[words] not in output]


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind((HOST, 0))
        return int(listener.getsockname()[1])


class Etcd:
    """An etcd with one member. Use it in a `with` statement."""

    def __init__(self, snapshot: str = "") -> None:
        """`snapshot`: a file with the data. Otherwise, there are no keys."""
        self._folder = tempfile.TemporaryDirectory(prefix="quorate-etcd-")
        data = os.path.join(self._folder.name, "data")
        if snapshot:
            subprocess.run(["etcdctl", "snapshot", "restore", snapshot, "--data-dir", data],
                           env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, check=True)
        client, peer = (f"http://{HOST}:{free_port()}" for _ in range(2))
        self.address = client[len("http://"):]
        self._process = subprocess.Popen(
            ["etcd", "--data-dir", data, "--listen-client-urls", client,
             "--advertise-client-urls", client, "--listen-peer-urls", peer,
             "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def __enter__(self) -> "Etcd":
        deadline = time.monotonic() + START_TIMEOUT
        while "is healthy" not in Etcdctl(self.address, "none/").raw("endpoint", "health"):
            assert time.monotonic() < deadline, "etcd does not start"
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        self._process.wait()
        self._folder.cleanup()


def stored_keys(ctl: Etcdctl, prefix: str, has_metadata: bool) -> list[dict[str, object]]:
    """All keys with this prefix, with their values, and perhaps with revisions and leases."""
    found = json.loads(Etcdctl(ctl.address, prefix).raw("get", "KEY", "--prefix", "-w", "json"))
    return [key if has_metadata else {name: key.get(name) for name in ("key", "value")}
            for key in found.get("kvs", [])]


def snapshot(ctl: Etcdctl) -> str:
    """Saves a snapshot, and restores it in a new etcd. Says what differs afterwards."""
    lease = ctl.lease(1000)
    ctl.raw("put", "KEYsnapshot/lease", "1", "--lease=" + lease)
    for value in ["1" * 3000, "2" * 20]:
        puts = [f"put KEYsnapshot/{number} {value}" for number in range(100)]
        ctl.raw("txn", text="\n" + "\n".join(puts) + "\n\n\n")
        ctl.raw("put", "KEYsnapshot/large" + value[0], "x" * 100_000)
    ctl.raw("del", "KEYsnapshot/7")
    with tempfile.TemporaryDirectory(prefix="quorate-etcd-") as folder:
        file = os.path.join(folder, "snapshot")
        saved = ctl.raw("snapshot", "save", file)
        if "saved at" not in saved:
            return saved
        status = ctl.raw("snapshot", "status", file)
        if status.startswith("status"):
            return status
        with Etcd(file) as restored:
            other = Etcdctl(restored.address, ctl.prefix)
            before, after = (stored_keys(one, ctl.prefix, True) for one in (ctl, other))
            if len(before) < 100 or before != after:
                return f"{len(before)} keys before, {len(after)} after: {after[:1]}"
            if "1000s" not in other.raw("lease", "timetolive", lease):
                return "the lease is missing"
            return ""


def mirror(source: Etcdctl, target: Etcdctl, name: str) -> str:
    """Copies the keys with this name and their changes to another server. Says what differs."""
    source.raw("put", f"KEY{name}/a", "1")
    source.stream("make-mirror", target.address, f"--prefix=KEY{name}/",
                  then=lambda: source.raw("put", f"KEY{name}/b", "2"))
    before, after = (stored_keys(one, f"{one.prefix}{name}/", False) for one in (source, target))
    return "" if len(before) == 2 and before == after else f"{before} became {after}"


def check(ctl: Etcdctl, etcd: Etcdctl, one: Callable[[Etcdctl], list[str]]) -> str:
    """Says what differs, or nothing."""
    wanted, found = one(etcd), one(ctl)
    different = [f"etcd {theirs!r}, quorate {ours!r}"
                 for theirs, ours in zip_longest(wanted, found) if theirs != ours]
    return "; ".join(different)


def run(results: Results, endpoints: list[Endpoint]) -> None:
    """Compares etcd with every node."""
    install.etcdctl()
    began = time.monotonic()
    outcomes: dict[str, dict[str, str]] = {}
    with Etcd() as server:
        # The nodes have this user, whose rules appear as a role.
        for words in ("user add app --no-password", "role add app"):
            Etcdctl(server.address, "unused/").raw(*words.split())
        for endpoint in endpoints:
            address = f"{HOST}:{endpoint.port}"
            ctl, etcd = (Etcdctl(one, endpoint.key) for one in (address, server.address))
            outcomes[endpoint.name] = {one.__name__: check(ctl, etcd, one) for one in CHECKS}
            outcomes[endpoint.name] |= {
                "documented differences": "; ".join(difference(ctl)),
                "snapshot to etcd": snapshot(ctl),
                "mirror from etcd": mirror(etcd, ctl, "in"),
                "mirror to etcd": mirror(ctl, etcd, "out"),
            }
    results.merge("etcdctl", outcomes, time.monotonic() - began)
