"""A client at a distance that uploads and downloads in bulk, beside idle clients."""

import math
import time
from collections.abc import Sequence

from ..client import failed
from ..connections import Command
from ..plan import DOWNLOAD, UPLOAD
from .load import Load, value

# Enough for many round trips with a limited window. Linux buffers as much for a sender.
TRANSFER_BYTES = 4_000_000
# The commands of a transfer take turns with this many keys, so that little is stored.
KEYS = 4
# TCP needs the first transfers to open its window, and a busy machine delays some of the others.
REPETITIONS_MIN, REPETITIONS_MAX = 2, 10
REPEATING_SECONDS = 4.0


class Transfers(Load):
    """Records the time of the fastest transfer in each direction."""

    def work(self, turn: int) -> None:
        numbers = [each % KEYS for each in range(TRANSFER_BYTES // self.size)]
        # The idle clients are near, and the one that transfers stays far.
        self.site.route.stay_far(0)
        with self.crowd(self.drawn["idle"]):
            self.site.route.stay_far(math.inf)
            self._measure(UPLOAD, [["SET", f"part:{each}", value(each, self.size)]
                                   for each in numbers])
            self._measure(DOWNLOAD, [["GET", f"part:{each}"] for each in numbers])

    def _measure(self, action: str, commands: Sequence[Command]) -> None:
        end = time.monotonic() + REPEATING_SECONDS
        times = []
        for number in range(REPETITIONS_MAX):
            began = time.monotonic()
            if number >= REPETITIONS_MIN and began > end:
                break
            replies = self.client.batch(action, commands)
            if not any(reply is None or failed(reply) for reply in replies):
                times.append(time.monotonic() - began)

        if times:
            self.site.recorder.transferred(self.drawn.name, action, min(times))
