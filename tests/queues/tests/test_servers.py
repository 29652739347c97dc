"""What is left of a server that was killed."""

import os
import select
import tempfile
import unittest

from queues.servers import Servers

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
