"""Thousands of connections: workers that wait for a job, and subscribers."""

from ..client import Client, failed, is_temporary
from ..connections import encode
from ..outcome import Harm
from .load import Load, chunks, value

MESSAGES = 5


class Workers(Load):
    def work(self, turn: int) -> None:
        key = f"jobs:{turn}"
        taken: list[int] = []
        pushed = uncertain = 0
        with self.crowd(self.drawn["clients"]) as workers:
            self.block(workers, ["BRPOP", key, 0])
            for some in chunks(range(len(workers)), 100):
                jobs = [value(number, self.size) for number in some]
                [reply] = self.client.batch("push", [["LPUSH", key, *jobs]], self.drawn.way)
                if not failed(reply):
                    pushed += len(some)
            for reply in self.replies(workers) if pushed else ():
                if not failed(reply):
                    taken += self.numbers(reply[1:])
                uncertain += is_temporary(reply)
                if len(taken) + uncertain >= pushed:
                    break
            left = self.client.ask("check", "LLEN", key)
        self.count(Harm.LOST, "removals", len(taken) - len(set(taken)))
        if not failed(left):
            self.count(Harm.LOST, "jobs", pushed - len(taken) - uncertain - left)
        self.client.ask("delete", "DEL", key)


class Subscribers(Load):
    def work(self, turn: int) -> None:
        channel = f"everyone:{turn}"
        with self.crowd(self.drawn["clients"]) as clients:
            for number, client in enumerate(clients):
                own = [f"user:{number}:{topic}" for topic in range(1, self.drawn["channels"])]
                client.send("subscribe", encode(["SUBSCRIBE", channel, *own]))
            subscribers = [client for client in clients if self._is_confirmed(client)]
            published = {number for number in range(MESSAGES) if not failed(self.client.batch(
                "publish", [["PUBLISH", channel, value(number, self.size)]], self.drawn.way)[0])}
            for client in subscribers:
                self._listen(client, published)

    def _is_confirmed(self, client: Client) -> bool:
        with client.timed():
            replies = (client.receive("subscribe") for _ in range(self.drawn["channels"]))
            return not any(map(failed, replies))

    def _listen(self, client: Client, published: set[int]) -> None:
        received: list[int] = []
        with client.timed():
            while published and max(published) not in received:
                message = client.receive("listen")
                if failed(message):
                    return
                received += self.numbers(message[2:])
        if [number for number in received if number in published] != sorted(published):
            self.count(Harm.LOST, "messages")
