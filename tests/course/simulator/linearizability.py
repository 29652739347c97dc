"""Checks whether a history of gets and puts is linearizable.

Keys are independent registers, so each key is checked separately. The algorithm is just-in-time
linearization (Lowe, "Testing for linearizability", based on Wing and Gong). It processes
invocations and replies in the order of time, and keeps the set of possible configurations: the
value of the register, and which pending operations have taken effect. An operation takes effect as
late as possible, when its reply arrives. If no configuration is compatible with a reply, the
history is not linearizable.

Two optimizations are specific to registers. A get has no effect on others, so it takes effect as
soon as the register has the returned value. A put with an unknown outcome can take effect at any
time after its invocation or never, so it remains pending forever; if no get returned its value, it
is ignored.
"""

from collections import defaultdict
from dataclasses import dataclass
from typing import Dict, Hashable, Iterable, List, Optional, Set, Tuple

NEVER = float("inf")

Configuration = Tuple[Hashable, int]


@dataclass(frozen=True)
class Access:
    """A get or put of one key. `value` is the written or returned value. `answered` is the time of
    the reply, or NEVER if the outcome is unknown.
    """

    kind: str
    value: Hashable
    invoked: float
    answered: float = NEVER
    label: str = ""


class _Pending:
    """The operations without a reply, each with its own bit."""

    def __init__(self) -> None:
        self.puts: Dict[int, Hashable] = {}
        self.gets: Dict[int, Hashable] = {}
        self.unknown = 0
        self._free: List[int] = []
        self._next = 1

    def add(self, access: Access) -> int:
        bit = self._free.pop() if self._free else self._next
        if bit == self._next:
            self._next <<= 1
        (self.gets if access.kind == "get" else self.puts)[bit] = access.value
        if access.answered == NEVER:
            self.unknown |= bit
        return bit

    def remove(self, bit: int) -> None:
        self.gets.pop(bit, None)
        self.puts.pop(bit, None)
        self._free.append(bit)

    def absorb(self, configuration: Configuration) -> Configuration:
        """Executes every pending get that returns this value."""
        value, done = configuration
        for bit, shown in self.gets.items():
            if shown == value:
                done |= bit
        return value, done


def _advance(configurations: Set[Configuration], bit: int, pending: _Pending) -> Set[Configuration]:
    """All ways to execute the operation `bit` now, possibly after pending puts."""
    stack = list(configurations)
    seen = set(stack)
    reached = set()
    while stack:
        value, done = configuration = stack.pop()
        if done & bit:
            reached.add((value, done & ~bit))
            continue
        for put, written in pending.puts.items():
            if not done & put:
                following = pending.absorb((written, done | put))
                if following not in seen:
                    seen.add(following)
                    stack.append(following)
    return reached


def _without_needless(configurations: Set[Configuration], unknown: int) -> Set[Configuration]:
    """Removes configurations that have used more unknown puts than an otherwise equal one."""
    groups = defaultdict(list)
    for value, done in configurations:
        groups[(value, done & ~unknown)].append(done & unknown)
    kept = set()
    for (value, known), uses in groups.items():
        uses.sort(key=lambda used: bin(used).count("1"))
        least: List[int] = []
        for used in uses:
            if not any(fewer & used == fewer for fewer in least):
                least.append(used)
        kept.update((value, known | used) for used in least)
    return kept


def _relevant(accesses: Iterable[Access]) -> List[Access]:
    """Removes operations that cannot contradict anything: unknown gets, and unknown puts whose
    value was never read.
    """
    accesses = list(accesses)
    shown = {access.value for access in accesses if access.kind == "get"}
    return [
        access for access in accesses
        if access.answered != NEVER or (access.kind == "put" and access.value in shown)
    ]


def check_register(accesses: Iterable[Access], initial: Hashable = "") -> Optional[Access]:
    """None if the history of a key is linearizable, otherwise the reply that cannot be explained.
    """
    moments = []
    for place, access in enumerate(_relevant(accesses)):
        moments.append((access.invoked, 0, place, access))
        if access.answered != NEVER:
            moments.append((access.answered, 1, place, access))
    moments.sort(key=lambda moment: moment[:3])
    pending = _Pending()
    bits: Dict[int, int] = {}
    configurations = {(initial, 0)}
    for _, is_answer, place, access in moments:
        if not is_answer:
            bits[place] = pending.add(access)
            if access.kind == "get":
                configurations = {pending.absorb(one) for one in configurations}
            continue
        configurations = _advance(configurations, bits[place], pending)
        pending.remove(bits.pop(place))
        if not configurations:
            return access
        if pending.unknown:
            configurations = _without_needless(configurations, pending.unknown)
    return None


def check_history(histories: Dict[str, List[Access]]) -> Optional[Tuple[str, Access]]:
    """Checks every key. Returns the earliest reply that is not linearizable, with its key."""
    culprits = [(key, check_register(accesses)) for key, accesses in histories.items()]
    return min((culprit for culprit in culprits if culprit[1] is not None),
               key=lambda culprit: culprit[1].answered, default=None)
