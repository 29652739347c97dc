"""A second Raft replica, with habits that are all correct, and with many more bugs.

As a program, it speaks each dialect. Its first argument has its habits and bugs, with commas.
"""

import base64
import itertools
import json
import os
import random
import select
import socket
import sys
import time
import zlib

NO_ID = "FFFF"
CODECS = {
    "zlib": (lambda raw: base64.b64encode(zlib.compress(raw)).decode(),
             lambda text: zlib.decompress(base64.b64decode(text))),
    "hex": (bytes.hex, bytes.fromhex),
    "opaque": (lambda raw: base64.b64encode(raw[::-1]).decode(),
               lambda text: base64.b64decode(text)[::-1]),
}


class Replica:
    def __init__(self, traits, transmit, me, peers):
        self.has = set(traits.split(",")).__contains__
        self.transmit, self.me, self.peers = transmit, me, peers
        self.note = lambda text: None
        self.codec = next((CODECS[name] for name in CODECS if self.has(name)), None)
        self.timeout = 2.5 if self.has("slow") else 0.15 if self.has("fast") else 0.5
        self.term = self.commit = self.round = 0
        self.role, self.leader, self.voted_for = "follower", NO_ID, None
        self.log = [{"term": 0}]
        self.votes, self.reads, self.mids, self.bounced = [], [], set(), set()
        self.next, self.match, self.rounds, self.store, self.pending = {}, {}, {}, {}, {}
        self.heard, self.sent = 0, None
        self.held, self.forwarded = [], {}
        self.restart_timer()
        if self.has("hasty-start"):
            self.deadline = 0
        if not self.has("unix"):
            self.emit(NO_ID, "hello")

    def emit(self, to, kind, **fields):
        claims = self.has("candidate-claims") and self.role == "candidate"
        self.transmit(json.dumps({"src": self.me, "dst": to, "type": kind,
                                  "leader": self.me if claims else self.leader, **fields}).encode())

    def send(self, to, kind, **fields):
        fields["term"] = self.term
        if self.codec:
            self.emit(to, "raft", body=self.codec[0](json.dumps(dict(fields, type=kind)).encode()))
        else:
            self.emit(to, kind, **fields)

    def receive(self, message):
        if "body" in message:
            message.update(json.loads(self.codec[1](message["body"])))
        if self.has("timer-when-idle") and self.role != "leader":
            self.deadline = max(self.deadline, time.monotonic() + 0.1)
        if message.get("term", 0) > self.term:
            if self.role == "leader" and self.has("never-step-down"):
                return
            self.step_down(message["term"])
        getattr(self, "on_" + message["type"])(message)

    def restart_timer(self):
        self.deadline = time.monotonic() + self.timeout * random.uniform(1, 2)

    def step_down(self, term):
        if self.role == "leader" or self.has("term-resets-timer"):
            self.restart_timer()
        if self.role == "leader" and self.has("step-down-clears-store"):
            self.store.clear()
        reads = self.reads
        self.term, self.role, self.reads = term, "follower", []
        if not self.has("keep-leader"):
            self.leader = NO_ID
        for _, request in reads:
            self.give_back(request)
        if self.has("new-term-cuts-log"):
            del self.log[self.commit + 1:]
        self.note("enters term %d" % term)
        if not self.has("keep-vote"):
            self.voted_for = None
        if self.has("forget-clients"):
            for request in itertools.chain(*self.pending.values()):
                self.give_back(request)
            self.pending.clear()

    def give_back(self, request):
        """A follower that has forwarded a request sends it again."""
        if "via" not in request and not self.has("forget-stranded"):
            self.emit(request["src"], "redirect", MID=request["MID"])

    def resume(self):
        """Takes up the requests that wait for a leader, or for its reply."""
        requests, self.held = self.held, []
        if self.has("forget-held") and self.role != "leader":
            requests = []
        for mid, (since, request) in list(self.forwarded.items()):
            if self.role == "leader" or since + self.timeout < time.monotonic():
                del self.forwarded[mid]
                requests += [request] * (not self.has("forward-once"))
        for request in requests:
            self.on_put(request)

    def on_timeout(self):
        if self.role == "leader" and self.has("no-resend") and self.sent == self.last():
            self.deadline = time.monotonic() + self.timeout / 4
            for peer in self.peers:
                self.send_entries(peer, 0)
        elif self.role == "leader":
            self.sent = self.last()
            self.replicate()
        elif self.has("one-election") and self.commit:
            self.restart_timer()
        elif self.has("pre-vote"):
            self.role, self.leader, self.votes = "polling", NO_ID, [self.me]
            self.restart_timer()
            self.send(NO_ID, "poll", last=self.last())
        else:
            self.campaign()

    def last(self):
        return [self.log[-1]["term"], len(self.log)]

    def accepts(self, last):
        if self.has("vote-by-commit"):
            return last >= [self.log[self.commit]["term"], self.commit + 1]
        part = slice(self.has("vote-by-length"), 1 if self.has("vote-by-term") else 2)
        return last[part] >= self.last()[part]

    def on_poll(self, message):
        is_free = self.role != "leader" and time.monotonic() > self.heard + self.timeout
        self.send(message["src"], "polled", yes=is_free and self.accepts(message["last"]))

    def on_polled(self, message):
        if self.role == "polling" and message["yes"]:
            self.votes.append(message["src"])
            if len(set(self.votes)) >= 3:
                self.campaign()

    def campaign(self):
        self.step_down(self.term + (self.role != "candidate" or not self.has("retry-same-term")))
        self.role, self.votes = "candidate", [self.me, *self.votes * self.has("keep-votes")]
        self.voted_for = None if self.has("no-own-vote") else self.me
        self.restart_timer()
        for peer in self.peers:
            self.send(peer, "vote", last=self.last())

    def on_vote(self, message):
        yes = (message["term"] == self.term and self.accepts(message["last"])
               and (self.voted_for in (None, message["src"]) or self.has("vote-twice")))
        if yes:
            self.voted_for = message["src"]
            self.restart_timer()
        self.send(message["src"], "voted", yes=yes)

    def on_voted(self, message):
        if (self.role != "candidate" or not (message["yes"] or self.has("count-refusals"))
                or not (message["term"] == self.term or self.has("count-old-votes"))):
            return
        self.votes.append(message["src"])
        votes = self.votes if self.has("count-votes-twice") else set(self.votes)
        if len(votes) < 3 - self.has("two-votes-win"):
            return
        self.role, self.leader = "leader", self.me
        self.note("wins with " + " ".join(self.votes))
        if self.has("drop-uncommitted"):
            del self.log[self.commit + 1:]
        if self.has("winner-commits"):
            self.commit_to(len(self.log) - 1)
        self.next, self.rounds = dict.fromkeys(self.peers, len(self.log)), {}
        if not (self.match and self.has("keep-match")):
            self.match = dict.fromkeys(self.peers, 0)
        if not self.has("no-noop"):
            self.log.append({"term": self.term})
        self.replicate()
        self.resume()

    def replicate(self):
        self.deadline = time.monotonic() + self.timeout / 4
        self.round += 1
        for peer in self.peers:
            if self.has("empty-heartbeats"):
                self.send_entries(peer, 0)
            self.send_entries(peer)

    def send_entries(self, peer, limit=30):
        first = min(self.next[peer], len(self.log))
        limit *= 1000 if self.has("no-limit") else 1
        end = min(first + limit, 101) if self.has("first-100") else first + limit
        self.send(peer, "append", after=first - 1, after_term=self.log[first - 1]["term"],
                  entries=self.log[first:end][:4 if self.has("small-batch") else None],
                  commit=self.commit, round=self.round)

    def on_append(self, message):
        after, entries = message["after"], message["entries"]
        is_current = message["term"] == self.term or self.has("obey-old-term")
        if is_current:
            self.role, self.leader, self.heard = "follower", message["src"], time.monotonic()
            if entries or not self.has("ignore-heartbeats"):
                self.restart_timer()
            if self.has("append-clears-vote"):
                self.voted_for = None
            self.resume()
        yes = is_current and after < len(self.log) and (
            self.log[after]["term"] == message["after_term"] or self.has("no-previous-term"))
        if yes:
            if self.has("always-truncate"):
                del self.log[after + 1:]
            for index, entry in enumerate(entries, after + 1):
                if index == len(self.log) or self.log[index]["term"] != entry["term"]:
                    self.log[index:index + 1 if self.has("keep-tail") else None] = [entry]
                    if self.has("apply-on-append") and "value" in entry:
                        self.store[entry["key"]] = entry["value"]
            known = len(self.log) - 1 if self.has("commit-unmatched") else after + len(entries)
            self.commit_to(min(message["commit"], known))
        back = after - 1 if self.has("step-back") else min(self.commit, after - 1)
        self.send(message["src"], "appended", yes=yes, round=message["round"] * is_current,
                  index=after + len(entries) if yes else max(0, back))

    def on_appended(self, message):
        peer, index = message["src"], message["index"]
        if self.role != "leader" or message["term"] != self.term:
            return
        self.rounds[peer] = message["round"]
        if message["yes"]:
            index = len(self.log) - 1 if self.has("match-whole-log") else index
            self.next[peer], self.match[peer] = index + 1, max(self.match[peer], index)
            rank = 0 if self.has("wait-for-all") else 3 if self.has("small-quorum") else 2
            index = min(sorted(self.match.values())[rank], len(self.log) - 1)
            if self.log[index]["term"] == self.term or self.has("commit-old-term"):
                self.commit_to(index)
            if self.has("ping-pong"):
                self.send_entries(peer)
        elif index + 1 < self.next[peer] and not self.has("never-go-back"):
            self.next[peer] = index + 1
            self.send_entries(peer)
        for read in list(self.reads):
            if sum(it > read[0] for it in self.rounds.values()) >= 2 and (
                    any(it["term"] == self.term for it in self.log[self.commit:][:1])
                    or self.has("early-read")):
                self.reads.remove(read)
                self.answer(read[1])

    def on_forward(self, message):
        if self.role == "leader":
            self.on_put(dict(message["request"], via=message["src"]))

    def on_answer(self, message):
        if forwarded := self.forwarded.pop(message["reply"]["MID"], None):
            self.emit(forwarded[1]["src"], "ok", **message["reply"])

    def on_put(self, message):
        request = {name: message[name] for name in ("src", "MID", "key", "value", "via")
                   if name in message}
        content = (request["src"], request["key"], request.get("value"))
        if self.role != "leader" and self.has("forward") and self.leader not in (NO_ID, self.me):
            self.forwarded[request["MID"]] = (time.monotonic(), request)
            self.send(self.leader, "forward", request=request)
        elif self.role != "leader" and (self.has("forward") or self.has("hold")) and (
                self.leader in (NO_ID, self.me)):
            self.held.append(request)
        elif self.role == "candidate" and self.has("candidate-reads") and "value" not in request:
            self.answer(request)
        elif self.role != "leader":
            self.emit(request["src"], "fail" if self.has("fail") else "redirect",
                      MID=request["MID"], leader=NO_ID if self.has("bounce") else self.leader)
        elif self.has("bounce") and content not in self.bounced:
            self.bounced.add(content)
            self.emit(request["src"], "redirect", MID=request["MID"])
        elif self.has("ignore-second-put") and "value" in request and content[1] in self.store:
            self.answer(request)
        else:
            self.bounced.discard(content)
            self.accept(request)

    on_get = on_put

    def accept(self, request):
        if "value" in request and self.has("apply-on-arrival"):
            self.store[request["key"]] = request["value"]
        if "value" in request or not (self.has("read-index") or self.has("early-read")):
            self.pending.setdefault(len(self.log), []).append(request)
            self.log.append(dict(request, term=self.term))
        else:
            if self.has("read-on-arrival"):
                request["seen"] = self.store.get(request["key"], "")
            self.reads.append((self.round, request))
            if self.log[-1]["term"] != self.term and not self.has("early-read"):
                self.log.append({"term": self.term})
        if not self.has("batch"):
            self.deadline = min(self.deadline, time.monotonic() + 0.002)

    def commit_to(self, index):
        while self.commit < index:
            self.commit += 1
            entry = self.log[self.commit]
            skips = self.role != "leader" and (self.has("followers-skip") or (
                self.has("apply-only-last") and self.commit < index))
            if "value" in entry and entry["MID"] not in self.mids and not skips:
                self.mids.add(entry["MID"])
                self.store[entry["key"]] = entry["value"]
                self.note("applies %d: %s = %s" % (self.commit, entry["key"], entry["value"]))
            requests = self.pending.pop(self.commit, [])
            if self.has("answer-only-last") and self.commit < index:
                continue
            for request in requests:
                if request["MID"] == entry.get("MID") or self.has("answer-by-index"):
                    self.answer(request)
                else:
                    self.give_back(request)

    def answer(self, request):
        value = {} if "value" in request else {"value": self.store.get(request["key"], "")}
        if "seen" in request:
            value = {"value": request["seen"]}
        if "via" in request:
            self.send(request["via"], "answer", reply=dict(value, MID=request["MID"]))
        else:
            self.emit(request["src"], "ok", MID=request["MID"], **value)


def main():
    traits, *words = sys.argv[1:]
    if "unix" in traits:
        link = socket.socket(
            socket.AF_UNIX, socket.SOCK_STREAM if "stream" in traits else socket.SOCK_SEQPACKET)
        link.connect(words[0])
    elif os.path.exists(words[0]):
        sys.exit("the first argument is no port")
    else:
        link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        link.connect(("127.0.0.1", int(words.pop(0))))
    replica = Replica(traits, lambda raw: link.sendall(raw + b"\n"), words[0], words[1:])
    replica.note, rest = print, b""
    while True:
        if select.select([link], [], [], max(0, replica.deadline - time.monotonic()))[0]:
            data = link.recv(65535) or sys.exit()
            *lines, rest = (rest + data).split(b"\n") if "stream" in traits else (data, b"")
            for line in lines:
                replica.receive(json.loads(line))
        if replica.deadline <= time.monotonic():
            replica.on_timeout()


if __name__ == "__main__":
    main()
