"""The command lines of builds 0f179cd (release 0.2.0) and 06f8c339 (release 0.3.0): every option,
unusual spellings, and exit codes.

Without QUORATE_PROGRAM, this tests the current build. test_b60ec73.py says how to test another.
"""

import os
import re
import shlex
import subprocess
import tempfile
import unittest
from typing import Dict, List, Tuple

from .test_b60ec73 import PROGRAM, environment

ACCESS = "tls-ca= tls-cert= tls-key= user= password-file="
SETTINGS = (
    "id= data= client= client-announce= peer= http= etcd= peers= peer-secret-file= cluster= "
    "bootstrap join election-timeout= heartbeat= snapshot-bytes= value-bytes-max= maxmemory= "
    "maxmemory-policy= clients-max= subscriber-bytes-max= placement= leases tls-cert= tls-key= "
    "tls-ca= tls-client-certificates= password-file= reset-password protected-mode config= "
    "check-config")
# The options of each command. `=` marks those with a value.
OPTIONS_0F179CD = {
    "backup": "connect= " + ACCESS,
    "bench": "json interval= seconds= requests= clients= pipeline= keys= rate= seed= warmup= mix= "
             "distribution= value= fill check " + ACCESS,
    "bootstrap": SETTINGS,
    "cli": "connect= raw no-raw " + ACCESS,
    "demo": "nodes= dir= port= program= tcp tls",
    "import": "from= connect= keep-existing from-tls-ca= from-tls-cert= from-tls-key= from-user= "
              "from-password-file= " + ACCESS,
    "recover": "data= id= yes",
    "restore": "data= id=",
    "serve": SETTINGS,
    "status": "connect= watch json " + ACCESS,
}
OPTIONS_06F8C339 = {
    "bench": "wait=",
    "export": "connect= backup= redis= " + ACCESS,
    "import": "follow switch",
    "status": "ready=",
}

# Arguments, exit status, and a pattern in stdout and stderr. NODE is the address of a node, which
# is also in QUORATE_CONNECT. \udcff is a byte that is not UTF-8.
Lines = List[Tuple[str, int, str]]
CHECK = "serve --check-config "
LINES_0F179CD: Lines = [
    ("help help", 0, "^quorate: "),
    ("help version", 0, "^quorate: "),
    ("help --help", 0, "^quorate: "),
    ("help serve cli", 0, "^quorate cli: "),
    ("-h status", 0, "^quorate status: "),
    ("--help status", 0, "^quorate status: "),
    ("help nonsense", 64, "no command"),
    ("nonsense --help", 64, "no command"),
    ("version more", 0, r"^quorate \d"),
    ("version --help", 0, "^quorate: "),
    ("stat", 64, "no command"),
    ("-- status", 64, "no command"),
    ("\udcff", 64, "UTF-8"),
    ("serve --nonsense --help", 0, "^quorate serve: "),
    ("serve --data -h", 0, "^quorate serve: "),
    ("course 1 -h", 0, "^quorate course: "),
    ("serve --help=1", 64, ""),
    ("status -hh", 64, ""),
    ("status --version", 64, ""),
    ("serve --data \udcff --help", 64, "UTF-8"),
    (CHECK + "--data=a=b", 0, 'data = "a=b"'),
    (CHECK + "--data --id", 0, 'data = "--id"'),
    (CHECK + "--data -- --cluster -1", 0, 'cluster = "-1"'),
    (CHECK + "--data d --check-config --", 0, ""),
    (CHECK + "--data d --leases --protected-mode=false", 0, "leases = true(?s:.*)mode = false"),
    (CHECK + "--data d --leases true", 64, ""),
    (CHECK + "--data d --leases=", 64, ""),
    (CHECK + "--data d --leases --leases", 64, "twice"),
    (CHECK + "--data d --data d", 64, "twice"),
    (CHECK + "--data d --client unix:a --client=unix:b,unix:c", 0, 'a", ?"unix:b", ?"unix:c"'),
    (CHECK + "--data d --http=", 0, ""),
    (CHECK + "--data d --config missing --config /dev/null", 0, ""),
    (CHECK + "--data d --config missing", 74, ""),
    (CHECK + "--dat d", 64, ""),
    (CHECK + "--data", 64, ""),
    ("cli -h", 0, "^quorate cli: "),
    ("cli -h --raw", 0, "^quorate cli: "),
    ("cli --connect unix:nowhere -h", 0, "^quorate cli: "),
    ("cli --raw --help get a", 0, "^quorate cli: "),
    ("cli --help --nonsense", 64, ""),
    ("cli --connect=NODE set -1 --help", 0, "^OK"),
    ("cli get -1", 0, "^--help"),
    ("cli -- get -1", 0, "^--help"),
    ("cli echo --", 0, "^--$"),
    ("cli echo -h", 0, "^-h$"),
    ("cli echo ''", 0, "^$"),
    ("cli -- --raw", 1, "unknown command"),
    ("cli -", 1, "unknown command"),
    ("cli --", 0, "^$"),
    ("cli --no-raw echo \udcff", 0, r'^"\\xff"'),
    ("cli --no-raw --raw --raw echo a", 0, "^a"),
    ("cli --raw --no-raw echo a", 0, '^"a"'),
    ("cli --raw=true ping", 64, ""),
    ("cli --connect unix:missing --connect NODE ping", 0, "PONG"),
    ("cli --connect NODE --connect unix:missing ping", 74, ""),
    ("cli --connect nowhere --connect NODE ping", 64, ""),
    ("cli --connect \udcff ping", 64, ""),
    ("cli --password-file \udcff ping", 74, ""),
    ("cli -n 3 set a 3", 0, "OK"),
    ("cli -n3 get a", 0, "^3"),
    ("cli -n 1 -n=3 get a", 0, "^3"),
    ("cli -n -1 ping", 74, "database"),
    ("cli --user a ping", 64, "no password"),
    ("status --json --json --connect=NODE --", 0, '"is_healthy":true'),
    ("status NODE", 64, ""),
    ("status --connect=", 64, ""),
    ("backup -- -file", 0, "backed up"),
    ("backup file --connect nowhere --connect NODE", 0, "backed up"),
    ("backup -", 0, "backed up"),
    ("backup", 64, "FILE"),
    ("backup a b", 64, ""),
    ("restore --id 1 --id=+2 --data -restored -- -file", 0, "restored"),
    ("restore file", 64, "--data"),
    ("restore file --data d --id 65536", 64, ""),
    ("restore missing --data d", 74, ""),
    ("recover --data -restored --id 2", 1, "nothing was changed"),
    ("recover --yes --data=-restored --id 2 --yes", 0, "recovered"),
    ("recover", 64, "--data"),
    ("bootstrap --data new", 0, "is ready"),
    ("bench --requests=9 NODE --clients 9 --clients 2 --json -- NODE", 0, '"clients": 2'),
    ("bench NODE --seconds 1 --seconds 1", 64, "once"),
    ("bench NODE --clients 0 --clients 1", 64, "from 1 to"),
    ("bench NODE --seed -1", 64, "from 0 to"),
    ("demo --nodes 0", 64, "from 1 to 7"),
    ("demo more", 64, ""),
    ("import --connect NODE", 64, ""),
    ("course", 64, "no replica id"),
    ("course -1", 64, ""),
    ("generate", 64, ""),
    ("generate bash zsh", 64, ""),
    ("generate elvish", 64, "zsh"),
    ("generate bash", 0, "complete .*quorate"),
    ("generate zsh", 0, "^#compdef quorate"),
    ("generate fish", 0, "complete -c quorate"),
    ("generate man", 0, r"\.TH QUORATE 1"),
    ("generate config", 0, "data = "),
]
LINES_06F8C339: Lines = [
    ("help sim", 0, "quorate-sim"),
    ("cli --connect unix:missing,NODE ping", 0, "PONG"),
    ("status --ready unix:missing", 74, ""),
    ("bench NODE --seconds 50ms --value 1k --clients 1", 0, "replies"),
    ("export --redis 7.0 --redis=7.4 dump.rdb", 0, ""),
    ("export --redis 6 dump.rdb", 64, "7.0 or 7.4"),
    ("export --backup file --connect NODE dump.rdb", 64, "--backup"),
    ("import --keep-existing dump.rdb --connect NODE", 0, ""),
    ("import dump.rdb --from NODE --connect NODE", 64, "either"),
    ("import dump.rdb --follow --connect NODE", 64, "--from"),
    ("import-config /dev/null /dev/null", 65, "no settings"),
    ("import-config", 64, "redis.conf"),
    ("import-config a b c", 64, ""),
]
# 0f179cd accepts these lines, and 06f8c339 does not.
LINES_RESTORED: Lines = [
    (CHECK + "--data d --peer-secret-file missing", 0, "missing"),
    (CHECK + "--data d --client unix:~/s", 0, '/s"'),
    ("bootstrap --data spaces --peer-secret-file secret --password-file secret", 0, "is ready"),
]


class CommandLines(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        self.address = "unix:" + os.path.join(self.folder, "client")

    def start_node(self) -> None:
        node = subprocess.Popen(
            [PROGRAM, "serve", "--data", "data", "--bootstrap", "--client", self.address, "--peer",
             "unix:peer", "--election-timeout", "100"],
            cwd=self.folder, env=environment({"QUORATE_LOG": "off"}), stdout=subprocess.PIPE)
        assert node.stdout
        self.addCleanup(node.communicate)
        self.addCleanup(node.terminate)
        self.assertEqual(node.stdout.readline(), b"ready: node 1\n")

    def execute(self, line: str) -> Tuple[int, str]:
        words = [word.replace("NODE", self.address) for word in shlex.split(line)]
        done = subprocess.run(
            [PROGRAM, *words], cwd=self.folder, env=environment({"QUORATE_CONNECT": self.address}),
            stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False)
        return done.returncode, (done.stdout + done.stderr).decode(errors="replace")

    def check_lines(self, lines: Lines) -> None:
        for line, status, pattern in lines:
            with self.subTest(line=line):
                found, output = self.execute(line)
                self.assertEqual(found, status, output)
                self.assertTrue(re.search(pattern, output), output)

    def check_options(self, commands: Dict[str, str]) -> None:
        """An option is known if the error is about its value, or about the next argument."""
        for command, options in commands.items():
            for option in options.split():
                name = "--" + option.rstrip("=")
                rest, error = ("", "missing argument") if "=" in option else ("--?", "--?")
                with self.subTest(command=command, option=option):
                    status, output = self.execute(" ".join([command, name, rest]))
                    self.assertEqual(status, 64)
                    self.assertIn(error, output)

    def test_0f179cd(self) -> None:
        self.check_options(OPTIONS_0F179CD)
        self.start_node()
        self.check_lines(LINES_0F179CD)

    def test_06f8c339(self) -> None:
        self.check_options(OPTIONS_06F8C339)
        self.start_node()
        self.check_lines(LINES_06F8C339)

    def test_what_only_0f179cd_has_accepted(self) -> None:
        with open(os.path.join(self.folder, "secret"), "w", encoding="utf-8") as file:
            file.write("0123456789abcdef \n")
        self.check_lines(LINES_RESTORED)
