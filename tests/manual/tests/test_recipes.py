"""Follows the guides on three secured nodes."""

import contextlib
import re
import tempfile
import unittest
from pathlib import Path

from developer import build

from .. import pages
from ..hosts import HEALTHY, Hosts

# tests/developer/last_release.py builds it.
RELEASE_0_7_0 = Path(build.REPOSITORY, "target/releases/90c9d7b4/quorate")


class Guide(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.hosts = Hosts(Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)

    def cli(self, command, host=1):
        return self.hosts[host].repeat(f"quorate cli {command}", "")

    def leader(self):
        status = self.hosts[1].repeat("quorate status", HEALTHY)
        return int(re.search(r"^leader: node (\d)", status, re.MULTILINE)[1])

    def replies(self, block, host=1):
        """Sends the commands of a block. Returns their replies, and those on the page."""
        lines = block.splitlines()
        commands = [line[2:] for line in lines if line.startswith("> ")]
        output = self.hosts[host].run("quorate cli --no-raw", stdin="\n".join(commands) + "\n")
        # The page leaves out OK and QUEUED before EXEC.
        replies = output.splitlines()[len(commands) - 1:]
        return replies, [line for line in lines if not line.startswith("> ")]

    def check(self, block, host=1):
        self.assertEqual(*self.replies(block, host))


class Build(Guide):
    def test_a_job_survives_its_worker_and_the_leader(self):
        self.hosts.install()
        add, take, look, delete, give_back = pages.blocks("build/queue.md", "console")
        leader = self.leader()
        follower = leader % 3 + 1
        for block in (add, add, take):
            self.check(block, leader)
        self.hosts[leader].power_off()
        self.cli("dbsize", follower)
        self.check(look, follower)
        # The worker is retired, and another one does the job.
        self.assertEqual(self.replies(give_back, follower)[0], ['"mail:17"'])
        for block in (give_back, take, look, delete):
            self.check(block, follower)
        self.assertEqual(self.cli("dbsize", follower), "0")

    def test_only_the_holder_of_a_lock_writes(self):
        self.hosts.install()
        take, write, extend, release = pages.blocks("build/lock.md", "console")
        revisions = {}

        def send(block):
            return self.replies(re.sub(r"47\d\d", lambda it: revisions.get(it[0], it[0]), block))

        for block in (take, write, extend, release):
            replies, expected = send(block)
            if "REVISION" in block:
                revisions[expected.pop().split()[-1]] = replies.pop().split()[-1]
            self.assertEqual(replies, expected)
        self.assertEqual(send(take)[0][0], "1) OK")
        self.assertEqual(send(take)[0][0], "1) (nil)")
        for block in (write, extend, release):
            self.assertEqual(send(block)[0], ["(nil)"])
        self.assertEqual(self.cli("exists lock"), "1")

    def test_a_repeated_write_and_a_cache(self):
        self.hosts.install()
        for host, block in enumerate(pages.blocks("build/errors.md", "console"), 1):
            self.check(block, host)
        self.check(*pages.blocks("build/cache.md", "console"))
        self.assertIn("allkeys-lru", self.cli("config get maxmemory-policy", 2))


class Run(Guide):
    def test_a_node_of_the_recommended_size_has_room(self):
        sizes = re.search(r"For (\d+) GB of data, .* (\d+) GB of memory and (\d+) GB on",
                          pages.text("run/size.md"))
        data, memory, disk = (int(size) * 10**9 for size in sizes.groups())
        self.hosts.install()
        # A smaller node holds a smaller share, and fits on any machine that runs this test.
        scale = 8
        self.hosts[1].run(f"echo 'memory-budget = {memory // scale}' >> /etc/quorate/quorate.toml")
        self.hosts.run("systemctl restart quorate\nquorate status")
        fields = dict(line.split(":") for line in self.hosts.follow("run/size.md").split())
        self.assertEqual(set(fields), {"used_memory", "memory_capacity", "disk_capacity"})
        self.assertTrue(data / 0.8 < int(fields["memory_capacity"]) * scale < memory, fields)
        self.assertLess(data / 0.8, disk * 3 / 8)

    def test_a_dead_machine_is_replaced(self):
        self.hosts.install()
        self.cli("set greeting hello")
        self.hosts[3].power_off()
        self.assertNotIn("unreachable", self.hosts.follow("run/replace.md"))
        self.hosts[1].power_off()
        self.assertEqual(self.cli("get greeting", 13), "hello")

    def test_the_backup_of_last_night_is_restored(self):
        self.hosts.install()
        self.cli("set day monday")
        [backup] = re.findall(r"`(sudo quorate backup) FILE`", pages.text("run/back-up.md"))
        self.assertIn("verified", self.hosts.run(f"{backup} /backup/nightly.backup"))
        self.cli("set day tuesday")
        self.hosts.follow("run/restore.md")
        self.assertEqual([self.cli("get day", host) for host in (1, 2, 3)], ["monday"] * 3)

    def test_an_upgrade_keeps_the_data_and_the_way_back(self):
        if not RELEASE_0_7_0.exists():
            self.skipTest("0.7.0 is not built (tests/developer/last_release.py)")
        self.hosts.install(str(RELEASE_0_7_0))
        self.cli("raft.transfer 1")
        for host in (1, 2, 3):
            (self.hosts[host].home / "NEW.deb").symlink_to(build.BINARY)
            (self.hosts[host].home / "OLD.deb").symlink_to(RELEASE_0_7_0)
        back_up, hold, upgrade, complete = pages.blocks("run/upgrade.md", "sh")

        self.hosts.run(back_up)
        self.hosts.run(hold)
        self.assertIn("cluster version: 9\nthe version is held", self.hosts.run(upgrade))
        self.cli("set greeting hello")
        self.assertNotIn("held", self.hosts.run(upgrade.replace("NEW.deb", "OLD.deb")))
        self.assertEqual(self.cli("get greeting"), "hello")

        self.hosts.run(upgrade)
        self.hosts.run(complete)
        [version] = re.findall(r"`(cluster version: \d+)`", pages.text("run/upgrade.md"))
        self.hosts[1].repeat("quorate status", version)
        self.assertEqual(self.cli("get greeting"), "hello")

    def test_the_users_for_an_application_and_for_monitoring(self):
        self.hosts.install()
        self.assertIn("no permissions to run the 'flushall'", self.hosts.follow("run/secure.md"))
        self.assertEqual(self.cli("acl dryrun shop set shop:cart 1"), "OK")
        self.assertEqual(self.hosts.run(pages.blocks("run/monitor.md", "sh")[0]), "OK")


class Repair(Guide):
    def test_a_survivor_is_recovered(self):
        self.hosts.install()
        self.cli("set greeting hello")
        for host in (2, 3):
            self.hosts[host].power_off()
        choose, recover = pages.blocks("repair/majority.md", "sh")
        self.hosts[1].repeat(choose, "recover node 1")
        self.hosts.run(recover)
        self.assertEqual(self.cli("get greeting"), "hello")
        empty = pages.blocks("repair/node-down.md", "sh")[-1]
        self.hosts.run("# on 10.0.0.2\n" + empty)
        self.hosts.follow("run/replace.md")
        self.assertEqual(self.cli("get greeting", 13), "hello")

    def test_a_lost_password_is_reset(self):
        self.hosts.install()
        self.hosts.follow("repair/password.md")
        login = 'auth default "$(cat /etc/quorate/password)"'
        self.assertEqual(self.cli(f"--connect tls:10.0.0.2:6379 {login}"), "OK")
