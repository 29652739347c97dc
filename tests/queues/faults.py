"""What happens to the leader."""

import time
from typing import Dict

from .machines import EmulatedMachine
from .servers import Servers

# What a machine sends to the others in this time before it loses power does not arrive.
UNDER_WAY_SECONDS = 0.05


class Fault:
    name = ""
    title = ""
    # The time from `begin` to `end`.
    seconds = 10.0
    needs_machines = True

    def begin(self, servers: Servers, leader: str) -> None:
        raise NotImplementedError

    def end(self, servers: Servers, leader: str) -> None:
        raise NotImplementedError


def emulated(servers: Servers, name: str) -> EmulatedMachine:
    machine = servers.machine(name)
    assert isinstance(machine, EmulatedMachine), "the fault needs machines"
    return machine


class Crash(Fault):
    name = "crash"
    title = "the leader crashes"
    seconds = 5.0
    needs_machines = False

    def begin(self, servers: Servers, leader: str) -> None:
        servers.kill(leader)

    def end(self, servers: Servers, leader: str) -> None:
        servers.start(leader)


class CutOff(Fault):
    name = "cut-off"
    title = "the leader is cut off"

    def begin(self, servers: Servers, leader: str) -> None:
        emulated(servers, leader).cut_off()

    def end(self, servers: Servers, leader: str) -> None:
        emulated(servers, leader).reconnect()


class PowerLoss(Fault):
    name = "power-loss"
    title = "the leader loses power"

    def begin(self, servers: Servers, leader: str) -> None:
        machine = emulated(servers, leader)
        machine.cut_off()
        time.sleep(UNDER_WAY_SECONDS)

        for name in servers.neighbours(leader):
            servers.suspend(name)
        machine.lose_power()
        for name in servers.neighbours(leader):
            servers.kill(name)

    def end(self, servers: Servers, leader: str) -> None:
        machine = emulated(servers, leader)
        machine.boot()
        machine.reconnect()
        for name in servers.neighbours(leader):
            servers.start(name)


FAULTS: Dict[str, Fault] = {fault.name: fault for fault in (Crash(), CutOff(), PowerLoss())}
