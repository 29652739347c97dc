"""What a seed draws: the loads, their sizes and the conditions."""

import enum
import random
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Optional, TypeVar

MIB = 1 << 20
# Without a control group, the loads have the sizes for this memory.
NOMINAL_MEMORY = 256 * MIB
# Keeps a run short. A load with more data has larger values than it has drawn.
ITEMS_MAX = 30_000
T = TypeVar("T")


class Way(enum.Enum):
    """How an application sends commands that belong together."""

    PIPELINE = "pipeline"
    MULTI = "MULTI"
    SCRIPT = "script"


class Disk(enum.Enum):
    LARGE = "large"
    SMALL = "small"
    SHARED = "shared"


class Event(enum.Enum):
    """What happens during a round of the loads."""

    UPGRADE = "upgrade"
    NOTHING = "plain round"
    SNAPSHOT = "snapshot"
    RESTART = "restart"
    CRASH = "restart after SIGKILL"
    FROZEN_LEADER = "frozen disk of the leader"
    FROZEN_FOLLOWER = "frozen disk of a follower"


class Excess(enum.Enum):
    """With what another user of a shared connection exceeds a limit."""

    KEY = "key"
    VALUE = "value"
    REPLY = "reply"


FREEZES = (Event.FROZEN_LEADER, Event.FROZEN_FOLLOWER)
# For each load, the values of its parameters. Sizes are in bytes.
PARAMETERS: dict[str, dict[str, Sequence[int]]] = {
    "queue": {"size": (500, 2000, 10_000, 50_000), "batch": (10, 100, 1000, 5000),
              "consumers": (1, 2, 8)},
    "cache": {"size": (1000, 4000, 30_000, 1_000_000), "growth_percent": (1, 50, 100, 400),
              "in_place": (0, 1), "batch": (10, 100, 1000)},
    "sessions": {"size": (100, 1000, 4000), "hashes": (0, 1), "batch": (10, 100, 1000)},
    "leaderboards": {"boards": (3, 10, 30), "players": (1000, 5000, 15_000), "batch": (10, 1000)},
    "streams": {"size": (200, 2000, 100_000), "groups": (1, 2, 4), "acknowledges": (0, 1, 1),
                "batch": (10, 100, 1000), "readers": (1, 100, 2000)},
    "workers": {"clients": (200, 1000, 2000, 5000), "size": (100, 1000)},
    "subscribers": {"clients": (100, 1000, 3000), "channels": (1, 5, 50), "size": (100, 2000)},
    "json": {"size": (2000, 50_000, 400_000, 1_300_000)},
    "uploads": {"size": (100_000, 1_000_000, 3_000_000, 8_000_000), "clients": (1, 2, 4),
                "seconds": (1, 4)},
    "etcd": {"size": (2000, 20_000, 200_000), "watches": (2, 10, 50), "leases": (5, 50)},
}
# These loads divide the data among them.
STORING = ("queue", "cache", "sessions", "streams", "etcd")
# The keys of these loads expire, and their applications can do without them.
EVICTABLE = ("cache", "sessions")
# The load that is timed at a distance, alone, and its actions.
TRANSFERS: dict[str, Sequence[int]] = {"size": (10_000, 100_000, 1_000_000), "idle": (30, 300)}
UPLOAD, DOWNLOAD = "upload", "download"


@dataclass(frozen=True)
class LoadPlan:
    name: str
    way: Way
    # How many bytes it stores at first.
    data: int
    parameters: dict[str, int]

    @property
    def value_size(self) -> int:
        return max(self.parameters.get("size", 1), self.data // ITEMS_MAX)

    @property
    def growth(self) -> int:
        """How many bytes it adds in the rounds."""
        return self.data * self.parameters.get("growth_percent", 0) // 100

    def __getitem__(self, name: str) -> int:
        return self.parameters[name]

    def __str__(self) -> str:
        words = [f"{self.data / MIB:.0f} MiB"] if self.data else []
        words += [f"{name} {value}" for name, value in self.parameters.items()]
        return f"{self.name}: {', '.join(words)}, {self.way.value}"


@dataclass(frozen=True)
class Plan:
    seed: int
    # The limit of each node's control group.
    memory: Optional[int]
    nodes: int
    at_follower: bool
    policy: str
    maxmemory: int
    disk: Disk
    disk_size: int
    # What another program leaves free on a shared disk, once the data is stored.
    disk_left: int
    events: tuple[Event, ...]
    loads: tuple[LoadPlan, ...]
    # The round trip between clients and nodes.
    distance_ms: int = 0
    # `None` if the loads do not share a connection.
    excess: Optional[Excess] = None

    @property
    def needs_file_systems(self) -> bool:
        return self.disk is not Disk.LARGE or any(event in FREEZES for event in self.events)

    @property
    def batch_bytes_max(self) -> int:
        """Applications fit their requests and replies to the server: 11 MB in 256 MiB."""
        return (self.memory or NOMINAL_MEMORY) // 24

    def __str__(self) -> str:
        words = [f"{self.nodes} x " + (f"{self.memory // MIB} MiB" if self.memory else "no limit"),
                 "at a follower" if self.at_follower else "at the leader"]
        if self.maxmemory:
            words.append(f"{self.policy} at {self.maxmemory // MIB} MiB")
        if self.disk is Disk.SMALL:
            words.append(f"disks of {self.disk_size // MIB} MiB")
        if self.disk is Disk.SHARED:
            words.append(f"shared disks with {self.disk_left // MIB} MiB left")
        if self.distance_ms:
            words.append(f"{self.distance_ms} ms away")
        if self.excess:
            words.append(f"one connection with too large a {self.excess.value}")
        words += [event.value for event in self.events]
        return "\n    ".join([f"seed {self.seed}: {', '.join(words)}", *map(str, self.loads)])


@dataclass(frozen=True)
class Dice:
    """Each choice has its own generator, so a new choice or an option changes no other one."""

    seed: int

    def pick(self, name: str, values: Sequence[T]) -> T:
        return values[int(self._number(name) * len(values))]

    def shuffled(self, name: str, values: Sequence[T]) -> list[T]:
        return sorted(values, key=lambda value: self._number(f"{name} {value}"))

    def _number(self, name: str) -> float:
        return random.Random(f"{self.seed} {name}").random()


def _loads(dice: Dice, data: int) -> tuple[LoadPlan, ...]:
    first = dice.pick("first load", STORING)
    others = dice.shuffled("loads", [name for name in PARAMETERS if name != first])
    names = [first, *others[:dice.pick("further loads", range(4))]]
    share = data // sum(name in STORING for name in names)
    return tuple(
        LoadPlan(name, dice.pick(f"{name} way", list(Way)), share if name in STORING else 0,
                 {key: dice.pick(f"{name} {key}", each) for key, each in PARAMETERS[name].items()})
        for name in names)


def _events(dice: Dice, nodes: int) -> tuple[Event, ...]:
    freeze = dice.pick("frozen node", FREEZES) if nodes > 1 else Event.FROZEN_LEADER
    drawn = [dice.pick("snapshot", (Event.SNAPSHOT, None)),
             dice.pick("restart", (Event.RESTART, Event.CRASH, None, None)),
             dice.pick("freeze", (freeze, None, None))]
    events = dice.shuffled("events", [event for event in drawn if event])
    # An upgrade comes first, because everything before it would test the earlier release.
    upgrade = [Event.UPGRADE] * dice.pick("upgrade", (1, 0, 0, 0))
    return tuple(upgrade + events) or (Event.NOTHING,)


def _excess(dice: Dice, loads: Sequence[LoadPlan], distance_ms: int) -> Optional[Excess]:
    if all(load.name == "etcd" for load in loads) or not dice.pick("is shared", (0, 0, 1)):
        return None
    # From afar, the upload of such a value would stall all users of the connection.
    return dice.pick("excess", [each for each in Excess
                                if each is not Excess.VALUE or not distance_ms])


def draw(seed: int, mebibytes: Optional[int] = None) -> Plan:
    """`mebibytes` replaces the drawn memory; 0 stands for no control group."""
    dice = Dice(seed)
    if mebibytes is None:
        mebibytes = dice.pick("memory", (64,) * 5 + (256,) * 5 + (1024, 0))
    memory = mebibytes * MIB or NOMINAL_MEMORY
    data = memory * dice.pick("data percent", (5, 15, 30, 40, 50)) // 100
    loads = _loads(dice, data)
    nodes = dice.pick("nodes", (1,) * 5 + (3,) * 6 + (5,))
    policies = ["noeviction", "volatile-lru", "volatile-lfu", "volatile-ttl"]
    if all(load.name in EVICTABLE for load in loads):
        policies += ["allkeys-lru", "allkeys-lfu", "allkeys-random"]
    has_cache = any(load.name in EVICTABLE for load in loads)
    policy = dice.pick("policy", policies) if has_cache else "noeviction"
    # Two thirds are the most that docs/memory.md advises.
    maxmemory = memory * dice.pick("maxmemory sixths", (2, 3, 4)) // 6
    growth = sum(load.growth for load in loads)
    disk = dice.pick("disk", list(Disk))
    # With release 0.5.0, the data can have a quarter of a disk.
    small = 128 * MIB + min(data + growth, memory) * dice.pick("disk factor", (4, 6))
    distance_ms = dice.pick("distance ms", (0, 0, 0, 2, 40, 40))
    return Plan(
        seed=seed, memory=mebibytes * MIB or None, nodes=nodes,
        at_follower=nodes > 1 and dice.pick("follower", (False, True)),
        policy=policy, maxmemory=0 if policy == "noeviction" else maxmemory,
        disk=disk, disk_size=small if disk is Disk.SMALL else 1024 * MIB + 4 * memory,
        disk_left=50 * MIB + data * dice.pick("left percent", (0, 50, 100, 200)) // 100,
        events=_events(dice, nodes), loads=loads,
        distance_ms=distance_ms, excess=_excess(dice, loads, distance_ms))


def draw_parts(seed: int, mebibytes: Optional[int] = None) -> list[Plan]:
    """The plans of a seed, each of which has its own runs and verdict.

    At a distance, transfers are timed on new nodes, where no other load adds to their time. These
    runs are short, so large nodes can be as common in them as small ones.
    """
    plan = draw(seed, mebibytes)
    if not plan.distance_ms:
        return [plan]

    dice = Dice(seed)
    if mebibytes is None:
        mebibytes = dice.pick("memory for transfers", (64, 256, 512, 1024, 1024, 0))
    parameters = {key: dice.pick(f"transfers {key}", each) for key, each in TRANSFERS.items()}
    return [plan, replace(
        plan, memory=mebibytes * MIB or None, policy="noeviction", maxmemory=0, disk=Disk.LARGE,
        events=(Event.NOTHING,), loads=(LoadPlan("transfers", Way.PIPELINE, 0, parameters),),
        excess=None)]
