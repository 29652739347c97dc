#!/usr/bin/env python3
"""A small Raft replica for the dialect udp, with bugs that the simulator must find and explain.

The environment variable BUG selects one of `BUGS`. Gets go through the log, like puts.
"""

import json
import os
import random
import select
import socket
import sys
import time
from typing import Any, Callable, Dict, List, Optional, Set

# Each bug, and the scenario that finds it.
BUGS = {
    "local-read": "deposed-leader",
    "follower-read": "deposed-leader",
    "early-read": "first-read",
    "early-reply": "minority-write",
    "small-quorum": "minority-write",
    "vote-without-log": "stale-candidate",
    "vote-by-length": "longer-log",
    "keep-conflicts": "diverged-log",
    "apply-twice": "repeated-put",
    "always-truncate": "late-append",
    "vote-twice": "double-vote",
    "commit-old-term": "figure-8",
    "first-put-wins": "put-and-get",
    "no-hello": "first-read",
}
NO_LEADER = BROADCAST = "FFFF"
HEARTBEAT = 0.15
ELECTION_TIMEOUT = 0.6
ENTRIES_MAX = 20

Message = Dict[str, Any]


class Replica:
    def __init__(self, bug: str, transmit: Callable[[bytes], Any], me: str, peers: List[str]):
        self.bug, self.transmit = bug, transmit
        self.me, self.peers = me, peers
        self.majority = (len(peers) + 1) // 2 + 1
        self.term, self.leader = 0, NO_LEADER
        self.voted_for: Optional[str] = None
        self.votes: Set[str] = set()
        self.log: List[Message] = [{"term": 0}]
        self.commit = 0
        self.next: Dict[str, int] = {}
        self.matched: Dict[str, int] = {}
        self.store: Dict[str, str] = {}
        self.applied_mids: Set[str] = set()
        # Requests that wait for the next message of a leader.
        self.waiting: List[Message] = []
        # The requests that this replica has appended as a leader, by their index.
        self.accepted: Dict[int, List[Message]] = {}
        # The other replicas get a second to start.
        self.deadline = time.monotonic() + 1 + random.uniform(0, ELECTION_TIMEOUT)
        if bug != "no-hello":
            self.send(BROADCAST, "hello")

    def receive(self, message: Message) -> None:
        handlers = {"get": self.on_request, "put": self.on_request, "vote": self.on_vote,
                    "vote-reply": self.on_vote_reply, "append": self.on_append,
                    "append-reply": self.on_append_reply}
        if message.get("term", 0) > self.term:
            self.enter_term(message["term"])
        handlers[message["type"]](message)

    def on_timeout(self) -> None:
        if self.leader == self.me:
            self.replicate()
        else:
            self.campaign()

    def send(self, to: str, kind: str, **fields: Any) -> None:
        self.transmit(json.dumps(
            {"src": self.me, "dst": to, "leader": self.leader, "type": kind, **fields}).encode())

    # Elections.

    def restart_timer(self) -> None:
        self.deadline = time.monotonic() + ELECTION_TIMEOUT * random.uniform(1, 2)

    def enter_term(self, term: int) -> None:
        if self.leader == self.me:
            self.restart_timer()
        self.term, self.leader, self.voted_for, self.votes = term, NO_LEADER, None, set()

    def last_position(self) -> List[int]:
        return [self.log[-1]["term"], len(self.log) - 1]

    def campaign(self) -> None:
        self.enter_term(self.term + 1)
        self.voted_for, self.votes = self.me, {self.me}
        self.restart_timer()
        self.send(BROADCAST, "vote", term=self.term, last=self.last_position())
        self.redirect_waiting()

    def on_vote(self, message: Message) -> None:
        is_current = message["last"] >= self.last_position() or self.bug == "vote-without-log"
        if self.bug == "vote-by-length":
            is_current = message["last"][1] >= len(self.log) - 1
        granted = (is_current and message["term"] == self.term
                   and (self.voted_for in (None, message["src"]) or self.bug == "vote-twice"))
        if granted:
            self.voted_for = message["src"]
            self.restart_timer()
        self.send(message["src"], "vote-reply", term=self.term, granted=granted)

    def on_vote_reply(self, message: Message) -> None:
        if message["granted"] and message["term"] == self.term and self.leader == NO_LEADER:
            self.votes.add(message["src"])
            if len(self.votes) >= self.majority:
                self.leader = self.me
                self.next = dict.fromkeys(self.peers, len(self.log))
                self.matched = dict.fromkeys(self.peers, 0)
                self.log.append({"term": self.term})
                self.replicate()
                self.redirect_waiting()

    # Replication.

    def replicate(self) -> None:
        self.deadline = time.monotonic() + HEARTBEAT
        for peer in self.peers:
            self.send_entries(peer)

    def send_entries(self, peer: str) -> None:
        first = self.next[peer]
        self.send(peer, "append", term=self.term, commit=self.commit, after=first - 1,
                  after_term=self.log[first - 1]["term"],
                  entries=self.log[first:first + ENTRIES_MAX])

    def has(self, index: int, term: int) -> bool:
        return index < len(self.log) and (
            self.log[index]["term"] == term or self.bug == "keep-conflicts")

    def on_append(self, message: Message) -> None:
        sender, after = message["src"], message["after"]
        if message["term"] == self.term:
            self.leader = sender
            self.restart_timer()
            self.redirect_waiting()
        if message["term"] < self.term or not self.has(after, message["after_term"]):
            self.send(sender, "append-reply", term=self.term, success=False,
                      index=max(0, min(self.commit, after - 1)))
            return
        if self.bug == "always-truncate":
            del self.log[after + 1:]
        for index, entry in enumerate(message["entries"], after + 1):
            if not self.has(index, entry["term"]):
                self.log[index:] = [entry]
        last = after + len(message["entries"])
        self.commit_to(min(message["commit"], last))
        self.send(sender, "append-reply", term=self.term, success=True, index=last)

    def on_append_reply(self, message: Message) -> None:
        if self.leader != self.me or message["term"] != self.term:
            return
        peer = message["src"]
        self.next[peer] = min(message["index"] + 1, len(self.log))
        if not message["success"]:
            return
        self.matched[peer] = max(self.matched[peer], message["index"])
        followers = self.majority - (2 if self.bug == "small-quorum" else 1)
        index = sorted(self.matched.values())[-followers]
        if self.log[index]["term"] == self.term or self.bug == "commit-old-term":
            self.commit_to(index)

    # Clients.

    def on_request(self, request: Message) -> None:
        leads = self.leader == self.me
        skips_log = {"local-read": leads, "follower-read": not leads,
                     "early-read": leads and self.log[self.commit]["term"] < self.term}
        if request["type"] == "get" and skips_log.get(self.bug):
            self.answer(request)
        elif leads:
            fields = {name: request.get(name) for name in ("type", "key", "value", "src", "MID")}
            self.accepted.setdefault(len(self.log), []).append(request)
            self.log.append({"term": self.term, **fields})
            if self.bug == "early-reply" and request["type"] == "put":
                self.answer(request)
            self.deadline = 0  # one append for all requests that have arrived
        else:
            self.waiting.append(request)

    def redirect_waiting(self) -> None:
        for request in self.waiting:
            self.send(request["src"], "redirect", MID=request["MID"])
        self.waiting.clear()

    def commit_to(self, index: int) -> None:
        while self.commit < index:
            self.commit += 1
            entry = self.log[self.commit]
            is_new = entry.get("MID") not in self.applied_mids or self.bug == "apply-twice"
            if self.bug == "first-put-wins" and entry.get("key") in self.store:
                is_new = False
            if entry.get("type") == "put" and is_new:
                self.store[entry["key"]] = entry["value"]
                self.applied_mids.add(entry["MID"])
            if "MID" in entry and self.leader == self.me:
                self.answer(entry)
            for request in self.accepted.pop(self.commit, []):
                if request["MID"] != entry.get("MID"):
                    self.send(request["src"], "redirect", MID=request["MID"])

    def answer(self, request: Message) -> None:
        value = {"value": self.store.get(request["key"], "")} if request["type"] == "get" else {}
        self.send(request["src"], "ok", MID=request["MID"], **value)


def main() -> None:
    bug = os.environ.get("BUG", "")
    if bug and bug not in BUGS:
        sys.exit("BUG is %s, must be one of %s" % (bug, ", ".join(BUGS)))
    simulator = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    simulator.connect(("127.0.0.1", int(sys.argv[1])))
    replica = Replica(bug, simulator.send, sys.argv[2], sys.argv[3:])
    while True:
        if select.select([simulator], [], [], max(0, replica.deadline - time.monotonic()))[0]:
            replica.receive(json.loads(simulator.recv(65535)))
        else:
            replica.on_timeout()


if __name__ == "__main__":
    main()
