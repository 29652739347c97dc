"""Commands of etcdctl that change the leader, the members or the users.

The same commands are sent to three members of etcd and to three nodes, and the output is compared.
"""

from __future__ import annotations

import json
import os
import re
import tempfile
import time

from bench.systems.process import StartFailed
from cluster.ports import HOST

from .etcd_failover import QuorateNodes
from .etcdctl import Etcdctl
from .install import NotAvailable, etcdctl
from .kubernetes import EtcdNodes
from .results import Results

# Commands for user `someone`, who may use the keys that begin with `own/`.
AS_USER = [
    "put own/a 1", "get own/ --prefix", "put other 1", "get other", "get own --prefix", "del own/a",
    "watch other", "lease grant 50", "user list", "role list", "user get someone --detail",
]

# Commands that create the users, with some mistakes. In the end, `someone` has only its own role.
SETUP = [
    "auth disable", "auth enable", "user add root:secret", "auth enable", "role add root",
    "user grant-role root root", "user add someone:first", "user add someone:again",
    "user add plain --no-password", "role add someone", "role add someone", "role add readers",
    "user grant-role someone none", "user grant-role unknown readers", "user delete unknown",
    "user grant-role someone someone", "user grant-role someone someone", "role delete none",
    "user grant-role someone readers", "user grant-role plain readers", "user list", "role list",
    "role grant-permission none read a", "role grant-permission readers write other",
    "role grant-permission readers read other", "role grant-permission readers write b --prefix",
    "role get readers", "role revoke-permission readers b", "user get someone --detail",
    "role revoke-permission readers b --prefix", "user revoke-role plain someone",
    "user revoke-role plain readers", "user get plain", "auth enable", "get other",
    *(f"{words} --user=someone:first" for words in [
        "get other", "put other 1", "role get readers", "role get root", "user add a:b",
        "user grant-role someone root", "auth disable"]),
    *(f"{words} --user=root:secret" for words in [
        "auth enable", "user delete root", "user revoke-role root root", "role delete root",
        "role grant-permission someone readwrite own/ --prefix", "role delete readers",
        "user delete plain", "user passwd someone --interactive=false", "user list", "role list",
        "auth disable"]),
    "get other", "auth enable", "get own/a --user=someone:first",
]


def each_id(ctl: Etcdctl) -> tuple[str, list[str]]:
    """The id of the leader, and those of the other members, as etcdctl expects them."""
    states = [one["Status"] for one in json.loads(ctl.raw("endpoint", "status", "-w", "json"))]
    leader = states[0]["leader"]
    others = [one["header"]["member_id"] for one in states]
    return f"{leader:x}", [f"{other:x}" for other in others if other != leader]


def members(ctl: Etcdctl) -> dict[str, str]:
    """Changes the leader, and removes a member."""
    leader, (first, second) = each_id(ctl)
    found = {words: ctl.run(*words.replace("FIRST", first).split()) for words in [
        "move-leader FIRST", "move-leader 7f", "member remove 3"]}
    found["the new leader"] = str(each_id(ctl)[0] == first)
    # A member of etcd that removes itself can stop before it replies.
    rows = [line.split(", ") for line in ctl.raw("endpoint", "status").splitlines()]
    ctl.environment["ETCDCTL_ENDPOINTS"] = ",".join(row[0] for row in rows if row[1] != second)
    found["member remove"] = ctl.run("member", "remove", second)
    found["member list"] = str(len(ctl.raw("member", "list").splitlines()))
    # etcdctl adds spaces before short ids, also before that of the cluster.
    ids = re.compile(rf" +({leader}|{first}|{second}|ID)\b")
    return {words: ids.sub(" ID", output) for words, output in found.items()}


def users(ctl: Etcdctl) -> dict[str, str]:
    """Sends commands with the names and passwords of users."""
    as_user = {words: ctl.run(*words.split(), "--user=someone:password") for words in AS_USER}
    return as_user | {words: ctl.run(*words.split()) for words in [
        "get own/a", "get own/a --user=someone:wrong", "get own/a --user=nobody:password",
        "get own/a --user=someone --password=password", "get other --user=root:secret",
        "user get someone --user=root:secret", "role get someone --user=root:secret"]}


def add_users(ctl: Etcdctl) -> dict[str, str]:
    """Returns the output of each command when all nodes know the users."""
    # Another member of etcd might not know the previous change yet.
    one = Etcdctl(ctl.address.split(",")[0], ctl.prefix)
    found = {f"{number}: {words}": one.run(*words.split(), text="password\n")
             for number, words in enumerate(SETUP)}
    for address in ctl.address.split(","):
        while "user name is empty" not in Etcdctl(address, ctl.prefix).raw("get", "a"):
            time.sleep(0.1)
    return found


def outputs(kind: type[QuorateNodes | EtcdNodes], folder: str) -> dict[str, str]:
    """The output of all commands with one of the two systems."""
    with kind(os.path.join(folder, "logs"), os.path.join(folder, "data")) as nodes:
        assert isinstance(nodes, (QuorateNodes, EtcdNodes))
        nodes.start_all()
        ctl = Etcdctl(",".join(f"{HOST}:{port}" for port in nodes.etcd_ports.values()), "unused/")
        found = add_users(ctl) | users(ctl)
        ctl.environment["ETCDCTL_USER"] = "root:secret"
        return found | members(ctl)


def run(results: Results) -> None:
    """Compares the output of each command."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            etcdctl()
            ours, theirs = (outputs(kind, os.path.join(folder, kind.name))
                            for kind in (QuorateNodes, EtcdNodes))
        except NotAvailable as error:
            results.skip("etcdctl", f"skipped: {error}")
            return
        except StartFailed as error:
            results.check("etcdctl", "nodes start", 1, [str(error)], time.monotonic() - began)
            return
    outcomes = {words: "" if ours[words] == theirs[words]
                else f"etcd {theirs[words]!r}, quorate {ours[words]!r}" for words in theirs}
    results.merge("etcdctl", {"cluster": outcomes}, time.monotonic() - began)
