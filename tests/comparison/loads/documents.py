"""Large values: JSON that scripts change, and files that clients upload slowly."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

from ..client import Client, failed, is_temporary
from ..connections import encode
from ..outcome import Harm
from .load import Load, value

UPDATE = """
local document = cjson.decode(redis.call('GET', KEYS[1]))
document.version = document.version + 1
redis.call('SET', KEYS[1], cjson.encode(document))
return document.version
"""
ORDER_BYTES = 70
UPLOAD_PIECES = 20


class Json(Load):
    def fill(self) -> None:
        self._orders = [{"id": number, "name": f"article {number}", "tags": ["new", "sale"], "n": 2}
                        for number in range(self.size // ORDER_BYTES)]
        text = json.dumps({"version": 0, "orders": self._orders})
        self._is_stored = not failed(self.client.ask("write", "SET", "document", text))
        self._confirmed = self._uncertain = 0

    def work(self, turn: int) -> None:
        for _ in range(min(50, 2 + 500_000 // self.size) if self._is_stored else 0):
            reply = self.client.ask("update", "EVAL", UPDATE, 1, "document")
            self._confirmed += not failed(reply)
            self._uncertain += is_temporary(reply)

    def check(self) -> None:
        text = self.client.ask("check", "GET", "document")
        possible = [{"version": self._confirmed + more, "orders": self._orders}
                    for more in range(self._uncertain + 1)]
        if self._is_stored and not failed(text) and json.loads(text or "{}") not in possible:
            self.count(Harm.LOST, "document")


class Uploads(Load):
    """Another client downloads a file meanwhile."""

    def fill(self) -> None:
        self._stored: set[int] = set()
        if not failed(self.client.ask("upload", "SET", "file:0", value(0, self.size))):
            self._stored.add(0)

    def work(self, turn: int) -> None:
        count = self.drawn["clients"]
        with self.crowd(count) as clients, ThreadPoolExecutor(count) as pool:
            uploads = pool.map(self._upload, clients, range(1, count + 1))
            for _ in range(4):
                time.sleep(self.drawn["seconds"] / 5)
                self._download(0)
            list(uploads)

    def check(self) -> None:
        for number in self._stored:
            self._download(number)

    def _upload(self, client: Client, number: int) -> None:
        request = encode(["SET", f"file:{number}", value(number, self.size)])
        step = len(request) // UPLOAD_PIECES + 1
        for first in range(0, len(request), step):
            time.sleep(self.drawn["seconds"] / UPLOAD_PIECES)
            with client.timed():
                if not client.send("upload", request[first:first + step]):
                    return
        with client.timed():
            if not failed(client.receive("upload")):
                self._stored.add(number)

    def _download(self, number: int) -> None:
        found = self.client.ask("download", "GET", f"file:{number}")
        if number in self._stored and not failed(found) and found != value(number, self.size):
            self.count(Harm.LOST, "files")
