"""Follows the guides from the installation to an upgrade, and then lets things fail.

The machines run the commands of the pages with the real apt, systemd, HAProxy and Prometheus. Only
scp is imitated. So that there is something to upgrade, the nodes begin with the last release, while
`quorate setup` and the nightly backup are those of this build.
"""

import re
import shutil
from contextlib import ExitStack
from pathlib import Path

from clients.install import NotAvailable
from clients.results import Mismatch, expect, expect_true
from developer import build, last_release
from developer.command_options import EXIT_PASSED
from manual import pages
from manual.hosts import HEALTHY, PACKAGE

from .application import Application
from .debian import package
from .machine import Machine, Network, download, run, wait_for

# The machines of the guides, by the last part of their addresses.
VOTERS = (1, 2, 3)
MONITOR, PROXY, LEARNER = 20, 21, 22
NEW_PACKAGE = "NEW.deb"
# An alert needs its cause for a minute, and Prometheus looks every 15 seconds.
ALERT_TIMEOUT = 400.0


def last_package(folder: Path) -> Path:
    """This build's package with the program and the unit of the last release."""
    commit = last_release.RELEASES[0]
    program = Path(last_release.program_of(commit, ""))
    if last_release.build_missing({commit: str(program)}, "dev") != EXIT_PASSED:
        raise NotAvailable("the last release cannot be built")

    root = folder / "last-release"
    run("dpkg-deb", "--raw-extract", package(), str(root))
    shutil.copy(program, root / "usr/bin/quorate")
    unit = run("git", "show", f"{commit}:packaging/debian/quorate.service", cwd=build.REPOSITORY)
    (root / "lib/systemd/system/quorate.service").write_text(unit + "\n", "utf-8")
    run("sed", "-i", "s/^Version: .*/&~last/", str(root / "DEBIAN/control"))
    run("dpkg-deb", "-Znone", "--build", str(root))
    return root.with_suffix(".deb")


class Site:
    """The machines, and an operator who types the commands of the guides."""

    def __init__(self, folder: Path, stack: ExitStack):
        download("haproxy", "openssl", "prometheus", "redis-tools")
        network = stack.enter_context(Network())
        self.machines = {
            number: stack.enter_context(
                Machine(str(folder), f"host{number}", network, f"10.0.0.{number}"))
            for number in (*VOTERS, MONITOR, PROXY, LEARNER)}

    def __getitem__(self, number: int) -> Machine:
        return self.machines[number]

    def home(self, number: int) -> Path:
        return Path(self[number].root, "root")

    def follow(self, page: str) -> list[str]:
        """Runs all commands of a page. Returns the last output of each block."""
        return [self.run(block) for block in pages.blocks(page, "sh")]

    def run(self, block: str, has_learner: bool = False) -> str:
        """Runs each line on the machines of the preceding comment, or else on the first one.

        With `has_learner`, the learner gets the commands of the follower 10.0.0.2, too.
        """
        numbers, output = [1], ""
        for line in block.splitlines():
            if line.startswith("# on "):
                named = [int(number) for number in re.findall(r"10\.0\.0\.(\d+)", line)]
                numbers = list(VOTERS) if "every host" in line else named
                expect_true(f"'{line}' names a machine", bool(numbers))
                if has_learner and 2 in numbers:
                    numbers.append(LEARNER)
            else:
                output = "\n".join(self._run_line(number, line) for number in numbers)
        return output

    def _run_line(self, number: int, line: str) -> str:
        words = line.split()
        if words[0] == "scp":
            target = self.home(int(words[-1].rstrip(":").split(".")[-1]))
            return run("cp", *words[1:-1], str(target), cwd=self.home(number))
        if words[:2] == ["quorate", "setup"]:
            return self[number].run(f"PATH=/root/new/usr/bin {line}")
        if line == "sudo quorate status":
            # The machine of a learner has no certificate for this.
            return self.await_status(number if number in VOTERS else 1, HEALTHY)
        return self[number].run(line)

    def await_status(self, number: int, part: str) -> str:
        return self[number].wait_for(f"text=$(quorate status) && [[ $text = *'{part}'* ]] "
                                     '&& echo "$text" || { echo "$text"; false; }')

    def query(self, expression: str) -> str:
        """The series that Prometheus has for an expression, one on each line."""
        return self[MONITOR].run(f"promtool query instant http://127.0.0.1:9090 '{expression}'")

    def await_series(self, expression: str) -> None:
        def check() -> str:
            if not self.query(expression):
                raise Mismatch(f"no result for {expression}; alerts: {self.query('ALERTS')}")
            return ""

        wait_for(check, ALERT_TIMEOUT, pause=2.0)

    def alerts(self) -> set[str]:
        return set(re.findall(r'alertname="(\w+)"', self.query('ALERTS{alertstate="firing"}')))


def install_and_connect(site: Site, folder: Path, stack: ExitStack) -> list[Application]:
    name = PACKAGE.findall(pages.text("run/install.md"))[0]
    shutil.copy(last_package(folder), site.home(1) / name)
    run("dpkg-deb", "--extract", package(), str(site.home(1) / "new"))
    site[1].run("apt install openssl")
    site.follow("run/install.md")
    site.follow("run/secure.md")
    expect_true("the check of the connection", "PONG" in site.follow("build/connect.md"))

    password = (site.home(PROXY) / "shop-password").read_text("utf-8").strip()
    authorities = {PROXY: site.home(PROXY) / "ca.crt",
                   LEARNER: Path(site[LEARNER].root, "etc/quorate/ca.crt")}
    applications = [stack.enter_context(Application(site[number], authority, password))
                    for number, authority in authorities.items()]
    for application in applications:
        application.await_writes()
    return applications


def monitor_and_back_up(site: Site) -> None:
    site.follow("run/monitor.md")
    site.await_series(f"count(quorate_has_leader == 1) == {len(VOTERS) + 1}")

    shutil.copy(package(), site.home(1) / PACKAGE.findall(pages.text("run/back-up.md"))[0])
    site.run(pages.blocks("run/back-up.md", "sh")[0])
    site[MONITOR].run("quorate archive verify /backup/quorate/nightly.backup")
    site[MONITOR].run("systemctl is-enabled quorate-backup.timer")


def check_rights(site: Site) -> None:
    """The machines that are no voters can do only their jobs."""
    tools = "QUORATE_CLIENT_CONFIG=/etc/quorate-backup/client.toml quorate"
    for number, command, part in [(MONITOR, f"{tools} cli flushall", "NOPERM"),
                                  (LEARNER, "quorate cli flushall", "NOAUTH")]:
        found = site[number].run(f"! {command}")
        expect_true(f"{command}: {found}", part in found)

    site.run("quorate setup other 10.0.0.1\nscp -r other 10.0.0.20:")
    found = site[MONITOR].run("! other/nightly-backup/install")
    expect_true(found, "another CA" in found)


def renew_the_learner(site: Site) -> None:
    """Its script `install` also works on a machine that has the learner already."""
    site.run("quorate setup cluster --renew\nscp -r cluster/learner101 10.0.0.22:\n"
             "# on 10.0.0.22\nsudo learner101/install")
    site[LEARNER].wait_for("journalctl -u quorate | grep 'reloaded the certificate'")


def upgrade(site: Site) -> None:
    for number in (*VOTERS, LEARNER):
        shutil.copy(package(), site.home(number) / NEW_PACKAGE)
    steps = pages.text("run/upgrade.md").partition("\n## Go back")[0]
    *blocks, completion = pages.blocks("run/upgrade.md", "sh")[:steps.count("```sh")]
    for block in blocks:
        site.run(block, has_learner=True)
    site.await_status(1, "the version is held")
    site.run(completion, has_learner=True)

    versions = re.findall(r"`cluster version: (\d+)`", steps)
    site.await_status(1, f"cluster version: {max(map(int, versions))}")


def shorten_the_night(site: Site) -> None:
    """Edits the time and the age as docs/run/back-up.md says, so that the timer runs soon."""
    units = "cluster/nightly-backup/quorate-backup"
    site[1].run(f"sed -i 's/^OnCalendar=.*/OnCalendar=*:*:0\\/10\\nAccuracySec=1s/' {units}.timer\n"
                f"sed -i 's/ 26h$/ 30s/' {units}.service")
    site.run("quorate setup cluster\nscp -r cluster/nightly-backup 10.0.0.20:\n"
             "# on 10.0.0.20\nsudo nightly-backup/install")
    site.await_series("quorate_backup_timestamp_seconds")


def kill_the_leader(site: Site, applications: list[Application]) -> None:
    """It is node 1, which the backup tries first."""
    site[1].wait_for("quorate status | grep 'leader: node 1' "
                     "|| { quorate cli raft.transfer 1; false; }")
    for application in applications:
        application.await_writes()
    at_learner = applications[-1]
    connections = at_learner.connections
    expect("alerts of a healthy cluster", site.alerts(), set())

    site[1].power_off()
    now = site[MONITOR].run("date +%s")
    for application in applications:
        application.await_writes()
    site.await_series(f"quorate_backup_timestamp_seconds > {now} + 1")
    site.await_series('ALERTS{alertname="QuorateNodeDown", alertstate="firing", '
                      'instance="10.0.0.1:7379"}')
    expect("connections to the learner", at_learner.connections, connections)
    expect_true("the backups go on", "QuorateBackupMissing" not in site.alerts())


def lose_the_backup_disk(site: Site) -> None:
    site[MONITOR].run("mv /backup /elsewhere")
    site.await_series('ALERTS{alertname="QuorateBackupMissing", alertstate="firing"}')
    site[MONITOR].run("mv /elsewhere /backup")


def check_writes(site: Site, applications: list[Application]) -> None:
    for application in applications:
        acknowledged = set(application.acknowledged)
        for number in VOTERS:
            stored = site[number].wait_for(f"quorate cli smembers {application.key}").split()
            expect(f"lost writes at node {number}", acknowledged - set(map(int, stored)), set())
        print(f"      {application.key}: {len(acknowledged)} acknowledged writes on "
              f"{application.connections} connections, none lost")


def check_production(folder: str) -> None:
    with ExitStack() as stack:
        site = Site(Path(folder), stack)
        applications = install_and_connect(site, Path(folder), stack)
        monitor_and_back_up(site)
        check_rights(site)
        renew_the_learner(site)
        upgrade(site)

        shorten_the_night(site)
        kill_the_leader(site, applications)
        site[1].power_on()
        lose_the_backup_disk(site)

        site.await_status(1, HEALTHY)
        site.await_series('absent(ALERTS{alertname=~"Quorate(NodeDown|BackupMissing)"})')
        check_writes(site, applications)
