"""Explanations of failed runs, without processes."""

import base64
import gzip
import os
import socket
import time
import unittest
from unittest import mock

from course.simulator import journal, report, wire
from course.simulator.error_output import ErrorOutput
from course.simulator.results import summarise
from course.simulator.tests.test_routing import make, send_message


def started(dialect="udp"):
    simulation = make(dialect)
    simulation.started = time.monotonic()
    return simulation


def exchange(simulation, replica, kind, key, value, outcome="ok"):
    """A request of the first client, and its reply."""
    put, reply = (value, {}) if kind == "put" else (None, {"value": value})
    operation = simulation.clients["0015"].ask_at(replica, kind, key, put)
    if outcome:
        send_message(simulation, replica, "0015", replica, outcome, MID=operation.mid, **reply)
    return operation


def lose_a_put(simulation, key):
    exchange(simulation, "0000", "put", key, "old")
    exchange(simulation, "0000", "put", key, "new")
    simulation._kill_leader()
    exchange(simulation, "0001", "get", key, "old")


def explained(simulation):
    simulation.ended = time.monotonic()
    return summarise(simulation)[1]


class Explanations(unittest.TestCase):
    def test_the_first_wrong_key_is_shown_with_faults_and_leaders(self):
        simulation = started()
        exchange(simulation, "0000", "put", "later", "1")
        for number in range(50):
            exchange(simulation, "0000", "put", "k", str(number))
        lose_a_put(simulation, "k")
        exchange(simulation, "0001", "get", "later", "")
        lines = explained(simulation).lines
        self.assertEqual(len(lines), 10)
        self.assertEqual(lines[0], 'Key k: replica 0001 returned "old" instead of "new".')
        self.assertEqual([line.split(" s  ")[1] for line in lines[2:7]], [
            'client 0015: put "old" at 0000 -> ok', 'client 0015: put "new" at 0000 -> ok',
            "0000 is killed", "0001 becomes leader",
            'client 0015: get at 0001 -> "old"   <-- wrong'])
        self.assertIn("it can have reached at most 0000", lines[7])
        self.assertEqual(
            lines[8], "Seen: 0001 became leader after that, and had not received the value.")

    def test_the_way_of_a_value_is_found_in_each_encoding(self):
        raw = b"\x01\xff a new value " * 4
        for body, fact in (
                (raw.decode("latin-1"), "had reached"), (raw.hex(), "had reached"),
                (list(raw), "had reached"), (base64.b85encode(raw).decode(), "had reached"),
                (base64.b64encode(gzip.compress(raw)).decode(), "had reached"),
                (raw[::-1].hex(), "can have reached at most")):
            simulation = started()
            put = exchange(simulation, "0000", "put", "k", "new value", outcome=None)
            for follower in ("0002", "0003"):
                send_message(simulation, "0000", follower, "0000", body={"entries": [body]})
            send_message(simulation, "0000", "0015", "0000", "ok", MID=put.mid)
            exchange(simulation, "0001", "get", "k", "")
            self.assertIn(fact + " 0000 0002 0003.", "\n".join(explained(simulation).lines))

    def test_hidden_output_is_kept_in_whole_lines(self):
        output = ErrorOutput()
        descriptor = output.open_file()
        for chunk in (b"old\n" * 300_000, b"one\nt", b"wo\nthree"):
            os.write(descriptor, chunk)
            output.read_file()
        output.close()
        lines = [text for _, text in output.lines()]
        self.assertEqual(lines[-4:], ["old", "one", "two", "three"])
        self.assertLess(len(lines), 20_000)

    def test_each_kind_of_wrong_value_has_its_rule(self):
        for value, rule in (("", "an older one"), ("2", "gets its ok before"),
                            ("3", "was put for its key"), (None, "was put for its key"),
                            ({"a": []}, "was put for its key")):
            simulation = started()
            exchange(simulation, "0000", "put", "k", "1")
            exchange(simulation, "0000", "put", "k", "2", outcome=None)
            exchange(simulation, "0000", "get", "k", value)
            self.assertIn(rule, "\n".join(explained(simulation).lines))

    def test_a_value_that_was_never_put_is_shown_in_full(self):
        simulation = started()
        exchange(simulation, "0000", "put", "k", "a" * 32)
        exchange(simulation, "0000", "get", "k", "a" * 32 + "\n")
        self.assertIn('a\\n" instead of "%s"' % ("a" * 32), explained(simulation).lines[0])

    def test_replies_that_lead_nowhere_are_named(self):
        for receiver, kind, hint in (("0000", "ok", "sent its ok to replica 0000"),
                                     ("0015", "redirect", "redirected a client to itself")):
            simulation = started()
            put = exchange(simulation, "0000", "put", "k", "1", outcome=None)
            send_message(simulation, "0000", receiver, "0000", kind, MID=put.mid)
            self.assertRegex(explained(simulation).lines[-2], "^Seen: .*" + hint)

    def test_the_place_of_a_mistake_in_json_is_named(self):
        simulation = started()
        simulation._on_message(simulation.replicas["0003"], b"{}{}")
        self.assertIn("column 3", explained(simulation).lines[-1])

    def test_an_exit_at_the_start_points_to_the_directory_or_the_dialect(self):
        for error, hint in (("Error: Unable to access jarfile kv.jar", "temporary directory"),
                            ("OSError: [Errno 40] Message too long", "SO_SNDBUF"),
                            ("FileNotFoundError: No such file or directory", "--dialect")):
            simulation = started()
            replica = simulation.replicas["0001"]
            replica.endpoint.connected = False
            replica.process.errors.add(error.encode())
            simulation._lose(replica, "exited with status 1")
            lines = explained(simulation).lines
            self.assertIn(error, lines[1])
            self.assertIn(hint, lines[-1])

    def test_a_crash_shows_the_last_lines_of_stderr(self):
        python = ["Traceback (most recent call last):", '  File "kv.py", line 7, in on_append',
                  "    self.log[index]", "IndexError: list index out of range"]
        java = ["java.lang.NullPointerException", *("  at Kv.f%d" % depth for depth in range(9))]

        for trace, shown in ((python, ["chatter", *python]),
                             (java, [*java[:2], "...", *java[-2:]])):
            simulation = started()
            exchange(simulation, "0001", "put", "k", "1", outcome=None)
            replica = simulation.replicas["0001"]
            replica.process.errors.add("\n".join(["chatter"] * 50 + trace).encode())
            simulation._lose(replica, "exited with status 1")

            lines = explained(simulation).lines
            self.assertEqual(lines[-6:-1], ["stderr: " + line for line in shown])
            self.assertLessEqual(len(lines), 10)

    def test_a_crash_in_a_library_shows_the_last_line_of_the_program(self):
        library = ['  File "/usr/lib/python3.9/json/%s.py", line 3, in f\n    f()\n    ^^^' % name
                   for name in ("__init__", "decoder", "scanner")]
        python = ["Traceback (most recent call last):", '  File "kv.py", line 9, in main',
                  "    run()", '  File "kv.py", line 7, in run', "    json.loads(data)", *library,
                  "json.decoder.JSONDecodeError: Extra data"]
        java = ["java.lang.IndexOutOfBoundsException",
                *["\tat java.base/java.util.Objects.check(Objects.java:3)"] * 4,
                *("\tat Kv.f%d(Kv.java:7)" % depth for depth in range(5))]
        node = ["RangeError: size", *["    at Socket.send (node:dgram:6:1)"] * 2,
                *("    at f%d (/home/kv.js:7:1)" % depth for depth in range(5))]

        for trace, parts in ((python, ['"kv.py", line 7', "json.loads(data)", "Extra data"]),
                             (java, ["OutOfBounds", "Kv.f0"]), (node, ["RangeError", "f0"])):
            output = ErrorOutput()
            output.add("\n".join(trace).encode())
            self.assertLessEqual(len(output.last_lines()), 5)
            for part in parts:
                self.assertIn(part, "\n".join(output.last_lines()))

    def test_a_request_keeps_its_first_attempts_and_its_last_one(self):
        simulation = started()
        request = exchange(simulation, "0000", "put", "k", "1", outcome=None)
        for _ in range(100):
            send_message(simulation, request.replica, "0015", kind="redirect", MID=request.mid)
            request = simulation.counters.operations[-1]
        send_message(simulation, request.replica, "0015", kind="ok", MID=request.mid)

        self.assertEqual(summarise(simulation)[0]["redirects"], 100)
        kept = [journal.fields_of(message[3]) for message in simulation.journal.messages]
        self.assertEqual((len(kept), simulation.journal.bounces), (24, 178))
        self.assertEqual([(it["type"], it["MID"]) for it in kept[-2:]],
                         [("put", request.mid), ("ok", request.mid)])

    def test_a_kill_without_a_known_leader_is_reported(self):
        simulation = started()
        simulation._kill_leader()
        self.assertIn("were left out", report.trouble_lines(summarise(simulation)[0])[0])

    def test_a_full_socket_is_named_as_the_cause_of_a_missing_ok(self):
        simulation = started()
        exchange(simulation, "0000", "put", "k", "1")
        exchange(simulation, "0000", "put", "k", "2", outcome=None)
        exchange(simulation, "0000", "get", "k", "2")
        endpoint = wire.UdpEndpoint("0000", simulation.poller, None, None)
        endpoint.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            for _ in range(100):
                sender.sendto(bytes(1000), endpoint.socket.getsockname())
        endpoint.close()
        simulation.replicas["0000"].endpoint = endpoint
        self.assertIn("sockets were full", explained(simulation).lines[-1])

    def test_an_ok_after_a_redirect_ends_the_run_and_shows_both(self):
        simulation = started()
        put = exchange(simulation, "0000", "put", "k", "1", "redirect")
        send_message(simulation, "0002", "0015", kind="ok", MID=put.mid)
        self.assertTrue(simulation.finished)
        text = "\n".join(explained(simulation).lines)
        for part in ("Replica 0002", "at 0000 -> redirect", put.mid, "After a redirect"):
            self.assertIn(part, text)

    def test_a_message_that_was_cut_off_is_named_and_printed_safely(self):
        simulation = started("seqpacket")
        simulation._on_message(simulation.replicas["0003"], b"{\n\x1b[2J".ljust(16384))
        text = "".join(explained(simulation).lines)
        self.assertIn("cut off after 16384 bytes", text)
        self.assertTrue(text.isprintable())

    def test_a_full_journal_keeps_the_messages_before_the_failure(self):
        simulation = started()
        with mock.patch.object(journal, "BYTES_MAX", 5000):
            for number in range(200):
                send_message(simulation, "0002", "0003")
                if number == 100:
                    lose_a_put(simulation, "k")
        kept = simulation.journal.messages
        self.assertLess(len(kept), 30)
        self.assertEqual(len(kept) + simulation.journal.omitted, 206)
        self.assertEqual(sum("0015" in message[1:3] for message in kept), 6)
