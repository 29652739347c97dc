"""Three Valkey servers, one of them the primary, with three Sentinels that replace it.

Each machine has a server and a Sentinel. The Sentinels wait two seconds for a silent primary; their
default is 30. With one second, they often replace the new primary, too, which loses more writes.
"""

import os
from typing import Any, Dict, List, Optional, Tuple

from cluster.resp import Connection, ReplyError
from developer import servers

from .machines import Machine
from .quorate import CLUSTER
from .servers import REPLY_TIMEOUT, SERVERS, Servers, choose_ports

PACKAGE = ("valkey-server", servers.VERSIONS["valkey-server"])
COMMON = """\
bind {host}
port {port}
dir {folder}
protected-mode no
"""
SENTINEL = """\
sentinel monitor {cluster} {primary} 2
sentinel down-after-milliseconds {cluster} 2000
sentinel failover-timeout {cluster} 5000
"""


def fields(words: List[bytes]) -> Dict[str, str]:
    return {name.decode(): value.decode() for name, value in zip(words[::2], words[1::2])}


class Valkey(Servers):
    """Valkey as the packages of Debian run it: a restarted server reads its own configuration file,
    which Valkey and Sentinel change when the primary is replaced.
    """

    name = "Valkey, defaults"
    # The lines of the servers' configuration that differ from the defaults.
    settings: Tuple[str, ...] = ()

    def __init__(self, logs: str, data: str, machines: Optional[Dict[str, Machine]] = None):
        super().__init__(logs, data, machines)
        self._sentinels = ["sentinel%d" % number for number in range(1, SERVERS + 1)]
        for server, sentinel in zip(self.names(), self._sentinels):
            self._machines[sentinel] = self.machine(server)
        first = choose_ports(2 * SERVERS)
        self._addresses = {name: (self.machine(name).host, first + place)
                           for place, name in enumerate(self.names() + self._sentinels)}
        for name in self._addresses:
            self._configure(name)

    def _configure(self, name: str) -> None:
        os.makedirs(self.folder(name))
        host, port = self._addresses[name]
        primary = "%s %d" % self._addresses[self.names()[0]]
        text = COMMON.format(host=host, port=port, folder=self.folder(name))
        if name in self._sentinels:
            text += SENTINEL.format(cluster=CLUSTER, primary=primary)
        else:
            text += "".join(line + "\n" for line in self.settings)
        if name in self.names()[1:]:
            text += "replicaof %s\n" % primary
        with open(self._configuration(name), "w", encoding="utf-8") as file:
            file.write(text)
            # The file must survive a loss of power.
            file.flush()
            os.fsync(file.fileno())

    def _configuration(self, name: str) -> str:
        return os.path.join(self.folder(name), "valkey.conf")

    def neighbours(self, name: str) -> List[str]:
        return [name, self._sentinels[self.names().index(name)]]

    def command(self, name: str) -> List[str]:
        mode = ["--sentinel"] if name in self._sentinels else []
        return [servers.program(*PACKAGE), self._configuration(name), *mode]

    def start_all(self) -> None:
        """Does not wait for `is_ready`, because the first copy of the data takes five seconds."""
        for name in self.names():
            self.start(name)
        # A Sentinel that finds no replicas at its start looks again only after ten seconds.
        self.wait_until(lambda: self._replicas(self.names()[0], b"state=") == SERVERS - 1)
        for name in self._sentinels:
            self.start(name)

    def is_ready(self) -> bool:
        """Whether both replicas have all data, and each Sentinel could replace the primary."""
        primary = self.leader()
        return (primary is not None and self._replicas(primary, b"state=online") == SERVERS - 1
                and all(map(self._sees_all, self._sentinels)))

    def _replicas(self, name: str, state: bytes) -> int:
        """The number of a server's replicas whose state begins with this text."""
        return (self._ask(name, "INFO", "replication") or b"").count(b"," + state)

    def _sees_all(self, sentinel: str) -> bool:
        # That flag is the last opinion of another Sentinel, and stays after a failover.
        flags = [fields(other)["flags"].replace(",master_down", "")
                 for kind in ("REPLICAS", "SENTINELS")
                 for other in self._ask(sentinel, "SENTINEL", kind, CLUSTER) or []]
        return flags == ["slave"] * (SERVERS - 1) + ["sentinel"] * (SERVERS - 1)

    def _ask(self, name: str, *words: str) -> Any:
        """The reply, or None if there is none or an error."""
        try:
            with Connection(self._addresses[name], REPLY_TIMEOUT) as connection:
                return connection.ask(*words)
        except (OSError, ReplyError):
            return None

    def leader(self) -> Optional[str]:
        """The server that all Sentinels name, if none of them is replacing it."""
        views = [fields(self._ask(name, "SENTINEL", "MASTER", CLUSTER) or [])
                 for name in self._sentinels]
        for name in self.names():
            expected = ("master", str(self._addresses[name][1]))
            if all((view.get("flags"), view.get("port")) == expected for view in views):
                return name
        return None

    def sentinels(self) -> List[Tuple[str, int]]:
        return [self._addresses[name] for name in self._sentinels]


class ValkeyEverysec(Valkey):
    name = "Valkey, everysec"
    settings = ("appendonly yes", "appendfsync everysec")


class ValkeyAlways(Valkey):
    name = "Valkey, always"
    settings = ("appendonly yes", "appendfsync always")


class SafestValkey(Valkey):
    """Replicas report once a second, so a smaller lag would also refuse writes without a fault."""

    name = "Valkey, safest"
    settings = (*ValkeyAlways.settings, "min-replicas-to-write 1", "min-replicas-max-lag 2")
    needs_wait_aof = True
