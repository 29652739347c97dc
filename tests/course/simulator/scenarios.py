"""Scenarios that lead five replicas into the situations in which the classic mistakes show.

They do not understand the messages between replicas. They only lose, delay and repeat messages,
and send requests, so every correct implementation passes, whatever its timing.
"""

from typing import Callable, Dict, NamedTuple, Optional

from . import client_scenarios as clients
from . import election_scenarios as elections
from . import log_scenarios as logs
from . import plain_scenarios as plain
from .client import Operation
from .linearizability import check_history
from .results import history
from .scripted import REPLY_TIMEOUT, ScriptedRun, Steps
from .timer_scenario import busy_timer

# After a failure in a stage up to this one, the later stages would only show it again. So even
# --keep-going stops there.
LAST_PLAIN_STAGE = 1


def _wrong_get(run: ScriptedRun) -> Optional[Operation]:
    operations = run.counters.operations
    culprit = check_history(history(operations, trusts_redirects=False))
    if culprit is None:
        return None
    return next(get for get in operations if culprit[1].label.endswith(get.mid))


class Scenario(NamedTuple):
    """A hint can rely on the scenarios of an earlier `stage` that have passed. If chance can hide
    the mistake, the script runs for several `rounds`.
    """

    stage: int
    script: Callable[[ScriptedRun], Steps[None]]
    description: str
    rounds: int = 1
    # Whether each replica is started only after the previous one has connected.
    starts_in_turn: bool = False

    def play(self, run: ScriptedRun) -> Steps[None]:
        """Ends at the first wrong value, after two requests that tell its causes apart."""
        steps = (step for _ in range(self.rounds) for step in self.script(run))
        checked = 0
        for _ in steps:
            yield
            if checked < run.values_read and (get := _wrong_get(run)):
                for kind, key in (("put", run.new_key()), ("get", get.key)):
                    yield from run.wait(2 * REPLY_TIMEOUT, run.ask(kind, key, str(get.replica)))
                return
            checked = run.values_read


SCENARIOS: Dict[str, Scenario] = {
    "put-and-get": Scenario(0, plain.put_and_get, "puts and gets without any fault"),
    "silent-followers": Scenario(1, plain.silent_followers, "two followers fail"),
    "failover": Scenario(1, plain.failover, "two leaders fail, one after the other"),
    "rare-requests": Scenario(
        2, plain.rare_requests, "a missing key, an empty value, and a value that returns"),
    "early-start": Scenario(
        2, plain.early_start, "the replicas start one after the other", starts_in_turn=True),
    "idle-leader": Scenario(2, plain.idle_leader, "no faults and no requests for a while"),
    "lost-append": Scenario(2, plain.lost_append, "the appends of the last put are lost once"),
    "no-majority": Scenario(2, plain.no_majority, "all elections fail for a while"),
    "lagging-follower": Scenario(
        2, logs.lagging_follower, "followers that have missed puts catch up, and lead"),
    "deposed-leader": Scenario(2, logs.deposed_leader, "reads at a leader that has been replaced"),
    "minority-write": Scenario(
        2, logs.minority_write, "a put at a leader that reaches only one follower"),
    "late-reply": Scenario(
        2, logs.late_reply, "replies to an old append arrive after a new put", rounds=2),
    "long-log": Scenario(3, logs.long_log, "hundreds of puts, and then a new leader"),
    "dead-follower": Scenario(3, logs.dead_follower, "hundreds of puts while a follower is gone"),
    "first-read": Scenario(
        3, logs.first_read, "a get is the first request of a new leader", rounds=2),
    "minority-election": Scenario(
        3, elections.minority_election, "a candidate reaches only one voter"),
    "split-vote": Scenario(3, elections.split_vote, "a candidate has another voter in each term"),
    "stale-candidate": Scenario(
        4, elections.stale_candidate, "replicas that have missed a put ask for votes", rounds=2),
    "missed-entry": Scenario(
        4, elections.missed_entry, "a candidate lacks only the last entry", rounds=2),
    "longer-log": Scenario(
        4, elections.longer_log, "replicas with a longer but older log ask for votes", rounds=2),
    "double-vote": Scenario(4, elections.double_vote, "two candidates ask for votes in one term"),
    "returning-leader": Scenario(4, logs.returning_leader, "a replica leads for the second time"),
    "reelected-leader": Scenario(
        4, logs.reelected_leader, "a replica leads again, with a shorter log"),
    "first-write": Scenario(4, logs.first_write, "a new leader is cut off before its first put"),
    "old-leader": Scenario(
        5, logs.old_leader, "appends of a replaced leader reach the followers", rounds=2),
    "lossy-network": Scenario(5, logs.lossy_network, "simultaneous puts while messages are lost"),
    "late-append": Scenario(
        5, logs.late_append, "an old append arrives after a newer one", rounds=3),
    "late-vote": Scenario(5, elections.late_vote, "votes arrive in a later term"),
    "figure-8": Scenario(6, logs.figure_8, "an entry of an earlier term reaches a majority"),
    "diverged-log": Scenario(
        7, logs.diverged_log, "a replica whose log had to be repaired becomes the leader"),
    "reply-order": Scenario(8, clients.reply_order, "a get and a put of one key overlap"),
    "busy-timer": Scenario(8, busy_timer, "requests keep arriving when an election is due"),
    "held-requests": Scenario(8, clients.held_requests, "requests arrive during an election"),
    "busy-failover": Scenario(
        8, clients.busy_failover, "leaders fail while clients follow each redirect at once"),
    "busy-losses": Scenario(
        8, clients.busy_losses, "messages are lost, and clients never repeat a request"),
    "stranded-requests": Scenario(
        8, clients.stranded_requests, "requests wait at a leader that is then replaced"),
    "repeated-put": Scenario(9, logs.repeated_put, "a put arrives again after a newer one"),
}
