"""The ports of servers, and what is left of a server that was killed."""

import os
import select
import tempfile
import unittest

from queues.servers import Servers, choose_ports

END_TIMEOUT = 20.0


class WithChild(Servers):
    """Like Valkey while it writes a snapshot. The child has a named pipe open until it ends."""

    def command(self, name: str) -> list[str]:
        return ["sh", "-c", '(echo started; exec sleep 60) > "$0" & wait', self.folder(name)]


class Kill(unittest.TestCase):
    def test_the_children_of_a_server_end_with_it(self) -> None:
        with tempfile.TemporaryDirectory() as home:
            servers = WithChild(home + "/logs", home + "/data")
            os.mkfifo(servers.folder("server"))
            servers.start("server")

            with servers, open(servers.folder("server"), encoding="ascii") as pipe:
                self.assertEqual(pipe.readline(), "started\n")
                servers.kill("server")
                closed, _, _ = select.select([pipe], [], [], END_TIMEOUT)
                self.assertEqual(closed, [pipe])


class Ports(unittest.TestCase):
    def test_no_port_is_chosen_twice_although_no_server_listens_yet(self) -> None:
        firsts = [choose_ports(6) for _ in range(300)]

        ports = {first + place for first in firsts for place in range(6)}
        self.assertEqual(len(ports), 300 * 6)
