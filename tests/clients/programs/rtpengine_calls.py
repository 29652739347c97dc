"""Calls of rtpengine, which it restores after a crash. It starts only with a master."""

import asyncio
import re
import socket
import subprocess
import sys
from contextlib import suppress
from itertools import count

from rounds import HOST, NODES, PORT, report, rounds

DATABASE = 1
SDP = (f"v=0\r\no=- 1 1 IN IP4 {HOST}\r\ns=-\r\nc=IN IP4 {HOST}\r\nt=0 0\r\n"
       "m=audio {port} RTP/AVP 0\r\n")
TIMEOUT = 30.0


class Daemon:
    """A process of rtpengine, and its control protocol."""

    def __init__(self) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as free:
            free.bind((HOST, 0))
            self._port = free.getsockname()[1]
        self._cookies = count()
        self._process = subprocess.Popen([
            "rtpengine", "--config-file=none", "--foreground", "--log-stderr", "--table=-1",
            f"--interface={HOST}", f"--listen-ng={HOST}:{self._port}",
            f"--redis={HOST}:{PORT}/{DATABASE}"])

    async def await_start(self) -> None:
        while self._process.poll() is None:
            with suppress(OSError):
                self.ask({"command": "ping"}, timeout=0.5)
                return
            await asyncio.sleep(0.05)
        sys.exit("rtpengine does not start")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def ask(self, request: dict[str, str], timeout: float = TIMEOUT) -> str:
        """The reply, which is encoded with bencode like the request."""
        fields = "".join(f"{len(text)}:{text}" for pair in request.items() for text in pair)
        with socket.socket(type=socket.SOCK_DGRAM) as control:
            control.settimeout(timeout)
            control.connect((HOST, self._port))
            control.send(f"{next(self._cookies)} d{fields}e".encode())
            reply = control.recv(65_536).decode()
        if "6:result5:error" in reply:
            sys.exit(reply)
        return reply

    def add_call(self, name: str) -> None:
        # No media is sent, so the port is not used.
        call = {"call-id": name, "from-tag": "a", "sdp": SDP.format(port=PORT)}
        self.ask({"command": "offer", **call})
        self.ask({"command": "answer", "to-tag": "b", **call})

    def calls(self) -> list[str]:
        return sorted(re.findall(r"call-\d+-\d+-", self.ask({"command": "list"})))


async def main() -> None:
    daemon = Daemon()
    await daemon.await_start()
    async for number in rounds():
        restored = []
        for restart in range(NODES):
            daemon.add_call(f"call-{number}-{restart}-")
            daemon.kill()
            daemon = Daemon()
            await daemon.await_start()
            restored.append(daemon.calls())
        report({"calls are restored": restored})
    daemon.kill()


if __name__ == "__main__":
    asyncio.run(main())
