"""A durable quorate cluster over TCP."""

import os
import subprocess
from typing import List, Optional

from clients.certificates import make_certificates
from clients.endpoint import Endpoint, tls_endpoints
from cluster.cluster import Cluster
from cluster.cluster import StartFailed as ClusterStartFailed
from cluster.resp import Connection

from ..drivers import fill
from ..loads import Load
from .process import StartFailed
from .system import Route, System

NODES = 3
INFO_TIMEOUT = 20.0


class Quorate(System):
    """A quorate cluster. `program` can be another build."""

    can_restart = True

    def __init__(self, home: str, program: str, name: str = "quorate",
                 options: Optional[List[str]] = None, nodes: int = NODES, has_tls: bool = False):
        super().__init__(home)
        self.name = name
        self.program = program
        self._options = options or []
        self._certificates = os.path.join(home, "certificates")
        if has_tls:
            self._options = [*make_certificates(self._certificates), *self._options]
        self._nodes = nodes
        self._cluster: Optional[Cluster] = None

    def start(self) -> None:
        self._cluster = Cluster(self.program, os.path.join(self.home, "data"), self._nodes,
                                tcp_peers=True, options=self._options)
        try:
            self._cluster.start()
        except ClusterStartFailed as error:
            self.stop()
            raise StartFailed(str(error)) from error
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        if self._cluster is not None:
            self._cluster.stop()

    @property
    def cluster(self) -> Cluster:
        assert self._cluster is not None, "it was started"
        return self._cluster

    def pids(self) -> List[int]:
        return [node.pid for node in self.cluster.nodes]

    def leader_pid(self) -> int:
        return self.cluster.nodes[self.leader()].pid

    def commit_index(self) -> Optional[int]:
        leader = self.cluster.nodes[self.leader()]
        with Connection(leader.client_socket, INFO_TIMEOUT) as connection:
            return int(connection.info()["commit"])

    def exits(self) -> List[str]:
        return self.cluster.exits()

    def leader(self) -> int:
        """The index of the leader in the list of nodes; 0 if it is unknown."""
        return self.cluster.leader()

    def endpoints(self, route: Route) -> List[Endpoint]:
        nodes, leader = self.cluster.nodes, self.leader()
        if route is Route.ALL_NODES:
            return [Endpoint("node %d" % node.id, port=node.client_port) for node in nodes]
        if route is Route.FOLLOWER:
            return [Endpoint("follower", port=nodes[leader - 1].client_port)]
        if route is Route.TLS:
            return [tls_endpoints(nodes, self._certificates)[leader]]
        if route is Route.UNIX_SOCKET:
            return [Endpoint("leader", path=nodes[leader].client_socket)]
        return [Endpoint("leader", port=nodes[leader].client_port)]

    def fill(self, load: Load) -> None:
        fill.over_resp(self.endpoints(Route.TCP)[0], load)

    def version(self) -> str:
        done = subprocess.run([self.program, "--version"], stdout=subprocess.PIPE, check=False)
        return done.stdout.decode("utf-8", "replace").strip()
