"""Derives facts and hints from the evidence of a run. Without enough evidence, there is no hint.

Many mistakes lose a put in the same way. So a hint names the narrowest rule that all of them break,
or it needs other scenarios to have passed, which exclude the other mistakes.
"""

from collections import Counter
from typing import Collection, List, NamedTuple, Optional, Sequence, Set, Tuple

from . import contents
from .client import Operation
from .evidence import Evidence, Focus, Leadership, before, end_of, listed
from .journal import CUT, DELIVERED, LATE, REPEATED, fields_of, type_of
from .linearizability import NEVER

# If these scenarios pass, elections and the usual replication keep a committed put.
VOTE_COUNTING = ("minority-election", "split-vote")
ELECTIONS = (*VOTE_COUNTING, "stale-candidate", "missed-entry", "longer-log")
REPLICATION = ("first-read", "lagging-follower", "minority-write")
# If these pass too, a new leader begins with the right state.
TAKEOVER = ("returning-leader", "reelected-leader", "first-write")


class Cause(NamedTuple):
    """A hint, and the moment that it is about, unless that is the wrong reply itself."""

    hint: str
    focus: Optional[Focus] = None


class OldValue:
    """A get has missed the value of `put`, although `witness` had acknowledged or read it."""

    def __init__(self, evidence: Evidence, get: Operation, witness: Operation, put: Operation,
                 passed: Collection[str]):
        self.evidence, self.get, self.witness, self.put = evidence, get, witness, put
        self.passed = set(passed)
        self.reader, self.writer = str(get.replier), str(witness.replier)
        self.read_at, self.written_at = end_of(get), end_of(witness)
        self.reading = evidence.leadership(self.reader, self.read_at)
        self.writing = evidence.leadership(self.writer, self.written_at)
        self.spread = evidence.spread(put)
        self.holders = before(self.spread.possible, self.written_at)
        self.is_replicated = len(self.holders) >= evidence.majority
        # The leaders from the witness to the wrong get.
        self.successors = [it for it in evidence.leaderships
                           if self.written_at < it.start <= self.read_at]
        self.is_new_leader = self.reading in self.successors and self.reader != self.writer

    def facts(self, value: str) -> List[str]:
        moment = "Before its ok" if self.witness is self.put else "Before it was read"
        seen = before(self.spread.seen, self.written_at)
        if self.spread.is_readable:
            first = "%s, %s had reached %s%s." % (
                moment, value, "" if seen == self.holders else "at least ", listed(seen))
        else:
            first = ("No message between replicas shows %s. %s, it can have reached at most %s."
                     % (value, moment, listed(self.holders)))
        if not self.reading:
            role = "did not name itself as the leader"
        elif self.reading == self.writing:
            role = "was the leader all the time"
        elif self.reading in self.successors:
            role = "became leader after that"
        else:
            role = "had become leader earlier"
        if self.reader in before(self.spread.seen, self.read_at):
            role += ", and a message with the value had reached it"
        elif self.reader not in before(self.spread.possible, self.read_at):
            role += ", and had not received the value"
        return [first, "%s %s." % (self.reader, role)]

    def cause(self) -> Cause:
        """The first hint that applies. Causes come before what can follow from them."""
        causes = (self._early_ok, self._uncommitted_read, self._elected_by_minority,
                  self._two_leaders, self._read_at_follower, self._read_in_minority,
                  self._applied_twice, self._read_before_applying, self._replaced_leader_obeyed,
                  self._cut_by_old_append, self._earlier_term_committed, self._outdated_winner,
                  self._conflicts_kept, self._not_applied_by_leader, self._lost_without_fault)
        return next(filter(None, (cause() for cause in causes)), Cause(""))

    def _first_arrival(self, senders: Collection[str], receiver: str) -> Focus:
        """The first message of these replicas between the two replies."""
        messages = self.evidence.received(receiver, self.written_at, self.read_at)
        return Focus(next(it[0] for it in messages if it[1] in senders), receiver)

    def _have_passed(self, *scenarios: str) -> bool:
        return self.passed.issuperset(scenarios)

    def _is_stranded(self, put: Operation, until: float) -> bool:
        """Whether a leader got the put in a minority, and was still there at this time."""
        return bool(put.kind == "put" and self.evidence.leadership(put.replica, put.invoked)
                    and self.evidence.stayed_in_minority(put.replica, put.invoked, until))

    def _early_ok(self) -> Optional[Cause]:
        evidence = self.evidence
        if self.reader == self.writer:
            return None
        suspects = [put for put in evidence.operations
                    if put.outcome == "ok" and self._is_stranded(put, end_of(put))][-3:]
        if (self.witness is self.put and self.spread.is_readable and self.writing
                and self.writing.start < self.put.invoked
                and not evidence.leaders_heard(self.writer, self.put.invoked, self.written_at)):
            suspects.append(self.put)
        for put in suspects:
            holders = before(evidence.spread(put).possible, end_of(put))
            if len(holders) < evidence.majority:
                hint = ("%s acknowledged %s put that at most %s had. Reply only when a majority of "
                        "all replicas has confirmed this very entry (Raft, 5.3)." % (
                            put.replier, "a" if put is self.put else "another", listed(holders)))
                return Cause(hint, Focus(end_of(put), put.replier))
        return None

    def _uncommitted_read(self) -> Optional[Cause]:
        if (self.witness is self.put or self.is_replicated
                or not self._is_stranded(self.put, self.written_at)):
            return None
        hint = ("%s returned a value that no majority had. Apply an entry only when it is "
                "committed (Raft, 5.3)." % self.writer)
        return Cause(hint, Focus(self.written_at, self.writer))

    def _elected_by_minority(self) -> Optional[Cause]:
        evidence, reading = self.evidence, self.reading
        if not (reading and evidence.shows_elections and evidence.acknowledged(*reading)
                and evidence.journal.was(self.reader, CUT, reading.start)):
            return None
        cut = max(time for time in evidence.journal.partitions if time <= reading.start)
        asked = {message[2] for message in evidence.sent(self.reader, cut, reading.start)}
        if len(asked) < len(evidence.replicas) - 1:
            return None  # The election may have begun before the partition.
        hint = ("%s became leader in a minority. A candidate needs a majority of all replicas, and "
                "counts only votes for its current term, each voter once (Raft, 5.2)."
                % self.reader)
        return Cause(hint, Focus(reading.start, self.reader))

    def _two_leaders(self) -> Optional[Cause]:
        evidence, reading, writing = self.evidence, self.reading, self.writing
        if not (reading and writing and evidence.shows_elections and self.reader != self.writer
                and reading.start < self.written_at and self._have_passed(*VOTE_COUNTING)):
            return None
        earlier, later = sorted((reading, writing), key=lambda it: it.start)
        if earlier in evidence.leaders_heard(later.replica, earlier.start, later.start):
            return None  # The later one may have campaigned without a new term.
        term = evidence.term(reading)
        if term is None or term != evidence.term(writing):
            return None
        hint = ("%s and %s both became leader of term %d. A replica has one vote in a term, also "
                "as a candidate, and a majority must grant theirs (Raft, 5.2)." % (
                    self.reader, self.writer, term))
        return Cause(hint, Focus(later.start, later.replica))

    def _read_at_follower(self) -> Optional[Cause]:
        if (self.reading or not self.writing or self.reader == self.writer
                or self.evidence.leadership(self.reader, self.get.invoked)
                or self.evidence.sent(self.reader, self.get.invoked, self.read_at)
                or self.get.replica != self.reader):
            return None
        hint = ("%s answered by itself although it was not the leader. A follower can be behind, "
                "so it redirects (Raft, 8)." % self.reader)
        return Cause(hint)

    def _read_in_minority(self) -> Optional[Cause]:
        if not (self.reading and self.reader not in before(self.spread.possible, self.read_at)
                and self.reading.start < self.put.invoked
                and self.evidence.stayed_in_minority(self.reader, self.put.invoked, self.read_at)):
            return None
        hint = ("%s answered in a minority. Before a read, a majority must confirm that the leader "
                "still leads; a lease must end before another can be elected (Raft, 8)."
                % self.reader)
        return Cause(hint)

    def _right_reads(self) -> List[Operation]:
        """The gets to which the same leader returned the missing value."""
        return [get for get in self.evidence.operations
                if (get.kind, get.key, get.result) == ("get", self.put.key, self.put.value)
                and self.reading
                and self.evidence.leadership(get.replier, end_of(get)) == self.reading]

    def _applied_twice(self) -> Optional[Cause]:
        if not self._have_passed("late-reply", "diverged-log"):
            return None  # The leader may apply puts when they arrive.
        right = min(map(end_of, self._right_reads()), default=NEVER)
        copies = [Focus(time, receiver)
                  for time, sender, receiver, raw, fate in self.evidence.journal.messages
                  if fate == REPEATED and right < time < self.read_at
                  and sender not in self.evidence.replicas
                  and fields_of(raw).get("value") == self.get.result]
        if not copies:
            return None
        hint = ("The old value came back after the copy of its put. All replicas remember the MIDs "
                "that they have applied, and skip repetitions (Raft, 8).")
        return Cause(hint, copies[0])

    def _read_before_applying(self) -> Optional[Cause]:
        right = self._right_reads()
        if not (self.reading and self.is_new_leader and right
                and self._have_passed("lagging-follower")
                and all(get.invoked > self.read_at for get in right)
                and sum(put.value == self.put.value for put in self.evidence.operations) == 1
                and not self.evidence.acknowledged(self.reader, self.reading.start, self.read_at)):
            return None
        hint = ("%s returned the right value later. A new leader commits and applies an entry of "
                "its own term before it answers a get (Raft, 8)." % self.reader)
        return Cause(hint)

    def _replaced_leader_obeyed(self) -> Optional[Cause]:
        evidence, writing = self.evidence, self.writing
        if not (writing and self.is_replicated and evidence.shows_elections
                and self._have_passed(*ELECTIONS, *REPLICATION)):
            return None
        for holder in sorted(self.holders):
            for old in evidence.leaders_heard(holder, self.written_at, self.read_at):
                # An old leader that has won again may also have kept conflicting entries.
                if (evidence.acknowledged(old.replica, old.start, writing.start)
                        and not evidence.received(old.replica, writing.start, self.read_at)):
                    hint = ("The put was lost after messages of the replaced leader %s had "
                            "arrived. Reject appends with an older term (Raft, 5.1)." % old.replica)
                    return Cause(hint, self._first_arrival([old.replica], holder))
        return None

    def _cut_by_old_append(self) -> Optional[Cause]:
        copies = [message for message in self.evidence.between(self.written_at, self.read_at)
                  if message[4] == REPEATED and message[1] == self.writer]
        if not (copies and self.is_new_leader and self._have_passed(*ELECTIONS, *REPLICATION)):
            return None
        hint = ("The put survives this failover unless old messages of the leader arrive again. A "
                "follower cuts its log only at an entry with another term (Raft, figure 2).")
        return Cause(hint, Focus(copies[0][0], copies[0][2]))

    def _earlier_term_committed(self) -> Optional[Cause]:
        evidence, writing = self.evidence, self.writing
        if not (writing and self.put.invoked < writing.start and self.is_new_leader
                and self.is_replicated and self._have_passed(*ELECTIONS, *REPLICATION)
                and self._have_passed(*TAKEOVER, "late-reply", "double-vote", "old-leader")
                and not evidence.acknowledged(*writing)
                and not evidence.leaders_heard(self.writer, self.put.invoked, self.written_at)):
            return None
        # The winner's log must come from a leader between the put and its commit.
        rivals = {it for it in evidence.leaderships if self.put.invoked < it.start < writing.start}
        heard = evidence.leaders_heard(self.reader, self.put.invoked, self.read_at)
        if heard - rivals or not (heard or any(it.replica == self.reader for it in rivals)):
            return None
        hint = ("%s committed a put of an earlier term, and %s won with a newer entry. Count "
                "replicas only for entries of the current term (Raft, 5.4.2 and figure 8)." % (
                    self.writer, self.reader))
        return Cause(hint, Focus(self.written_at, self.writer))

    def _outdated_winner(self) -> Optional[Cause]:
        evidence, reading, writing = self.evidence, self.reading, self.writing
        if not (reading and writing and self.is_new_leader and self.is_replicated
                and writing.start < self.put.invoked and self.reader not in self.holders
                and self.reader not in before(self.spread.seen, self.read_at)):
            return None
        if not self._have_passed(*REPLICATION, *VOTE_COUNTING):
            return None  # Puts may get lost although the voters compare the logs.
        since = (self.put.invoked, reading.start)
        voters = evidence.contacts(self.reader, self.written_at, self.read_at) & self.holders
        stranded = [put for put in evidence.operations if self._is_stranded(put, put.invoked)]
        # Exclude that the winner has got the entry, and that a voter has lost it or never took it.
        if (not voters or len(self.holders) > evidence.majority
                or any(it.start >= writing.start
                       for it in evidence.leaders_heard(self.reader, *since))
                or any(message[4] in (LATE, REPEATED) for message in evidence.between(*since))
                or any(evidence.leaders_heard(voter, *since) - {writing} for voter in voters)
                or any(evidence.journal.was(voter, CUT, put.invoked)
                       for voter in voters for put in stranded)):
            return None
        hint = ("%s won an election without a committed entry. It needs granted votes of a "
                "majority, and a voter grants one only if the candidate's log is at least as up to "
                "date: by the terms of the last entries, then by length (Raft, 5.2 and 5.4.1)."
                % self.reader)
        return Cause(hint, Focus(reading.start, self.reader))

    def _conflicts_kept(self) -> Optional[Cause]:
        evidence, writing = self.evidence, self.writing
        heard = evidence.leaders_heard(self.reader, self.written_at, self.read_at)
        if not (writing and self.is_new_leader and self.is_replicated and heard
                and self._have_passed(*ELECTIONS, *REPLICATION, *TAKEOVER)
                and self._have_passed("late-reply", "old-leader", "figure-8")):
            return None
        stranded = [put for put in evidence.operations
                    if put.invoked < writing.start and self._is_stranded(put, self.written_at)]
        if not any(self.reader in before(evidence.spread(put).possible, self.written_at)
                   for put in stranded[:1]):
            return None
        hint = ("%s had uncommitted entries of an earlier leader. A follower replaces conflicts, "
                "and commits and applies only entries that it has matched with the leader's log, "
                "by index and term (Raft, 5.3)." % self.reader)
        return Cause(hint, self._first_arrival({it.replica for it in heard}, self.reader))

    def _first_fault(self) -> float:
        """Messages that are lost at random are no events."""
        events = [time for time, _ in self.evidence.journal.events]
        losses = [it[0] for it in self.evidence.between(0, NEVER) if it[4] != DELIVERED]
        return min(events + losses, default=NEVER)

    def _not_applied_by_leader(self) -> Optional[Cause]:
        if not (self.reading and self.reading == self.writing and self.witness is self.put
                and self.read_at < self._first_fault()):
            return None
        hint = ("%s acknowledged the put itself, and no fault followed. A leader applies its puts "
                "in order, each before its ok, and also if the key exists already." % self.reader)
        return Cause(hint)

    def _lost_without_fault(self) -> Optional[Cause]:
        evidence, reading = self.evidence, self.reading
        if not (reading and reading in self.successors and self.writing):
            return None

        # Under the first leader, and before any fault, a follower has no reason to reject an entry.
        first_change = min(self._first_fault(), evidence.leaderships[1].start)
        if (self.written_at > first_change
                or before(self.spread.seen, first_change) != set(evidence.replicas)):
            return None

        # Exclude that the new leader has only answered too early.
        if self._right_reads() or not evidence.acknowledged(self.reader, reading.start,
                                                            self.get.invoked):
            return None
        hint = ("%s had the put before any fault, and has skipped or lost it. In every role, a "
                "replica keeps its log and its store, and applies each committed entry, in order "
                "(Raft, 5.3)." % self.reader)
        return Cause(hint, Focus(self.spread.seen[self.reader], self.reader))


class NoProgress:
    """These replicas were connected from `start` to `end`, and completed no request. The hints use
    the second half of that time, in which the effects of earlier faults are over.
    """

    def __init__(self, evidence: Evidence, replicas: Sequence[str], start: float, end: float,
                 passed: Collection[str]):
        self.evidence = evidence
        self.replicas = replicas
        self.passed = set(passed)

        middle = (start + end) / 2
        self.leaders = [it for it in evidence.leaderships
                        if it.replica in replicas and it.end > middle]
        self.messages = [it for it in evidence.between(middle, end)
                         if it[1] in replicas and it[4] == DELIVERED]

        # The leader, if there was exactly one, and for all of that time.
        self.leader: Optional[Leadership] = None
        if len(self.leaders) == 1 and self.leaders[0].start < middle < end < self.leaders[0].end:
            self.leader = self.leaders[0]

    def hint(self) -> str:
        evidence = self.evidence
        if evidence.journal.omitted or not evidence.shows_elections or not self.messages:
            return ""

        causes = (self._failing_elections, self._outdated_leader, self._lagging_followers)
        return next(filter(None, (cause() for cause in causes)), "")

    def _terms(self, senders: Collection[str]) -> Set[int]:
        terms = (contents.term_of(it[3]) for it in self.messages if it[1] in senders)
        return {term for term in terms if term is not None}

    def _failing_elections(self) -> Optional[str]:
        terms = self._terms(self.replicas)
        if self.leaders or not terms:
            return None

        # More terms than replicas: at least one of them has started another election.
        if len(terms) > len(self.replicas):
            return ("Nobody won in the terms %d to %d. A new term frees every vote; a voter also "
                    "accepts a log that equals its own; a majority wins, with the candidate's own "
                    "vote; and timeouts are random (Raft, 5.2)." % (min(terms), max(terms)))

        # A pre-vote rightly keeps the term. It has two more types of messages.
        first_election = self.evidence.between(0, self.evidence.leaderships[0].start)
        kinds = {contents.kind_of(it[3]) for it in first_election}
        if len(terms) > 1 or len(kinds) != 2 or any(
                contents.kind_of(it[3]) not in kinds for it in self.messages):
            return None
        return ("They asked for votes again and again in term %d. Each election begins a new "
                "term, in which all votes are free again (Raft, 5.2)." % min(terms))

    def _outdated_leader(self) -> Optional[str]:
        if not self.leader:
            return None

        leader = self.leader.replica
        own = self._terms([leader])
        others = self._terms({it[1] for it in self.messages if it[2] == leader})
        if not (own and others and max(own) < min(others)):
            return None
        return ("%s went on leading in term %d, although it got messages of later terms. A leader "
                "that sees a higher term, also in a reply, becomes a follower (Raft, 5.1)."
                % (leader, max(own)))

    def _lagging_followers(self) -> Optional[str]:
        evidence = self.evidence
        if not (self.leader and len(self._terms(self.replicas)) == 1
                and self.passed >= {"silent-followers", "failover"}):
            return None
        if "lagging-follower" in self.passed:
            return None  # Followers do catch up, so the cause is a rarer one.

        acknowledged = [end_of(put) for put in evidence.operations
                        if (put.kind, put.outcome) == ("put", "ok")]
        lagging = [replica for replica in self.replicas if replica != self.leader.replica
                   and any(evidence.journal.was(replica, CUT, time) for time in acknowledged)]
        if len(self.replicas) - len(lagging) >= evidence.majority:
            return None
        return ("%s needed %s, which had missed puts. After a rejected append, a leader goes back "
                "until the logs match, and the follower takes all entries from there (Raft, 5.3)."
                % (self.leader.replica, listed(lagging)))


def of_stall(evidence: Evidence, replicas: Sequence[str], start: float,
             end: float) -> Tuple[List[str], str]:
    """Facts about a time in which these replicas did not answer, and a hint."""
    leaders = [it for it in evidence.leaderships if it.replica in replicas and it.end > start]
    elected = [it.replica for it in leaders if it.start > start]
    current = listed(it.replica for it in leaders if it.end > end)
    if elected:
        fact = "Leaders elected meanwhile: %d (%s). At the end, %s led." % (
            len(elected), listed(set(elected)), current)
    elif leaders:
        fact = "No leader was elected meanwhile. At the end, %s still led." % current
    else:
        fact = "No leader was elected: none of them named itself in the field leader."
    if evidence.journal.omitted:
        return [fact], ""
    recent = [it for it in evidence.between((start + end) / 2, end) if it[1] in replicas]
    types = Counter(type_of(fields_of(it[3])) for it in recent if it[4] == DELIVERED)
    traffic = "In the second half of that time, they exchanged: %s." % (
        ", ".join("%s (%d)" % it for it in types.most_common(4)) or "nothing")
    hint = ""
    is_alive = any(it.outcome and it.invoked > (start + end) / 2 for it in evidence.operations)
    if evidence.leaderships and is_alive and not leaders and not recent:
        hint = ("Without a leader, they stayed silent. Followers and candidates start an election "
                "whenever their timer expires, also while requests arrive (Raft, 5.2).")
    return [fact, traffic], hint
