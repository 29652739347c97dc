"""Where servers run: all on this machine, or each on an emulated one that can fail.

An emulated machine is a network namespace and a disk. The namespace of this process has the
clients, and routes between the machines. `isolate` must first separate it from the real network.
"""

import ctypes
import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Dict, List, Sequence

from bench import loop_disk
from bench.loop_disk import LoopDisk, run
from cluster.ports import HOST

DISK_BYTES = 1 << 30
# From <linux/sched.h>.
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000


def obstacle() -> str:
    """Why machines cannot be emulated here, or ""."""
    missing = [name for name in ("ip", "nsenter", "unshare") if shutil.which(name) is None]
    if missing:
        return f"{missing[0]} is not installed (apt-get install iproute2 util-linux)"
    return loop_disk.obstacle()


def isolate() -> None:
    """Gives this thread and its children a network and mounts of their own, which end with them."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"cannot create namespaces: {os.strerror(number)}")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")


class Machine:
    """This machine. Only its processes can fail."""

    host = HOST

    def folder(self, data: str) -> str:
        """Where servers keep their files. `data` is the folder of their system."""
        return data

    def command(self, words: List[str]) -> List[str]:
        """The command that runs a program here. The program keeps the process id."""
        return words


class EmulatedMachine(Machine):
    """Has the address 10.NETWORK.NUMBER.1. Use it in a `with` statement."""

    def __init__(self, home: str, network: int, number: int):
        self.host = f"10.{network}.{number}.1"
        self._router = f"10.{network}.{number}.254"
        self._port = f"port{network}-{number}"
        self._namespace = os.path.join(home, f"machine{number}.net")
        self._disk = LoopDisk(os.path.join(home, f"machine{number}"), DISK_BYTES)
        self._stack = ExitStack()

    def __enter__(self) -> "EmulatedMachine":
        with ExitStack() as stack:
            stack.enter_context(self._disk)
            Path(self._namespace).touch()
            self._create_network()
            stack.callback(run, "umount", self._namespace)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: Any) -> None:
        self._stack.close()

    def folder(self, data: str) -> str:
        return self._disk.folder

    def command(self, words: List[str]) -> List[str]:
        return ["nsenter", f"--net={self._namespace}", *words]

    def cut_off(self) -> None:
        """Drops its packets from and to other machines, without an error. Clients still reach it.
        """
        self._change_rules("add")

    def reconnect(self) -> None:
        self._change_rules("delete")

    def lose_power(self) -> None:
        """Its processes must be stopped before, and killed afterwards. So no peer sees them end."""
        run(*self.command(["ip", "link", "set", "eth0", "down"]))
        self._disk.lose_power()

    def boot(self) -> None:
        """Replaces the namespace, because its sockets would still send what they had queued."""
        run("ip", "link", "delete", self._port)
        run("umount", self._namespace)
        self._create_network()
        self._disk.recover()

    def _change_rules(self, verb: str) -> None:
        # Packets for the clients are delivered before any rule applies, and those from the clients
        # have the interface lo. In this order, the clients are never cut off.
        rules = [f"priority 1 to {self.host} iif lo lookup main",
                 f"priority 2 to {self.host} blackhole", f"priority 3 iif {self._port} blackhole"]
        lines = [f"rule {verb} {rule}\n" for rule in (rules if verb == "add" else rules[::-1])]
        run("ip", "-batch", "-", stdin="".join(lines))

    def _create_network(self) -> None:
        run("unshare", f"--net={self._namespace}", "true")
        run("ip", "link", "add", self._port, "up", "type", "veth",
            "peer", "name", "eth0", "netns", self._namespace)
        run("ip", "address", "add", self._router + "/24", "dev", self._port)

        for line in ("link set lo up", f"address add {self.host}/24 dev eth0", "link set eth0 up",
                     f"route add default via {self._router}"):
            run(*self.command(["ip", *line.split()]))


def emulate(names: Sequence[str], home: str, network: int, stack: ExitStack) -> Dict[str, Machine]:
    """A machine for each name, until `stack` is closed. Each system needs another `network`."""
    return {name: stack.enter_context(EmulatedMachine(home, network, number))
            for number, name in enumerate(names, 1)}


def beside_the_clients(network: int) -> Machine:
    """This machine, with an address that the emulated ones can reach."""
    machine = Machine()
    machine.host = f"10.{network}.0.1"
    run("ip", "address", "add", machine.host + "/32", "dev", "lo")
    return machine
