"""The lock of redis-py with several clients. See work.py for the arguments and the output."""

import threading
import time
from typing import ClassVar

import redis
import work

CLIENTS = 4
LIFETIME = 10.0


class Client(threading.Thread):
    """Takes the lock again and again, and increments a counter while it has it."""

    holders: ClassVar["list[Client]"] = []
    conflicts: ClassVar[list[str]] = []

    def __init__(self, stop: threading.Event):
        super().__init__(daemon=True)
        self.node = redis.Redis(port=work.PORT)
        self.stop = stop
        self.increments = 0

    def run(self) -> None:
        while not self.stop.is_set():
            try:
                with self.node.lock("lock", timeout=LIFETIME):
                    self.hold()
            except redis.RedisError as error:
                work.log(error)

    def hold(self) -> None:
        began = time.monotonic()
        Client.holders.append(self)
        try:
            value = int(self.node.get("counter") or 0)
            others = [holder for holder in Client.holders if holder is not self]
            # After its lifetime the lock belongs to another client, for example on a busy machine.
            if others and time.monotonic() < began + LIFETIME:
                Client.conflicts.append(f"{self.name!r} and {others!r}")
            self.node.set("counter", value + 1)
            self.increments += 1
        finally:
            Client.holders.remove(self)


def main() -> None:
    stop = work.stopped()
    clients = [Client(stop) for _ in range(CLIENTS)]
    for client in clients:
        client.start()
    if work.wait_for("lock for each client", lambda: all(client.increments for client in clients),
                     work.READY_TIMEOUT):
        work.ready()
    stop.wait()
    for client in clients:
        client.join(work.END_TIMEOUT)
    work.report("the lock has one holder", len(Client.conflicts), Client.conflicts[:3])
    increments = sum(client.increments for client in clients)
    found = int(redis.Redis(port=work.PORT).get("counter") or 0)
    work.report("the counter is right", abs(found - increments),
                f"found {found}, wanted {increments}")


if __name__ == "__main__":
    main()
