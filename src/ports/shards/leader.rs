//! What the leader of a shard does besides serving clients. It lasts for one term.

use std::collections::BTreeMap;

use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClusterView, Notice};
use quorate_raft::Term;
use quorate_store::Value;
use quorate_store::shards::{Exchange, Operation, Shard, ShardId};

use crate::announcements::{Announcements, own_nodes};
use crate::contacts::{Contacts, Purpose, Response};
use crate::departure::Departures;
use crate::own_requests::{OwnRequests, Task};
use crate::predecessor::Predecessor;
use crate::probes::Probes;
use crate::relay::Relay;
use crate::sharing::Sharing;

/// How often the leader compares the nodes of its shard with its claim.
const CHECK_INTERVAL: Span = Span::milliseconds(250);

/// An arrival is refused if no part has come for this time. Its sender may be gone, and others are waiting.
const ARRIVAL_TIMEOUT: Span = Span::milliseconds(15_000);

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) term: Term,
    pub(crate) contacts: Contacts,
    pub(crate) own: OwnRequests,
    pub(crate) departures: Departures,
    pub(crate) announcements: Announcements,
    probes: Probes,
    predecessor: Predecessor,
    sharing: Sharing,
    relay: Relay,
    next_check: Instant,
    /// The sender, the number and the count of parts of the arrival, and since when they are the same.
    arrival: Option<((ShardId, u64, u64), Instant)>,
}

impl Leader {
    pub(crate) fn new(term: Term) -> Leader {
        Leader {
            term,
            contacts: Contacts::default(),
            own: OwnRequests::default(),
            departures: Departures::default(),
            announcements: Announcements::default(),
            probes: Probes::default(),
            predecessor: Predecessor::default(),
            sharing: Sharing::default(),
            relay: Relay::default(),
            next_check: Instant(0),
            arrival: None,
        }
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = &Contacts> {
        [&self.contacts, &self.probes.contacts].into_iter().chain(&self.predecessor.awaited)
    }

    pub(crate) fn contacts_mut(&mut self) -> impl Iterator<Item = &mut Contacts> {
        [&mut self.contacts, &mut self.probes.contacts].into_iter().chain(&mut self.predecessor.awaited)
    }

    /// When [`Leader::turn`] has work, unless the state of the shard changes before.
    pub(crate) fn deadline(&self) -> Instant {
        let deadlines =
            self.contacts().map(Contacts::deadline).chain([self.own.deadline(), self.departures.deadline()]);
        deadlines.flatten().fold(self.next_check, Instant::min)
    }

    pub(crate) fn turn(&mut self, now: Now, shard: &Shard, cluster: &mut ClusterView<'_>) {
        self.handle_responses(now, shard, cluster);
        if let Some(witness) = self.probes.turn(now.monotonic, shard, cluster) {
            self.announcements.repeat(witness);
        }
        self.predecessor.turn(now.monotonic, shard, cluster);
        if self.next_check <= now.monotonic {
            self.next_check = now.monotonic + CHECK_INTERVAL;
            self.announcements.retry(shard);
            self.sharing.retry();
            self.relay.retry();
            self.probes.check(now.monotonic, shard);
            self.refuse_stalled_arrival(now, shard, cluster);
            self.report_problem(now, shard, cluster);
        }
        if shard.cleanup.is_some() && !self.departures.delays_cleanup(now.monotonic, shard) {
            self.own.submit(now, Task::Clean, &Operation::Clean, cluster);
        }
        if shard.recovery.is_replaced || !self.predecessor.is_replaceable() {
            self.departures = Departures::default();
            return cluster.hold_publishers(false);
        }
        self.sharing.proceed(now, shard, (&mut self.own, &mut self.contacts), cluster);
        self.relay.send(cluster.time(now.monotonic), shard, cluster, &mut self.contacts);
        cluster.hold_publishers(self.relay.is_behind(cluster.time(now.monotonic), cluster.store()));
        self.departures.is_held = self.sharing.holds_departure();
        self.departures.proceed(now, shard, (&mut self.own, &mut self.contacts), cluster);
        let claimed = shard.directory.claim(shard.id).map_or(&[][..], |claim| &claim.nodes);
        let nodes = own_nodes(&cluster.info(now), claimed);
        if nodes == claimed && shard.old_nodes().is_empty() || shard.has_left() {
            self.announcements.send(shard, &mut self.contacts);
        } else {
            self.own.submit(now, Task::Claim, &Operation::Claim(nodes), cluster);
        }
        self.announcements.merge(now, shard, &mut self.own, cluster);
        if shard.recovery.is_unconfirmed && self.announcements.has_all_replies(shard) {
            self.own.submit(now, Task::Confirm, &Operation::Confirm, cluster);
        }
        // A shard that does not know this one would confirm changes without it.
        let is_joining = cluster.store().versions().is_joining;
        if is_joining && self.sharing.is_complete() && self.announcements.is_known_to_all(shard) {
            self.own.submit(now, Task::Join, &Operation::Share(Exchange::Complete), cluster);
        }
    }

    fn handle_responses(&mut self, now: Now, shard: &Shard, cluster: &mut ClusterView<'_>) {
        for (task, reply) in self.own.take_ended(now.monotonic) {
            match task {
                Task::Move => self.departures.handle_own(reply.as_ref()),
                Task::Share => self.sharing.handle_own(reply.as_ref()),
                _ => {}
            }
        }
        let is_removed = shard.has_left() && !shard.directory.is_forgotten(shard.id);
        for Response { from, purpose, reply } in self.contacts.turn(now.monotonic, shard.id, shard, cluster) {
            // These nodes may have been replaced after they had accepted the announcement.
            if is_removed && purpose != Purpose::Announcement && matches!(reply, Some(Value::Error(_))) {
                self.announcements.repeat(from);
            }
            match purpose {
                Purpose::Announcement => self.announcements.handle(from, reply, shard),
                Purpose::Move(_) | Purpose::Verdict(_) => {
                    let state = (cluster.store(), shard);
                    self.departures.handle(now.monotonic, (purpose, reply), state, &mut self.contacts);
                }
                Purpose::Sharing => self.sharing.handle(from, reply.as_ref(), cluster.store()),
                Purpose::Relay => self.relay.handle(from, reply.as_ref()),
                Purpose::Change(_) | Purpose::Probe | Purpose::None => {}
            }
        }
    }

    fn refuse_stalled_arrival(&mut self, now: Now, shard: &Shard, cluster: &mut ClusterView<'_>) {
        let present = shard.arrival.as_ref().map(|arrival| (arrival.from, arrival.number, arrival.parts));
        match self.arrival.filter(|(seen, _)| Some(*seen) == present) {
            Some(((from, number, _), since)) if since + ARRIVAL_TIMEOUT <= now.monotonic => {
                self.own.submit(now, Task::Refuse, &Operation::Close(from, number), cluster);
            }
            Some(_) => {}
            None => self.arrival = present.map(|present| (present, now.monotonic)),
        }
    }

    /// Writes to the log and to the replicated state when a problem begins, and to the state when it ends.
    fn report_problem(&mut self, now: Now, shard: &Shard, cluster: &mut ClusterView<'_>) {
        let causes: BTreeMap<ShardId, &str> =
            self.probes.failed(now.monotonic, shard).chain(self.contacts.unreachable(shard)).collect();
        let unreachable: Vec<ShardId> = causes.keys().copied().collect();
        let problem =
            causes.first_key_value().map(|(id, cause)| format!("cannot reach the shard {id}: {cause}"));
        let problem =
            problem.or_else(|| self.announcements.problem(shard)).or_else(|| self.departures.problem(shard));
        let problem = problem.or_else(|| self.sharing.problem()).filter(|_| !shard.recovery.is_replaced);
        let of_recovery = self.predecessor.problem().map(str::to_owned).or_else(|| shard.recovery_problem());
        let problems: Vec<String> = of_recovery.into_iter().chain(problem).collect();
        let problem = Shard::shorten(&problems.join("; "));
        if problem == shard.problem && unreachable == shard.unreachable {
            return;
        }
        if self.own.submit(now, Task::Report, &Operation::Report(problem.clone(), unreachable), cluster)
            && !problem.is_empty()
            && problem != shard.problem
        {
            cluster.notify(Notice::ShardProblem(problem.into()));
        }
    }
}
