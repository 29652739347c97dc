"""The hosts of the guides, as directories with loopback addresses.

The nodes, the tools and the script `install` are real. This file takes the place of apt, scp, sudo
and systemd, so it needs no root; `./run.py packages secured-hosts` uses the real ones.
"""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Optional

from developer import build

from . import pages

TIMEOUT = 90.0
PORT = 26379
HEALTHY = "the cluster survives 1 failure"
PACKAGE = re.compile(r"quorate_\S+\.deb")
SYSTEM_PATH = re.compile(r"(?<![\w/.])/(?=etc/quorate|var/lib/quorate|backup/)")
# For `install`, which prints its calls of systemd here.
FAKE_ROOT = 'id() { echo 0; }; getent() { :; }; systemctl() { echo "systemctl $*"; }\n'


class Host:
    """A machine. A package is a link to the program that it installs."""

    def __init__(self, root: Path, network: str):
        self.root, self.network = root, network
        self.home, self.settings = root / "home", root / "etc/quorate/quorate.toml"
        self.program = root / "bin/quorate"
        self.node: Optional[subprocess.Popen[bytes]] = None
        for folder in ("home", "bin", "backup", "etc/quorate", "var/lib/quorate"):
            (root / folder).mkdir(parents=True)

    def translate(self, text: str) -> str:
        """Replaces the addresses, ports and system paths of the manual."""
        text = text.replace("10.0.0.", f"{self.network}.").replace(":6379", f":{PORT}")
        return SYSTEM_PATH.sub(f"{self.root}/", text)

    def attempt(self, script: str, name: str = "sh", stdin: str = "") -> tuple[int, str]:
        """Returns the exit code and the output."""
        tools = self.settings.with_name("client.toml")
        environment = {"PATH": f"{self.program.parent}:{os.environ['PATH']}",
                       "QUORATE_CLIENT_CONFIG": str(tools) if tools.exists() else ""}
        done = subprocess.run(["sh", "-ec", self.translate(script).replace("sudo ", ""), name],
                              cwd=self.home, env=environment, input=stdin, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT)
        return done.returncode, done.stdout.strip()

    def run(self, script: str, name: str = "sh", stdin: str = "") -> str:
        code, output = self.attempt(script, name, stdin)
        assert code == 0, f"{script}\nexit code {code}: {output}"
        return output

    def repeat(self, script: str, expected: str) -> str:
        """Repeats a command until it succeeds with this text."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            code, output = self.attempt(script)
            if code == 0 and expected in output:
                return output
            assert time.monotonic() < deadline, f"{script}\n{output}\n{self.log()[-3000:]}"
            time.sleep(0.2)

    def log(self) -> str:
        return (self.root / "log").read_text("utf-8")

    def install_package(self, name: str) -> None:
        self.program.unlink(missing_ok=True)
        self.program.symlink_to((self.home / name).resolve(strict=True))
        self.settings.touch()
        if self.node:
            self.systemctl("restart")

    def install_files(self, script: str) -> None:
        text = (self.home / script).read_text("utf-8").replace("--group quorate", "")
        output = self.run(FAKE_ROOT + text, name=script)
        [action] = re.findall(r"^systemctl --no-block (\w+) quorate$", output, re.MULTILINE)
        self.systemctl(action)

    def systemctl(self, action: str) -> None:
        assert action in ("start", "stop", "restart"), action
        if action != "start" and self.node:
            self.node.terminate()
            self.node.wait(TIMEOUT)
            self.node = None
        if action != "stop" and not self.node:
            settings = self.root / "service.toml"
            settings.write_text(self.translate(self.settings.read_text("utf-8")), "utf-8")
            with open(self.root / "log", "ab") as log:
                self.node = subprocess.Popen([self.program, "serve", "--config", settings],
                                             env=self._variables_of_unit(),
                                             stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _variables_of_unit(self) -> dict[str, str]:
        """Only the unit of this build reads the file."""
        file = self.settings.with_name("upgrade.env")
        if not file.exists() or not self.program.samefile(build.BINARY):
            return {}
        return dict(line.split("=", 1) for line in file.read_text("utf-8").splitlines())

    def power_off(self) -> None:
        if self.node:
            self.node.kill()
            self.node.wait()
            self.node = None


class Hosts:
    """The machines 10.0.0.1 to 10.0.0.3, and the spare machine 10.0.0.13."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack):
        network = _reserve_network(stack)
        self.all = {number: Host(folder / str(number), network) for number in (1, 2, 3, 13)}
        for host in self.all.values():
            stack.callback(host.power_off)

    def __getitem__(self, number: int) -> Host:
        return self.all[number]

    def install(self, program: str = build.BINARY) -> None:
        """Follows the guide to the installation."""
        (self[1].home / PACKAGE.findall(pages.text("run/install.md"))[0]).symlink_to(program)
        self.follow("run/install.md")

    def follow(self, page: str) -> str:
        """Runs all shell commands of a page, and returns the output of the last one."""
        return [self.run(block) for block in pages.blocks(page, "sh")][-1]

    def run(self, block: str) -> str:
        """Runs each line on the hosts of the preceding comment, or else on the first host."""
        numbers, output = [1], ""
        for line in block.splitlines():
            if line == "# on every host":
                numbers = [1, 2, 3]
            elif line.startswith("# on "):
                numbers = [int(number) for number in re.findall(r"10\.0\.0\.(\d+)", line)]
            else:
                output = "\n".join(self._run_line(self[number], line) for number in numbers)
        return output

    def _run_line(self, host: Host, line: str) -> str:
        words = line.removeprefix("sudo ").split()
        if words[:2] == ["apt", "install"]:
            host.install_package(words[2])
        elif words[0] == "systemctl":
            host.systemctl(words[1])
        elif words[0].endswith("/install"):
            host.install_files(words[0])
        elif words[:2] == ["scp", "-r"]:
            target = self[int(words[-1].rstrip(":").split(".")[-1])]
            for source in (host.home / name for name in words[2:-1]):
                if source.is_dir():
                    shutil.copytree(source, target.home / source.name, dirs_exist_ok=True)
                else:
                    shutil.copy(source, target.home, follow_symlinks=False)
        elif words == ["quorate", "status"]:
            return host.repeat(line, HEALTHY)
        elif words[:2] == ["quorate", "setup"]:
            return host.run(f"{line} --port {PORT}")
        elif words[:3] == ["quorate", "recover", "--id"]:
            return host.run(f"{line} --yes")
        else:
            return host.run(line)
        return ""


def _reserve_network(stack: contextlib.ExitStack) -> str:
    """The first three parts of loopback addresses that no other test uses meanwhile."""
    for number in range(256):
        with contextlib.suppress(OSError):
            stack.enter_context(socket.create_server((f"127.251.{number}.254", PORT)))
            return f"127.251.{number}"
    raise OSError("no free loopback network")
