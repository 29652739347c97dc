"""The time of a scenario, which passes more slowly while the machine is too busy."""

import time

# The event loop wakes up several times in this time, unless it has to wait for a processor.
DELAY_MAX = 0.1
# After a delay, the replicas may need an election.
RECOVERY = 1.0


class Patience:
    """`seconds` leaves out delays of the simulator. `calm_seconds` also leaves out the recovery."""

    def __init__(self) -> None:
        self.seconds = self.calm_seconds = 0.0
        self._calm_from = 0.0
        self._last = time.monotonic()

    def tick(self) -> None:
        now = time.monotonic()
        elapsed, self._last = max(0.0, now - self._last), now
        self.seconds += min(elapsed, DELAY_MAX)
        if elapsed > DELAY_MAX:
            self._calm_from = self.seconds + RECOVERY
        elif self.seconds >= self._calm_from:
            self.calm_seconds += elapsed
