"""Bare Debian systems that boot with systemd, in a network of their own.

Each is a container of systemd-nspawn: an overlay over a common base system, with its own network
namespace. The namespaces are connected by a bridge in another one, so there is no connection to the
outside.
"""

import os
import signal
import subprocess
import time
from typing import Any, Callable, List, Optional

from clients.install import NotAvailable, system_package
from clients.results import Mismatch
from developer import build

from . import control_groups

BASE = os.path.join(build.REPOSITORY, "target", "debian")
RELEASE = "bookworm"
MIRROR = "http://deb.debian.org/debian"
BOOT_TIMEOUT = 60.0
COMMAND_TIMEOUT = 120.0
PAUSE = 0.1
# The exit status of systemd-nspawn when the container wants to reboot.
REBOOT = 133
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C",
               "DEBIAN_FRONTEND": "noninteractive"}


def run(*words: str, **options: Any) -> str:
    """The output of a command."""
    done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, timeout=COMMAND_TIMEOUT, check=False, **options)
    text = done.stdout.decode("utf-8", "replace").strip()
    if done.returncode != 0:
        raise Mismatch("%s: status %d: %s" % (" ".join(words)[:100], done.returncode, text[-500:]))
    return text


def wait_for(action: Callable[[], str], timeout: float = COMMAND_TIMEOUT,
             pause: float = PAUSE) -> str:
    """Repeats a command until it succeeds."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            return action()
        except Mismatch:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)


def base_system() -> str:
    """The directory of a minimal Debian system, which is installed once."""
    if os.geteuid() != 0:
        raise NotAvailable("only root can start containers")
    system_package("debootstrap", "debootstrap")
    system_package("systemd-container", "systemd-nspawn")
    system_package("iproute2", "ip")
    mark = os.path.join(BASE, "complete")
    if not os.path.exists(mark):
        print("      installing: a Debian system in %s" % BASE, flush=True)
        run("rm", "-rf", BASE)
        subprocess.run(["debootstrap", "--variant=minbase", "--include=systemd-sysv,sudo", RELEASE,
                        BASE, MIRROR], stdout=subprocess.DEVNULL, check=True)
        with open(mark, "w", encoding="utf-8"):
            pass
    return BASE


def download(*packages: str) -> None:
    """Puts packages into the cache of apt, so that machines can install them without a network."""
    base = base_system()
    with open(os.path.join(base, "etc/apt/apt.conf.d/90tests"), "w", encoding="utf-8") as file:
        file.write('APT::Get::Assume-Yes "true";\nAPT::Install-Recommends "false";\n')
    for words in (["update"], ["install", "--download-only", *packages]):
        subprocess.run(["chroot", base, "apt-get", "-qq", *words], stdout=subprocess.DEVNULL,
                       check=True)


class Network:
    """A bridge to which machines can be connected. Use it in a `with` statement."""

    def __init__(self) -> None:
        self._prefix = "quorate-%d" % os.getpid()
        self._namespaces: List[str] = []
        self.switch = self._add("switch")

    def __enter__(self) -> "Network":
        run("ip", "-n", self.switch, "link", "add", "bridge", "type", "bridge")
        run("ip", "-n", self.switch, "link", "set", "bridge", "up")
        run("ip", "-n", self.switch, "link", "set", "lo", "up")
        return self

    def __exit__(self, *_: Any) -> None:
        for namespace in self._namespaces:
            run("ip", "netns", "delete", namespace)

    def _add(self, name: str) -> str:
        namespace = "%s-%s" % (self._prefix, name)
        run("ip", "netns", "add", namespace)
        self._namespaces.append(namespace)
        return namespace

    def connect(self, name: str, address: str) -> str:
        """A new network namespace with this address."""
        namespace = self._add(name)
        run("ip", "-n", self.switch, "link", "add", name, "type", "veth",
            "peer", "name", "host0", "netns", namespace)
        run("ip", "-n", self.switch, "link", "set", name, "master", "bridge", "up")
        run("ip", "-n", namespace, "address", "add", address + "/24", "dev", "host0")
        run("ip", "-n", namespace, "link", "set", "host0", "up")
        run("ip", "-n", namespace, "link", "set", "lo", "up")
        return namespace


class Machine:
    """A machine that keeps its files when it reboots. Use it in a `with` statement."""

    def __init__(self, folder: str, name: str, network: Network, address: str):
        self.name, self.address = name, address
        self._folder = os.path.join(folder, name)
        self.root = os.path.join(self._folder, "root")
        self.namespace = network.connect(name, address)
        self._process: Optional[subprocess.Popen] = None
        roots = control_groups.for_systemd()
        self._groups = [os.path.join(root, os.path.basename(self.namespace)) for root in roots]

    def __enter__(self) -> "Machine":
        upper, work = [os.path.join(self._folder, name) for name in ("upper", "work")]
        for directory in (self.root, upper, work):
            os.makedirs(directory)
        layers = "lowerdir=%s,upperdir=%s,workdir=%s" % (base_system(), upper, work)
        run("mount", "-t", "overlay", "overlay", "-o", layers, self.root)
        for name, text in (("hostname", self.name), ("hosts", "127.0.0.1 localhost " + self.name)):
            with open(os.path.join(self.root, "etc", name), "w", encoding="utf-8") as file:
                file.write(text + "\n")
        self._boot()
        return self

    def __exit__(self, *_: Any) -> None:
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(BOOT_TIMEOUT)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
        for group in self._groups:
            run("find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", "+")
        run("umount", self.root)

    def _boot(self) -> None:
        """Starts the container in a control group of its own, because this machine may have no
        systemd that provides one."""
        for group in self._groups:
            os.makedirs(group, exist_ok=True)
        enter = "".join("echo $$ > %s/cgroup.procs; " % group for group in self._groups)
        options = ["--register=no", "--keep-unit", "--boot", "--machine=" + self.name,
                   "--network-namespace-path=/run/netns/" + self.namespace,
                   "--directory=" + self.root]
        with open(os.path.join(self._folder, "console"), "ab") as console:
            self._process = subprocess.Popen(
                ["sh", "-c", enter + 'exec systemd-nspawn "$@"', "sh", *options],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True)
        self.wait_for("systemctl is-system-running --wait")

    def reboot(self) -> None:
        self.run("systemctl reboot")
        status = self._process.wait(BOOT_TIMEOUT)
        if status != REBOOT:
            raise Mismatch("%s stopped with status %d instead of a reboot" % (self.name, status))
        self._boot()

    def power_off(self) -> None:
        """The network goes first, because a dead machine closes no connections."""
        run("ip", "-n", self.namespace, "link", "set", "host0", "down")
        os.kill(int(run("pgrep", "--parent", str(self._process.pid))), signal.SIGKILL)
        self._process.wait(BOOT_TIMEOUT)

    def power_on(self) -> None:
        run("ip", "-n", self.namespace, "link", "set", "host0", "up")
        self._boot()

    def run(self, script: str) -> str:
        """The output of a script that runs as root in /root."""
        leader = run("pgrep", "--parent", str(self._process.pid))
        return run("nsenter", "--target", leader, "--mount", "--uts", "--ipc", "--net", "--pid",
                   "--root", "--wd", "bash", "-ec", "cd /root\n" + script, env=ENVIRONMENT)

    def wait_for(self, script: str) -> str:
        """Repeats a script until it succeeds."""
        return wait_for(lambda: self.run(script))
