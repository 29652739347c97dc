"""Says where requests without an ok were last seen."""

from collections import defaultdict
from typing import Dict, List, Sequence, Tuple

from .client import Operation
from .evidence import Evidence, listed
from .journal import ARRIVED, CUT, DOWN

RULE = ("Clients of the course have no timeout. Each request that reaches a running replica needs "
        "a reply, also after an election or a lost message.")
# A request that was sent this shortly before the end of a run may have been on its way.
RECENT = 1.0

KILLED = "shortly before a kill"
REDIRECTED = "and kept coming back until the end"
LATE = "in the last second of the run"
STRANDED = "as a leader in a minority"
LEADING = "as the leader"
FOLLOWING = "as a follower or candidate"


def counted(count: int, noun: str) -> str:
    return "%d %s%s" % (count, noun, "" if count == 1 else "s")


class Unanswered:
    """The last attempts of some requests, in groups by their situation. The largest is first."""

    def __init__(self, evidence: Evidence, requests: Sequence[Operation], start: float, end: float):
        self.evidence = evidence
        self.start = start
        self.end = end

        groups: Dict[str, List[Operation]] = defaultdict(list)
        for request in sorted(requests, key=lambda it: it.invoked):
            groups[self._situation(request)].append(request)
        self.groups = dict(sorted(groups.items(), key=lambda group: -len(group[1])))
        self.example = next(iter(self.groups.values()))[0]

    def _situation(self, request: Operation) -> str:
        journal = self.evidence.journal
        if journal.was(request.replica, DOWN, request.invoked + RECENT):
            return KILLED
        if request.invoked > self.end - RECENT:
            return REDIRECTED if request.repeats else LATE
        if not self.evidence.leadership(request.replica, request.invoked):
            return FOLLOWING
        return STRANDED if journal.was(request.replica, CUT, request.invoked) else LEADING

    def facts(self) -> List[str]:
        """One for each group."""
        facts = []
        for situation, requests in self.groups.items():
            first, last = ("%.3f s" % (requests[at].invoked - self.start) for at in (0, -1))
            facts.append("%s last went to %s, %s (%s)." % (
                counted(len(requests), "request"), listed({str(it.replica) for it in requests}),
                situation, "at " + first if first == last else "from %s to %s" % (first, last)))
        return facts

    def story(self) -> Tuple[float, str]:
        """What became of the first request of the largest group."""
        request = self.example
        text = "client %s: %s %s at %s" % (request.client, request.kind, request.mid,
                                           request.replica)
        if request.repeats:
            text += ", repeated " + counted(request.repeats, "time")
        text += " -> no reply"

        carriers = self.evidence.carriers(request, self.end)
        if carriers:
            moment, sender, receiver, _, fate = carriers[-1]
            text += "; last seen at %.3f s, from %s to %s" % (moment - self.start, sender, receiver)
            text += "" if fate in ARRIVED else " (%s)" % fate
        return request.invoked, text

    def hint(self) -> str:
        """Only for scenarios, which wait long enough, and then ask the same replicas again."""
        silent = {it.replica for requests in self.groups.values() for it in requests}
        latest = {it.replica: it for it in self.evidence.operations}
        if not all(latest[replica].outcome for replica in silent):
            return ""

        stranded = {str(it.replica) for it in self.groups.get(STRANDED, ())}
        if stranded and not any(self.evidence.leadership(it, self.end) for it in stranded):
            return ("%s was replaced, and answers later requests. It must also answer those that "
                    "it got as the leader: with a redirect, if they cannot be committed any more."
                    % listed(stranded))
        if list(self.groups) == [FOLLOWING]:
            return ("A replica that does not lead must answer each request, too. If it keeps a "
                    "request for later, or forwards it, that also holds after a change of its role "
                    "or term, and after a lost message.")
        return ""
