"""A cluster of three quorate nodes with default settings."""

import os
from typing import Dict, List, Optional

from cluster.ports import HOST
from cluster.resp import Connection, ReplyError
from developer import build

from .servers import REPLY_TIMEOUT, SERVERS, Servers, choose_ports

CLUSTER = "jobs"


class Quorate(Servers):
    """The nodes. Each of them is also a Sentinel for clients."""

    name = "quorate, Sentinel mode"
    # What precedes the address for clients, such as "single=".
    role_prefix = ""

    def __init__(self, logs: str, data: str):
        super().__init__(logs, data)
        first = choose_ports(2 * SERVERS)
        self._ports = {name: first + place for place, name in enumerate(self.names())}
        self._peers = ["%d=tcp:%s:%d" % (place + 1, HOST, first + SERVERS + place)
                       for place in range(SERVERS)]

    def command(self, name: str) -> List[str]:
        # quorate rejects variables with its prefix that are not settings.
        return ["env", "--unset=" + build.FOLDER_VARIABLE,
                build.BINARY, "serve", "--auto-membership", "--cluster", CLUSTER,
                "--id", str(self.names().index(name) + 1),
                "--data", os.path.join(self.data, name),
                "--client", "%stcp:%s:%d" % (self.role_prefix, HOST, self._ports[name]),
                "--peers", ",".join(self._peers)]

    def _info(self, name: str) -> Dict[str, str]:
        """The fields of INFO. Empty if the node does not reply."""
        if not self.is_running(name):
            return {}
        try:
            with Connection((HOST, self._ports[name]), REPLY_TIMEOUT) as connection:
                return connection.info()
        except (OSError, ReplyError):
            return {}

    def is_ready(self) -> bool:
        leaders = {self._info(name).get("leader", "none") for name in self.names()}
        return len(leaders) == 1 and leaders.pop().isdigit()

    def leader(self) -> Optional[str]:
        leaders = [name for name in self.names() if self._info(name).get("state") == "leader"]
        return leaders[0] if leaders else None

    def sentinel_ports(self) -> List[int]:
        return list(self._ports.values())
