"""Passes packets between two TUN devices, each after a fixed delay, until its input ends.

Its arguments are the delay in seconds and the two descriptors. It is a process of its own, so that
the threads of the loads do not add to the delay.
"""

import collections
import os
import select
import sys
import time
from typing import NamedTuple

# The kernel hands over up to 64 KiB of a connection as one packet, behind a short header.
PACKET_BYTES_MAX = 1 << 17


class Packet(NamedTuple):
    due: float
    destination: int
    content: bytes


def forward(delay: float, one: int, other: int) -> None:
    opposite = {one: other, other: one}
    packets: collections.deque[Packet] = collections.deque()
    while True:
        timeout = max(0.0, packets[0].due - time.monotonic()) if packets else None
        ready, _, _ = select.select([sys.stdin.fileno(), one, other], [], [], timeout)
        if sys.stdin.fileno() in ready:
            return

        now = time.monotonic()
        for device in ready:
            packets.append(Packet(now + delay, opposite[device], os.read(device, PACKET_BYTES_MAX)))

        while packets and packets[0].due <= now:
            packet = packets.popleft()
            os.write(packet.destination, packet.content)


if __name__ == "__main__":
    forward(float(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
