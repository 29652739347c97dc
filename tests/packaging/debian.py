"""The Debian package on three bare machines, with the commands of docs/installation.md."""

import glob
import os
import re
import shutil
from contextlib import ExitStack
from typing import List

from clients.install import system_package
from clients.results import expect, expect_true
from developer import build

from .build_command import PACKAGES
from .machine import Machine, Network, run
from .program import DOCUMENTATION

NODES = 3
# Its commands are for one of the machines; the others have other ids.
COMMANDS = re.compile(r"^```sh\n(sudo apt install .*?)^```$", re.MULTILINE | re.DOTALL)
CLIENT_SETTINGS = re.compile(r"^```toml\n(client = .*?)^```$", re.MULTILINE | re.DOTALL)
# Changes when packages are installed, whatever they contain.
IGNORED = ("/var/log", "/var/cache", "/var/lib/dpkg", "/var/lib/apt", "/var/lib/systemd", "/run",
           "/tmp", "/root", "/proc", "/sys", "/dev")


def package() -> str:
    return glob.glob(os.path.join(PACKAGES, "quorate_*.deb"))[0]


def check_lint() -> None:
    """Debian's rules for packages, except those that only matter in its archive."""
    system_package("lintian", "lintian")
    run("lintian", "--allow-root", "--fail-on", "error",
        "--suppress-tags", "bogus-mail-host,no-changelog", package())


def check_unit() -> None:
    """The unit is valid, and systemd considers it well protected."""
    unit = os.path.join(build.REPOSITORY, "packaging", "debian", "quorate.service")
    run("systemd-analyze", "security", "--offline=true", "--threshold=15", unit)


def manual() -> str:
    with open(os.path.join(build.REPOSITORY, "docs/installation.md"), encoding="utf-8") as page:
        return page.read()


def readme_commands(node: int) -> str:
    commands = COMMANDS.search(manual()).group(1)
    expect_true("installation.md sets the id", "\nid = 1\n" in commands)
    return commands.replace("\nid = 1\n", "\nid = %d\n" % node)


def files(machine: Machine) -> List[str]:
    """All files except those that every installation changes."""
    prune = " -o ".join("-path " + path for path in IGNORED)
    return machine.run("find / \\( %s \\) -prune -o -print | sort" % prune).splitlines()


def install(machines: List[Machine]) -> None:
    for node, machine in enumerate(machines, 1):
        shutil.copy(package(), os.path.join(machine.root, "root"))
        with open(os.path.join(machine.root, "root", "secret"), "w", encoding="utf-8") as secret:
            secret.write("the secret of all nodes\n")
        machine.run(readme_commands(node))


def check_cluster(machines: List[Machine], key: str) -> None:
    """Every node is ready, and has what another one has stored."""
    for machine in machines:
        machine.wait_for("quorate status")
    machines[0].run("quorate cli set %s value" % key)
    for machine in machines:
        expect(machine.name, machine.run("quorate cli get " + key), "value")


def check_service(machine: Machine) -> None:
    """systemd knows the state of the node, and starts it again when it fails."""
    state = machine.run("systemctl show quorate --property StatusText,ActiveState,User")
    expect_true(state, "StatusText=started" in state and "User=quorate" in state)
    machine.run("systemctl reload quorate")
    machine.run("systemctl kill --signal KILL quorate")
    machine.wait_for("test $(systemctl show quorate --property NRestarts --value) = 1")
    machine.wait_for("quorate status")


def check_maintenance(machine: Machine) -> None:
    """Files that root creates, a second bootstrap, and the installation of the same package."""
    output = machine.run(
        "quorate bootstrap --config /etc/quorate/quorate.toml 2>&1 || echo status $?")
    expect_true(output, output.endswith("status 64"))
    machine.run("systemctl stop quorate; chown -R root: /var/lib/quorate; systemctl start quorate")
    before = machine.run("systemctl show quorate --property MainPID")
    machine.run("apt-get install --reinstall ./quorate_*.deb")
    expect_true("an upgrade restarts the node", before != machine.run(
        "systemctl show quorate --property MainPID"))
    machine.run("grep -q '^id = ' /etc/quorate/quorate.toml")
    machine.wait_for("quorate status")


def check_other_clients(machines: List[Machine]) -> None:
    """Clients on other machines, and members of the group at a Unix socket."""
    settings = CLIENT_SETTINGS.search(manual()).group(1)
    settings = settings.replace('"]', '", "unix:/run/quorate/client.sock"]')
    for machine in machines:
        machine.run("echo a-password > password\n"
                    "sudo install --mode 640 --group quorate password /etc/quorate/password\n"
                    "sudo tee --append /etc/quorate/quorate.toml <<END\n%sEND\n"
                    "sudo systemctl restart quorate" % settings)
    login = 'export QUORATE_PASSWORD="$(cat password)"; '
    first, second = machines[:2]
    first.wait_for(login + "test $(quorate status | grep -c ' ok ') = %d" % NODES)
    read = "quorate cli --connect tcp:%s:6379 get first" % second.address
    expect("with the password", first.wait_for(login + read), "value")
    expect_true("without it", "NOAUTH" in first.run(read + " || true"))
    read = ("setpriv --reuid nobody --regid %s --clear-groups "
            "quorate cli --connect unix:/run/quorate/client.sock get first")
    expect("in the group", first.run(login + read % "quorate"), "value")
    expect_true("outside of it", "denied" in first.run(login + read % "nogroup" + " || true"))
    expect_true("the log", "listening for clients" in first.run(
        "systemctl status quorate > /dev/null; journalctl -u quorate"))


def check_removal(machine: Machine, before: List[str]) -> None:
    """Removal keeps settings and data; a purge leaves nothing."""
    machine.run("sudo apt-get remove --yes quorate")
    expect("processes", machine.run("grep -lx quorate /proc/[0-9]*/comm || true"), "")
    machine.run("test -e /etc/quorate/secret; test -e /var/lib/quorate/identity")
    machine.run("sudo apt-get purge --yes quorate")
    expect("accounts", machine.run("grep quorate /etc/passwd /etc/group || true"), "")
    expect("files", sorted(set(files(machine)) ^ set(before)), [])


def check_three_machines(folder: str) -> None:
    with ExitStack() as stack:
        network = stack.enter_context(Network())
        machines = [Machine(folder, "node%d" % node, network, "10.0.0.%d" % node)
                    for node in range(1, NODES + 1)]
        for machine in machines:
            stack.enter_context(machine)
        before = files(machines[0])
        install(machines)
        check_cluster(machines, "first")
        for name in DOCUMENTATION:
            machines[0].run("test -f /usr/share/doc/quorate/" + name)
        check_service(machines[1])
        check_maintenance(machines[2])
        for machine in machines:
            machine.reboot()
        check_cluster(machines, "second")
        expect("after the reboot", machines[2].run("quorate cli get first"), "value")
        check_other_clients(machines)
        check_removal(machines[0], before)
