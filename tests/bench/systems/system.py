"""The common interface of all systems."""

import enum
import os
from typing import Any, List, Optional

from clients.endpoint import Endpoint

from ..drivers import resp
from ..drivers.outcome import Outcome
from ..loads import Load


class Route(enum.Enum):
    """How clients connect to a system. With Redis, "the leader" is the only server."""

    TCP = "TCP, all clients at the leader"
    ALL_NODES = "TCP, clients spread over all nodes"
    FOLLOWER = "TCP, all clients at one follower"
    UNIX_SOCKET = "Unix socket, all clients at the leader"
    TLS = "TLS, all clients at the leader"
    WAIT = "TCP, all clients at the leader, WAIT 1 after each write"


class System:
    """Servers that are started, measured and stopped together. Used with `with`."""

    name = ""
    # Whether a write is synced before its reply.
    is_durable = True
    # Whether it keeps its data when it restarts.
    can_restart = False

    def __init__(self, home: str):
        self.home = home
        os.makedirs(home, exist_ok=True)

    def __enter__(self) -> "System":
        self.start()
        return self

    def __exit__(self, *_: Any) -> None:
        self.stop()

    def start(self) -> None:
        """Starts all servers and waits until they are ready. `stop` also stops incomplete starts.
        """
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError

    def pids(self) -> List[int]:
        raise NotImplementedError

    def leader_pid(self) -> int:
        """The server that executes the writes."""
        raise NotImplementedError

    def commit_index(self) -> Optional[int]:
        """The number of committed entries. None if there is no replicated log."""
        return None

    def exits(self) -> List[str]:
        """Describes the servers that have exited."""
        raise NotImplementedError

    def endpoints(self, route: Route) -> List[Endpoint]:
        """The current addresses for clients."""
        raise NotImplementedError

    def fill(self, load: Load) -> None:
        """Writes all keys of a load."""
        raise NotImplementedError

    def run_load(self, route: Route, load: Load, seconds: float, rate: float) -> Outcome:
        """Runs a load for about this time, if the rate is about the expected one."""
        if route is Route.WAIT:
            return resp.run_with_wait(self.endpoints(route), load, seconds)
        return resp.run(self.endpoints(route), load, seconds, rate)

    def version(self) -> str:
        raise NotImplementedError

    def pause(self) -> None:
        """Reduces the load of this system while others are measured."""

    def resume(self) -> None:
        """Reverts `pause`."""
