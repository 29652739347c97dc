"""Runs a simulation and its replicas in this process, in virtual time.

Only the clock, the sockets and the processes are replaced. So a seed always gives the same run,
however busy the machine is, and waiting costs nothing.
"""

import heapq
import itertools
import json
import random
from functools import partial
from typing import Any, Callable, Dict, List, Tuple
from unittest import mock

from course.simulator import wire
from course.simulator.campaign import Run
from course.simulator.simulation import Replica, Simulation
from course.simulator.single_run import conclude, new_simulation
from course.simulator.tests.test_routing import FakeProcess

# The range of the time that a message takes in each direction, in seconds.
DELAYS = (0.0001, 0.005)

# Creates a replica from its way to send, its id and the other ids. The replica has a method
# `receive`, and a `deadline` at which `on_timeout` is called.
Program = Callable[[Callable[[bytes], None], str, List[str]], Any]


class World:
    """The clock, and the messages that are on the way."""

    def __init__(self, seed: int):
        self.now = 1.0
        self.programs: Dict[Endpoint, Any] = {}
        self._chance = random.Random(seed)
        self._order = itertools.count()
        self._queue: List[Tuple[float, int, Callable[[bytes], None], bytes]] = []
        self._last_arrival: Dict[Callable[[bytes], None], float] = {}

    def clock(self) -> float:
        """Never returns a time twice, because histories are ordered by time."""
        self.now += 1e-7
        return self.now

    def post(self, receiver: Callable[[bytes], None], raw: bytes) -> None:
        """Delivers a message after a delay, and after the earlier ones for this receiver."""
        arrival = max(self.now + self._chance.uniform(*DELAYS), self._last_arrival.get(receiver, 0))
        self._last_arrival[receiver] = arrival
        heapq.heappush(self._queue, (arrival, next(self._order), receiver, raw))

    def wait(self, milliseconds: int) -> List[Any]:
        """Replaces `poll`: handles the next message or timeout, and reports no ready sockets."""
        end = self.now + milliseconds / 1000
        first = min(self.programs.values(), key=lambda program: program.deadline)
        if self._queue and self._queue[0][0] <= max(self.now, min(end, first.deadline)):
            arrival, _, receiver, raw = heapq.heappop(self._queue)
            self.now = max(self.now, arrival)
            receiver(raw)
        elif first.deadline <= end:
            self.now = max(self.now, first.deadline)
            first.on_timeout()
        else:
            self.now = end
        return []


class Endpoint:
    overflows = 0

    def __init__(self, world: World, simulation: Simulation, replica: Replica):
        self._world, self._simulation, self._replica = world, simulation, replica
        self.connected = not simulation.dialect.has_hello
        self.closed = False

    def on_hello(self) -> None:
        self.connected = True

    def send(self, raw: bytes) -> str:
        if not self.connected:
            return wire.NOT_CONNECTED
        self._world.post(self.to_program, raw)
        return wire.SENT

    def to_program(self, raw: bytes) -> None:
        if not self.closed:
            self._world.programs[self].receive(json.loads(raw))

    def to_simulator(self, raw: bytes) -> None:
        if not self.closed:
            self._simulation._on_message(self._replica, raw)

    def close(self) -> None:
        self.closed = True
        del self._world.programs[self]


def simulate(run: Run, program: Program) -> Dict[str, Any]:
    """Returns the result, like a `Campaign`, and writes the picture if the run has one."""
    world = World(run.seed)
    random.seed(run.seed)
    parameters = run.parameters("", progress=False, silence=True)
    simulation = new_simulation(parameters)
    simulation.poller.wait = world.wait
    simulation._check_processes = lambda: None
    with mock.patch.multiple("time", monotonic=world.clock, time=world.clock):
        for identity in simulation.identities:
            replica = simulation.replicas[identity] = Replica(identity)
            replica.process = FakeProcess()
            endpoint = replica.endpoint = Endpoint(world, simulation, replica)
            others = [other for other in simulation.identities if other != identity]
            world.programs[endpoint] = program(
                partial(world.post, endpoint.to_simulator), identity, others)
        simulation.run()
        return dict(conclude(simulation, parameters), label=run.label, attempt=0, floor=None)
