"""A cluster of three quorate nodes with default settings."""

import os
from typing import Dict, List, Optional, Tuple

from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import build

from .machines import Machine
from .servers import REPLY_TIMEOUT, SERVERS, Servers, choose_ports

CLUSTER = "jobs"


class Quorate(Servers):
    """The nodes. Each of them is also a Sentinel for clients."""

    name = "quorate, Sentinel mode"
    # What precedes the address for clients, such as "single=".
    role_prefix = ""

    def __init__(self, logs: str, data: str, machines: Optional[Dict[str, Machine]] = None):
        super().__init__(logs, data, machines)
        first = choose_ports(2 * SERVERS)
        self._ports = {name: first + place for place, name in enumerate(self.names())}
        self._peers = [
            "%d=tcp:%s:%d" % (place + 1, self.machine(name).host, first + SERVERS + place)
            for place, name in enumerate(self.names())]
        self._secret = os.path.join(data, "secret")
        with open(os.open(self._secret, os.O_CREAT | os.O_WRONLY, 0o600), "w",
                  encoding="ascii") as secret:
            secret.write(os.urandom(32).hex())

    def address_of(self, name: str) -> Tuple[str, int]:
        """The address for clients."""
        return self.machine(name).host, self._ports[name]

    def command(self, name: str) -> List[str]:
        is_remote = self.machine(name).host != HOST
        remote = ["--peer-secret-file", self._secret, "--protected-mode=false"] if is_remote else []
        # quorate rejects variables with its prefix that are not settings.
        return ["env", "--unset=" + build.FOLDER_VARIABLE,
                build.BINARY, "serve", "--auto-membership", "--cluster", CLUSTER,
                "--id", str(self.names().index(name) + 1),
                "--data", self.folder(name),
                "--client", "%stcp:%s:%d" % (self.role_prefix, *self.address_of(name)),
                "--peers", ",".join(self._peers), *remote]

    def _info(self, name: str) -> Dict[str, str]:
        """The fields of INFO. Empty if the node does not reply."""
        if not self.is_running(name):
            return {}
        try:
            with Connection(self.address_of(name), REPLY_TIMEOUT) as connection:
                return connection.info()
        except (OSError, ReplyError):
            return {}

    def is_ready(self) -> bool:
        leaders = {self._info(name).get("leader", "none") for name in self.names()}
        return len(leaders) == 1 and leaders.pop().isdigit()

    def leader(self) -> Optional[str]:
        leaders = [name for name in self.names() if self._info(name).get("state") == "leader"]
        return leaders[0] if leaders else None

    def sentinels(self) -> List[Tuple[str, int]]:
        return [self.address_of(name) for name in self.names()]
