"""Follows docs/run/install.md on bare machines, and the later tasks of other guides."""

import os
import re
import shutil
from contextlib import ExitStack

from clients.results import expect, expect_true
from manual import pages

from .debian import package
from .machine import Machine, Network, run

COMMANDS_MAX = 10
INSTALL_PACKAGE = "sudo apt install ./quorate_*.deb"
PROCESS = "systemctl show quorate --property MainPID"


class Hosts:
    """Four machines, of which the first has the directory of `quorate setup`."""

    def __init__(self, folder: str, stack: ExitStack):
        network = stack.enter_context(Network())
        self.all = [stack.enter_context(Machine(folder, f"host{node}", network, f"10.0.0.{node}"))
                    for node in (1, 2, 3, 4)]
        self.first = self.all[0]
        shutil.copy(package(), os.path.join(self.first.root, "root"))

    def at(self, address: str) -> Machine:
        return next(machine for machine in self.all if machine.address == address)

    def copy(self, names: list[str], target: Machine) -> None:
        """Stands for scp, which the machines lack."""
        sources = [os.path.join(self.first.root, "root", name) for name in names]
        run("cp", "-r", *sources, os.path.join(target.root, "root"))

    def task(self, page: str, arguments: str) -> None:
        """Runs the `quorate setup` in the text of a page whose arguments begin like these."""
        [command] = re.findall(rf"`(quorate setup cluster {arguments}.*?)`", pages.text(page))
        self.first.run(command)

    def update(self, *nodes: int) -> None:
        for node in nodes:
            machine = self.all[node - 1]
            self.copy([f"cluster/node{node}"], machine)
            machine.run(f"sudo node{node}/install")
            machine.wait_for("test -z \"$(systemctl list-jobs --no-legend)\"; quorate status")

    def await_voters(self, count: int) -> None:
        self.first.wait_for(f"test $(quorate member list | grep -c voter) = {count}")


def follow_page(hosts: Hosts) -> None:
    block = "".join(pages.blocks("run/install.md", "sh"))
    commands = [line for line in block.splitlines() if not line.startswith("#")]
    expect_true(f"{len(commands)} commands", len(commands) <= COMMANDS_MAX)
    machine = hosts.first
    for line in block.splitlines():
        words = line.split()
        if words[:2] == ["#", "on"]:
            machine = hosts.at(words[2])
        elif words[:2] == ["scp", "-r"]:
            hosts.copy(words[2:-1], hosts.at(words[-1].rstrip(":")))
        elif words[-1] == "status":
            machine.wait_for(line)
        else:
            machine.run(line)


def check_access(hosts: Hosts) -> None:
    first = hosts.first
    expect("a write", first.run("sudo quorate cli set greeting hello"), "OK")
    read = ("QUORATE_CLIENT_CONFIG= quorate cli --connect %s:10.0.0.2:6379 --tls-ca cluster/ca.crt "
            "%s get greeting 2>&1 || true")
    nobody = "setpriv --reuid nobody --regid %s --clear-groups quorate cli ping 2>&1 || true"
    for command, part in [(read % ("tls", "--password-file cluster/password"), "hello"),
                          (read % ("tls", ""), "NOAUTH"), (read % ("tcp", ""), "requires TLS"),
                          (nobody % "quorate", "PONG"), (nobody % "nogroup", "Permission denied")]:
        found = first.run(command)
        expect_true(f"{command}: {found}", part in found)


def check_wrong_files(hosts: Hosts) -> None:
    """The script changes nothing on the host of another node or cluster."""
    hosts.first.run("quorate setup other 10.0.0.1")
    before = hosts.first.run("md5sum /etc/quorate/*")
    for script, part in [("cluster/node2", "has node 1"), ("other/node1", "another cluster")]:
        found = hosts.first.run(f"! sudo {script}/install")
        expect_true(found, part in found)
    expect("the files", hosts.first.run("md5sum /etc/quorate/*"), before)


def check_later_tasks(hosts: Hosts) -> None:
    first, second, third, fourth = hosts.all
    third.run("echo 'maxmemory = \"50m\"' >> /etc/quorate/quorate.toml")
    hosts.task("run/grow.md", "10.0.0.4")
    hosts.copy([os.path.basename(package())], fourth)
    fourth.run(INSTALL_PACKAGE)
    hosts.update(4, 1, 2, 3)
    hosts.await_voters(4)
    third.run("grep -q maxmemory /etc/quorate/quorate.toml")

    hosts.task("run/grow.md", "--remove")
    hosts.update(1, 3, 4)
    second.run("systemctl disable --now quorate")
    hosts.await_voters(3)

    process = first.run(PROCESS)
    hosts.task("run/secure.md", "--renew")
    hosts.update(1, 3, 4)
    first.wait_for("journalctl -u quorate | grep 'reloaded the certificate'")
    expect("the process after the renewal", first.run(PROCESS), process)

    third.run("sudo apt-get purge --yes quorate; " + INSTALL_PACKAGE)
    hosts.update(3)
    expect("after the loss", third.wait_for("quorate cli get greeting"), "hello")


def check_secured_hosts(folder: str) -> None:
    with ExitStack() as stack:
        hosts = Hosts(folder, stack)
        follow_page(hosts)
        check_access(hosts)
        check_wrong_files(hosts)
        check_later_tasks(hosts)
