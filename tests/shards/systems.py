"""Shards of three servers each, of quorate or of Valkey, behind one interface."""

import os
import time
from typing import Any, Callable, Dict, List, Optional, Tuple

from bench.systems.process import StartFailed
from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import build
from queues.servers import Servers, choose_ports

SIZE = 3
SLOTS = 16384
TIMEOUT = 120.0

# The first and the last slot.
Slots = Tuple[int, int]


def wait_for(what: str, is_done: Callable[[], Any], pause: float = 0.02) -> None:
    """Waits until a function returns a true value. Its errors count as false."""
    deadline, problem = time.monotonic() + TIMEOUT, ""
    while time.monotonic() < deadline:
        try:
            if is_done():
                return
        except (OSError, ReplyError) as error:
            problem = " (%s)" % error
        time.sleep(pause)
    raise StartFailed("timeout while waiting until %s%s" % (what, problem))


class Shards(Servers):
    """The servers. Each is named by its port."""

    def __init__(self, program: str, count: int, logs: str, data: str):
        super().__init__(logs, data)
        self.program, self.count, self.logs = program, count, logs
        self.first_port: int = choose_ports(2 * SIZE * count)

    def ports(self, shard: int) -> List[int]:
        return [self.first_port + SIZE * shard + place for place in range(SIZE)]

    def names(self) -> List[str]:
        return [str(port) for shard in range(self.count) for port in self.ports(shard)]

    def peer_port(self, port: int) -> int:
        return port + SIZE * self.count

    def ask(self, port: int, *words: Any) -> Any:
        with Connection((HOST, port), 10.0) as connection:
            return connection.ask(*words)

    def info(self, port: int) -> Dict[str, str]:
        """The fields of INFO. Empty if the server does not reply."""
        try:
            with Connection((HOST, port), 2.0) as connection:
                return dict(connection.info())
        except (OSError, ReplyError):
            return {}

    def is_ready(self) -> bool:
        return all(self.info(int(name)) for name in self.names())

    def master(self, shard: int) -> int:
        """The port of the leader of a shard. Waits until there is one."""
        found: List[int] = []

        def is_found() -> bool:
            found[:] = [port for port in self.ports(shard) if self.leads(self.info(port))]
            return len(found) == 1
        wait_for("shard %d has one leader" % shard, is_found)
        return found[0]

    def owner(self, slot: int, port: int) -> Optional[int]:
        """The shard that owns a slot, according to the server at this port."""
        for first, last, master, *_ in self.ask(port, "CLUSTER", "SLOTS"):
            if first <= slot <= last:
                return int(master[1] - self.first_port) // SIZE
        return None

    def has_moved(self, slots: Slots, source: int, target: int) -> bool:
        """The last slot moves last."""
        return all(self.owner(slots[1], self.master(shard)) == target for shard in (source, target))

    def cpu_seconds(self) -> float:
        """The CPU time of all servers."""
        fields = [self.info(int(name)) for name in self.names()]
        return sum(float(one["used_cpu_sys"]) + float(one["used_cpu_user"]) for one in fields)

    def leads(self, info: Dict[str, str]) -> bool:
        raise NotImplementedError

    def join(self, shard: int) -> None:
        """Adds a shard without slots. Shard 0 comes first, and gets all slots."""
        raise NotImplementedError

    def begin_move(self, slots: Slots, source: int, target: int) -> None:
        raise NotImplementedError

    def end_move(self, slots: Slots, source: int, target: int) -> None:
        """Waits until the slots have moved."""
        raise NotImplementedError

    def leave(self, shard: int) -> None:
        """Removes a shard without slots, and stops its servers."""
        raise NotImplementedError


class Quorate(Shards):
    """Nodes with default settings."""

    name = "quorate"

    def __init__(self, program: str, count: int, logs: str, data: str):
        super().__init__(program, count, logs, data)
        # See src/server/test_steps.rs.
        self.steps = os.path.join(data, "steps")
        os.makedirs(self.steps)

    def command(self, name: str) -> List[str]:
        ports = self.ports((int(name) - self.first_port) // SIZE)
        peers = ["%d=tcp:%s:%d" % (place + 1, HOST, self.peer_port(port))
                 for place, port in enumerate(ports)]
        # quorate rejects variables with its prefix that are not settings.
        return ["env", "--unset=" + build.FOLDER_VARIABLE, "TEST_STEPS=" + self.steps,
                self.program, "serve", "--auto-membership",
                "--id", str(ports.index(int(name)) + 1),
                "--data", os.path.join(self.data, name), "--client", "tcp:%s:%s" % (HOST, name),
                "--peers", ",".join(peers)]

    def leads(self, info: Dict[str, str]) -> bool:
        return info.get("state") == "leader"

    def _change(self, shard: int, *words: Any) -> None:
        wait_for("%s succeeds" % words[0], lambda: self.ask(self.master(shard), *words))

    def _await_nodes(self, count: int) -> None:
        wait_for("shard 0 knows %d nodes" % count,
                 lambda: len(self.ask(self.master(0), "CLUSTER", "NODES").splitlines()) == count)

    def join(self, shard: int) -> None:
        if shard == 0:
            self._change(0, "SHARD.ENABLE", "%08x" % 1, self.first_port)
            wait_for("the first shard has its claim", lambda: b"cluster_my_epoch:0"
                     not in self.ask(self.master(0), "CLUSTER", "INFO"))
            return
        state = self.ask(self.master(0), "SHARD.STATE")
        self._change(shard, "SHARD.JOIN", "%08x" % (shard + 1), state)
        self._await_nodes(SIZE * (shard + 1))

    def begin_move(self, slots: Slots, source: int, target: int) -> None:
        self._change(source, "SHARD.MOVE", "%08x" % (target + 1), "%d-%d" % slots)

    def end_move(self, slots: Slots, source: int, target: int) -> None:
        wait_for("the slots have moved", lambda: self.has_moved(slots, source, target))

    def leave(self, shard: int) -> None:
        self._change(shard, "SHARD.LEAVE")
        self._await_nodes(SIZE * shard)
        for port in self.ports(shard):
            self.kill(str(port))


class Valkey(Shards):
    """Masters with two replicas, which sync every write and move slots with MIGRATESLOTS."""

    name = "Valkey 9.1"
    # In milliseconds. This is the election timeout of quorate.
    node_timeout = "1000"

    def command(self, name: str) -> List[str]:
        folder = os.path.join(self.data, name)
        os.makedirs(folder, exist_ok=True)
        settings = {
            "bind": HOST, "port": name, "dir": folder, "appendonly": "yes", "appendfsync": "always",
            "save": "", "cluster-enabled": "yes", "cluster-port": str(self.peer_port(int(name))),
            "cluster-node-timeout": self.node_timeout, "cluster-allow-replica-migration": "no",
            "cluster-require-full-coverage": "no", "repl-diskless-sync-delay": "0",
        }
        return [self.program, *(word for key, value in settings.items()
                                for word in ("--" + key, value))]

    def leads(self, info: Dict[str, str]) -> bool:
        return info.get("role") == "master"

    def join(self, shard: int) -> None:
        master, *replicas = self.ports(shard)
        if shard == 0:
            self.ask(master, "CLUSTER", "ADDSLOTSRANGE", 0, SLOTS - 1)
        for port in self.ports(shard):
            self.ask(self.first_port, "CLUSTER", "MEET", HOST, port, self.peer_port(port))
        name = self.ask(master, "CLUSTER", "MYID")
        for port in replicas:
            self._replicate(port, name)
        wait_for("the new master works", lambda: b"state:ok" in self.ask(master, "CLUSTER", "INFO"))

    def _replicate(self, port: int, master: bytes) -> None:
        wait_for("a replica knows its master",
                 lambda: self.ask(port, "CLUSTER", "REPLICATE", master))
        wait_for("a replica has the data",
                 lambda: self.info(port).get("master_link_status") == "up")

    def _migrate(self, slots: Slots, source: int, target: int) -> Any:
        name = self.ask(self.master(target), "CLUSTER", "MYID")
        return self.ask(self.master(source), "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *slots,
                        "NODE", name)

    def begin_move(self, slots: Slots, source: int, target: int) -> None:
        wait_for("the move begins", lambda: self._migrate(slots, source, target))

    def end_move(self, slots: Slots, source: int, target: int) -> None:
        # After a failure, the operator must begin again. While a move runs, that is refused.
        wait_for("the slots have moved", lambda: self.has_moved(slots, source, target)
                 or not self._migrate(slots, source, target))

    def leave(self, shard: int) -> None:
        names = [self.ask(port, "CLUSTER", "MYID") for port in self.ports(shard)]
        for port in self.ports(shard):
            self.kill(str(port))
        for name in names:
            self.ask(self.master(0), "CLUSTER", "FORGET", name)


class PatientValkey(Valkey):
    """With the default timeout, because a master can be silent for a second during a large move."""

    node_timeout = "15000"

    def command(self, name: str) -> List[str]:
        # With the default of 256 MB, a move under writes of 4 MB begins again and again.
        return [*super().command(name), "--client-output-buffer-limit", "replica 0 0 0"]
