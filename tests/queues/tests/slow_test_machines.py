"""Emulated machines fail as the faults need it. This takes root."""

import os
import socket
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from queues import machines

PYTHON = [sys.executable, "-S", "-c"]
# Sends a datagram to the address in its arguments.
SEND = """import socket, sys
socket.socket(type=socket.SOCK_DGRAM).sendto(sys.argv[2].encode(), (sys.argv[1], 9000))
"""
# Prints the first datagram that it gets.
RECEIVE = """import socket
receiver = socket.socket(type=socket.SOCK_DGRAM)
receiver.bind(("", 9000))
receiver.settimeout(60)
print(flush=True)
print(receiver.recv(100).decode())
"""


def send(source, target, text):
    subprocess.run(source.command([*PYTHON, SEND, target.host, text]), check=True)


class Machines(unittest.TestCase):
    def emulated(self, test):
        """Calls `test` in another thread, so that this one keeps its network."""
        def work():
            try:
                machines.isolate()
            except OSError as error:
                self.skipTest(str(error))
            with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
                test(stack, *machines.emulate(["a", "b"], home, 1, stack).values())

        if machines.obstacle():
            self.skipTest(machines.obstacle())
        with ThreadPoolExecutor() as pool:
            pool.submit(work).result()

    def listen(self, machine, stack):
        process = stack.enter_context(subprocess.Popen(
            machine.command([*PYTHON, RECEIVE]), stdout=subprocess.PIPE, text=True))
        stack.callback(process.kill)
        process.stdout.readline()
        return process.stdout

    def test_a_machine_that_is_cut_off_exchanges_packets_only_with_the_clients(self):
        def test(stack, first, second):
            clients = machines.beside_the_clients(1)
            at_first, at_second, at_clients = (
                self.listen(machine, stack) for machine in (first, second, clients))

            first.cut_off()
            send(first, second, "dropped")
            send(second, first, "dropped")
            send(clients, first, "request")
            send(first, clients, "reply")
            self.assertEqual((at_first.read(), at_clients.read()), ("request\n", "reply\n"))

            first.reconnect()
            send(first, second, "again")
            self.assertEqual(at_second.read(), "again\n")

        self.emulated(test)

    def test_after_a_loss_of_power_only_synced_data_remains(self):
        def test(_, machine, __):
            path = Path(machine.folder(""), "file")
            with path.open("wb", buffering=0) as file:
                file.write(b"synced")
                os.fsync(file.fileno())
                file.write(b" and more")

            machine.lose_power()
            with self.assertRaises(OSError) as raised:
                socket.create_connection((machine.host, 9000), timeout=0.2)
            self.assertNotIsInstance(raised.exception, ConnectionRefusedError)

            machine.boot()
            self.assertEqual(path.read_bytes(), b"synced")
            with self.assertRaises(ConnectionRefusedError):
                socket.create_connection((machine.host, 9000), timeout=60)

        self.emulated(test)
