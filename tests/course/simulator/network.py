"""The network between the replicas: counts, losses and partitions."""

import random
from typing import FrozenSet, List, Optional

BROADCAST = "FFFF"
UNKNOWN = "FFFF"


class Network:
    """Losses and partitions. They do not affect messages from and to clients."""

    def __init__(self, replicas: List[str], drops: float, randomness: random.Random):
        self.replicas = replicas
        self.drops = drops
        self._random = randomness
        self.majority: Optional[FrozenSet[str]] = None
        # The partition of a scenario, whose groups can overlap.
        self.groups: List[FrozenSet[str]] = []

    def delivers(self, source: str, destination: str) -> bool:
        """Whether a message reaches this receiver. A broadcast is decided for each receiver
        separately.
        """
        if self.drops and self._random.random() < self.drops:
            return False
        return self.connects(source, destination)

    def connects(self, source: str, destination: str) -> bool:
        if self.groups:
            return any(source in group and destination in group for group in self.groups)
        majority = self.majority
        return majority is None or (source in majority) == (destination in majority)

    def cut(self, keep: Optional[str]) -> None:
        """Creates a partition with a random majority, which includes `keep`."""
        size = len(self.replicas) // 2 + 1
        others = [replica for replica in self.replicas if replica != keep]
        side = [] if keep is None else [keep]
        self.majority = frozenset(side + self._random.sample(others, size - len(side)))

    def heal(self) -> None:
        self.majority = None
        self.groups = []

    def can_change_leader(self, replica: str) -> bool:
        """During a partition, only the majority can change the known leader."""
        return self.majority is None or replica in self.majority
