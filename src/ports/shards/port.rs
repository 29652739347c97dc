//! What the node calls.

use quorate_base::time::{Instant, Now};
use quorate_group::{
    Action, Buffers, Caller, Changes, ClusterView, ConnectionId, Outcome, Port, Read, Received,
};
use quorate_raft::Term;
use quorate_store::shards::ShardId;

use crate::callers::Callers;
use crate::changes::{LockQueue, SharedChanges};
use crate::contacts::Contacts;
use crate::leader::Leader;
use crate::link::Link;
use crate::successor::SuccessorSearch;

/// The connections of a node with other shards. In a cluster without shards, it does nothing.
#[derive(Debug, Default)]
pub struct ShardPort {
    callers: Callers,
    /// The callers that want to change users, functions or settings.
    lock: LockQueue,
    changes: SharedChanges,
    successor: SuccessorSearch,
    /// `None` unless this node leads a shard.
    leader: Option<Box<Leader>>,
    /// The digest of the shard at the end of the last turn.
    shard_digest: u64,
    /// Whether the shard or its leader has changed since the last call of [`ShardPort::turn`].
    has_news: bool,
    /// Connections that have just been opened, so that their output can be sent.
    opened: Vec<ConnectionId>,
}

/// The term in which this node leads a shard.
fn term_led(cluster: &ClusterView<'_>) -> Option<Term> {
    cluster.store().shard()?;
    let status = cluster.status();
    (status.leader == Some(cluster.id()) && cluster.has_usable_data()).then_some(status.term)
}

impl ShardPort {
    /// Adds a connection to the port for nodes whose first bytes show that another shard has opened it.
    pub fn add_caller(&mut self, id: ConnectionId, buffers: Buffers, received: Received) {
        self.callers.add(id, buffers, received);
    }

    /// Handles the input and the outcomes, and takes the next steps. Called before entries are executed.
    /// `clients` is the port whose clients can change users, functions and settings.
    pub fn turn(&mut self, now: Now, clients: &dyn Port, cluster: &mut ClusterView<'_>) {
        self.callers.turn(now, &mut self.lock, cluster);
        self.changes.turn(now, &|id| clients.contains(id), cluster);
        self.successor.turn(now.monotonic, cluster);
        cluster.hold_keys(self.successor.holds_keys(cluster.store()));
        cluster.sockets().1.append(&mut self.opened);
        let term = term_led(cluster);
        if let Some(mut former) = self.leader.take_if(|leader| Some(leader.term) != term) {
            former.contacts_mut().for_each(|contacts| std::mem::take(contacts).close(cluster));
            cluster.hold_publishers(false);
        }
        let has_news = std::mem::take(&mut self.has_news);
        let Some(term) = term else { return };
        let leader = self.leader.get_or_insert_with(|| Box::new(Leader::new(term)));
        if (has_news || leader.deadline() <= now.monotonic)
            && let Some(shard) = cluster.store().shard().cloned()
        {
            leader.turn(now, &shard, cluster);
        }
    }

    /// Whether [`ShardPort::deliver_changes`] needs the keys that log entries change.
    pub fn is_copying(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.departures.is_copying())
    }

    /// Whether this node has stopped waiting for a shard to say if a recovery has replaced the node.
    pub fn has_given_up_on(&self, shard: ShardId) -> bool {
        self.successor.has_given_up_on(shard)
    }

    /// Whether this node leads, and has sent an operation to another shard that has not replied yet.
    #[doc(hidden)]
    pub fn awaits_reply(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.contacts.awaits_reply())
    }

    /// See [`Changes::announced_moves`].
    pub fn announced_moves(&self) -> u64 {
        self.leader.as_ref().map_or(0, |leader| leader.announcements.known_moves)
    }

    /// Records the outcome of a request that this port has submitted.
    pub fn answer(&mut self, id: ConnectionId, outcome: Outcome) {
        match &mut self.leader {
            _ if self.changes.requests.awaits(id) => self.changes.requests.answer(outcome),
            Some(leader) if !self.callers.contains(id) => leader.own.answer(id, outcome),
            _ => self.callers.answer(id, outcome),
        }
    }

    /// Returns the outcome of a client's request, unless other shards must get its changes first.
    #[inline]
    pub fn intercept(&mut self, client: ConnectionId, outcome: Outcome) -> Option<Outcome> {
        self.changes.intercept(client, outcome)
    }

    /// Whether a client waits for a change of users, functions or settings.
    pub fn has_changes(&self) -> bool {
        self.changes.is_busy()
    }

    /// The outcomes of changes of users, functions and settings that their clients may get now.
    pub fn take_outcomes(&mut self) -> Vec<(ConnectionId, Outcome)> {
        std::mem::take(&mut self.changes.finished)
    }

    /// Called after entries were executed.
    pub fn deliver_changes(&mut self, changes: &Changes, cluster: &ClusterView<'_>) {
        let digest = cluster.store().shard_digest().wrapping_add(cluster.store().sharing_digest());
        self.has_news |= std::mem::replace(&mut self.shard_digest, digest) != digest
            || self.successor.is_due(cluster)
            || term_led(cluster) != self.leader.as_ref().map(|leader| leader.term);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.departures.is_copying()) else {
            return;
        };
        // If all keys are deleted, the departure ends by itself.
        let keys = changes.outdated.iter().flat_map(|(_, keys)| keys).filter_map(|it| it.key.as_ref());
        keys.for_each(|key| leader.departures.note_change(key));
        if changes.has_gap {
            leader.departures.interrupt();
            self.has_news = true;
        }
    }

    /// All connections that this node has opened.
    fn contacts(&self) -> impl Iterator<Item = &Contacts> {
        let of_leader = self.leader.iter().flat_map(|leader| leader.contacts());
        [&self.changes.requests.contacts].into_iter().chain(of_leader).chain(&self.successor.rounds)
    }

    fn link(&mut self, id: ConnectionId) -> Option<&mut Link> {
        self.callers.link(id).or_else(|| self.changes.requests.contacts.link(id)).or_else(|| {
            let of_leader = self.leader.iter_mut().flat_map(|leader| leader.contacts_mut());
            of_leader.chain(&mut self.successor.rounds).find_map(|contacts| contacts.link(id))
        })
    }
}

impl Port for ShardPort {
    /// The port for nodes accepts the connections; see [`ShardPort::add_caller`].
    fn accept(&mut self, _: Instant, id: ConnectionId, _: Caller<'_>, cluster: &mut ClusterView<'_>) {
        cluster.close(id, Vec::new());
    }

    fn remove(&mut self, id: ConnectionId, cluster: &mut ClusterView<'_>) {
        self.fail(id, "the connection was lost", cluster);
    }

    fn opened(&mut self, id: ConnectionId) {
        self.opened.push(id);
    }

    fn fail(&mut self, id: ConnectionId, cause: &str, _: &mut ClusterView<'_>) {
        self.link(id).into_iter().for_each(|link| link.fail(cause));
    }

    fn contains(&self, id: ConnectionId) -> bool {
        self.callers.contains(id) || self.contacts().any(|contacts| contacts.contains(id))
    }

    fn mark_readable(&mut self, id: ConnectionId) {
        self.link(id).into_iter().for_each(|link| link.is_readable = true);
    }

    fn reads(&mut self, _: Instant, reads: &mut Vec<Read>) {
        reads.extend(self.callers.reads());
        reads.extend(self.contacts().flat_map(Contacts::reads));
    }

    fn receive(&mut self, id: ConnectionId, bytes: &[u8], received: Received) {
        self.link(id).into_iter().for_each(|link| link.receive(bytes, received));
    }

    fn output(&mut self, id: ConnectionId) -> Option<&[u8]> {
        self.link(id).map(|link| link.buffers.unsent())
    }

    fn mark_sent(&mut self, id: ConnectionId, count: usize, _: &mut Vec<Action>) {
        self.link(id).into_iter().for_each(|link| link.buffers.mark_sent(count));
    }

    fn deadline(&self, now: Instant) -> Option<Instant> {
        if self.has_news || !self.opened.is_empty() {
            return Some(now);
        }
        let of_leader = self.leader.as_ref().map(|leader| leader.deadline());
        let deadlines =
            [self.callers.deadline(), self.changes.deadline(), self.successor.deadline(), of_leader];
        deadlines.into_iter().flatten().min().map(|deadline| deadline.max(now))
    }
}
