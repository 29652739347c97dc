"""A small client beside the loads, which also reads INFO."""

import contextlib
import dataclasses
import threading
from collections.abc import Mapping

from .client import Client, Site, failed, is_temporary
from .connections import Route
from .outcome import Harm, Symptom

NAME = "small client"
PAUSE_SECONDS = 0.1
REFUSED_WRITE = Symptom(Harm.REFUSED, NAME, "write")


class Observer:
    def __init__(self, site: Site, maxmemory: int) -> None:
        self._site = site
        self._maxmemory = maxmemory
        self._previous: Mapping[str, str] = {}
        self._evicted_max = 0

    def run(self, was_served: threading.Event, has_ended: threading.Event) -> None:
        # It is always near, and has its own connection.
        site = dataclasses.replace(self._site, route=Route(), shared=None)
        with contextlib.closing(Client(site, NAME)) as client:
            self._step(client)
            was_served.set()
            while not has_ended.wait(PAUSE_SECONDS):
                self._step(client)
            self._step(client)

    def _step(self, client: Client) -> None:
        # A cluster that answers only with timeouts stalls, too.
        with client.timed():
            while is_temporary(client.ask("write", "SET", "small", "value")):
                self._site.is_over.wait(PAUSE_SECONDS)
        client.ask("read", "GET", "small")
        text = client.ask("INFO", "INFO")
        if not failed(text):
            lines = text.decode().splitlines()
            self.note(dict(line.split(":", 1) for line in lines if ":" in line))

    def note(self, info: Mapping[str, str]) -> None:
        previous, self._previous = self._previous or info, info
        used = max(int(info["used_memory"]), int(previous["used_memory"]))
        self._site.recorder.outcome.memory_capacity = int(info.get("memory_capacity", 0))
        # Another process may have counted the earlier evictions, too.
        is_same = info["process_id"] == previous["process_id"]
        before = int(previous["evicted_keys"]) if is_same else self._evicted_max
        evicted = int(info["evicted_keys"])
        self._evicted_max = max(self._evicted_max, evicted)
        if not self._maxmemory or used < self._maxmemory * 3 // 4:
            self._site.recorder.count(Symptom(Harm.EVICTED_EARLY, "node", "keys"), evicted - before)
