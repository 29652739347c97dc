//! Connects the records with the messages and the connections of their node.

use quorate_base::time::{Instant, Now};
use quorate_raft::NodeId;
use quorate_replica::Event;
use quorate_store::{ClusterVersion, Rule};

use super::Report;
use super::facts::{Fact, Facts, Unresponsive};
use crate::are_members_checked;
use crate::group::Group;
use crate::peers::{PeerMessage, Peers};

impl Group {
    /// A connection to another node was opened. All messages that were in flight on the previous connection
    /// are lost. Sends what that node must know before any entry, the facts about this node, and the known
    /// addresses.
    pub fn connected(&mut self, now: Now, peer: NodeId, peers: &mut Peers) {
        self.replica.on(now, Event::ConnectionChanged(peer));
        self.integrity.must_report = true;
        if let Some(index) = self.replica.first_entry_of(peer) {
            peers.send_if_supported(peer, Rule::FirstEntries, &PeerMessage::FirstEntry(index));
        }
        self.report_commit(peer, peers);
        self.records.connected(peer);
        // Other new connections may not have carried their first messages yet.
        self.announce_to(|node| node == peer, None, peers);
        peers.send_addresses(peer);
    }

    /// The connection to another node was lost. Removes what that node has reported about its process. The
    /// requests that were sent there may be lost.
    pub fn disconnected(&mut self, now: Now, peer: NodeId) {
        self.integrity.has_news |= self.records.state(peer).is_some();
        self.records.disconnected(peer);
        self.replica.on(now, Event::ConnectionChanged(peer));
        self.return_deferred(peer);
        self.pending.connection_lost(now.monotonic, peer);
    }

    /// Tells the other nodes whether clients of this node cache values, or wait until this node has executed
    /// their writes. If another node has such clients, this node sends every new commit index at once while
    /// it leads, so that they do not wait for long.
    pub fn set_caches(&mut self, has_caches: bool, peers: &mut Peers) {
        let own = self.id();
        let has_caches = has_caches || self.pending.awaits_changes();
        if self.records.with_caches().any(|node| node == own) != has_caches {
            self.records.record(own, Report::HasCaches(has_caches));
            self.announce(peers);
        }
        let is_wanted = self.records.with_caches().any(|node| node != own && peers.identities.is_peer(node));
        self.replica.announce_commits(is_wanted);
    }

    /// Tells the other nodes if the disk of this one is stalled. Returns all nodes with stalled disks.
    pub fn report_stalled_disks(&mut self, now: Instant, peers: &mut Peers) -> Vec<NodeId> {
        let own = self.id();
        let lifetime = self.pending.timeout;
        // A full disk has its own report.
        let is_stalled = self.replica.is_disk_stalled(now) && !self.is_disk_full;
        if is_stalled && self.records.is_stall_report_due(now, lifetime, own) {
            self.records.record(own, Report::DiskStalled(now));
            for peer in self.replica.peers() {
                peers.send_if_supported(peer, Rule::StalledDiskReports, &PeerMessage::DiskStalled);
            }
        }
        self.records.with_stalled_disk(now, lifetime).collect()
    }

    /// Whether the leader gets no replies from a node any more, although the connection may still be open.
    pub(crate) fn has_stopped_replying(&self, now: Instant, node: NodeId) -> bool {
        self.replica.has_stopped_replying(now, node)
            || self.status().leader.is_some_and(|leader| self.records.is_unresponsive(node, leader))
    }

    /// Called at the end of a turn. Forgets the records of the nodes that are neither members nor connected,
    /// and sends the other nodes the facts about this node that they lack, such as its free memory. A leader
    /// also tells them which members have stopped replying.
    pub(crate) fn update_records(&mut self, now: Instant, peers: &mut Peers) {
        if self.leads() {
            // The previous leader's list of such members must not count if that node is elected again.
            self.records.forget_unresponsive();
        }

        // The checks of the members are skipped in most turns, until their input changes or their time comes.
        if !are_members_checked(self) {
            return self.announce(peers);
        }

        // A connection in either direction counts: `supported` is known for a node that has called this one.
        let own = self.id();
        let is_connected = |node| peers.is_connected(node) || peers.supported(node).is_some();
        self.records.retain(|node| node == own || is_connected(node) || peers.identities.is_peer(node));

        let unresponsive = self.leads().then(|| {
            let members = self.membership().members().iter().map(|member| member.id);
            let nodes = members.filter(|id| self.replica.has_stopped_replying(now, *id)).collect();
            Unresponsive { term: self.status().term, nodes }
        });
        self.announce_to(|_| true, unresponsive, peers);
    }

    /// Sends changed facts before the other messages of this turn.
    pub(crate) fn announce(&mut self, peers: &mut Peers) {
        self.announce_to(|_| true, None, peers);
    }

    /// Sends the facts about this node, such as the state of its disk and its memory, to the connected nodes
    /// for which `is_receiver` holds. Each node gets only the facts that have changed since it was last told.
    /// `unresponsive` lists the followers that have stopped replying. It is `None` unless this node leads,
    /// and has just checked its followers.
    fn announce_to(
        &mut self,
        is_receiver: impl Fn(NodeId) -> bool,
        unresponsive: Option<Unresponsive>,
        peers: &mut Peers,
    ) {
        let active = self.version();
        let measured = self.resources.own();
        let version_max = self.version_max(peers);
        let own = self.records.entry(self.id());
        let facts = Facts {
            is_disk_full: Some(self.is_disk_full),
            // Whether clients of this node cache keys, and whether it has confirmed subscriptions that the
            // log lacks.
            has_caches: Some(own.process.has_caches),
            has_uncounted: Some(own.uncounted.is_some()),
            disk: measured.disk,
            memory: measured.memory,
            unresponsive,
            // The highest cluster version to which this node allows an upgrade.
            version_max: Some(version_max),
            snapshot_turns: Some(self.snapshot_turns.clone()),
        };

        // A fact counts as sent only if the output had room for it, so the next call repeats the others. The
        // message depends on the version that the receiver supports, and on that of the cluster (`active`).
        for (node, record) in self.records.records.iter_mut().filter(|(node, _)| is_receiver(*node)) {
            let Some(supported) = peers.version(node) else { continue };
            record.sent.update(&facts, |fact| send(fact, node, supported, active, peers));
        }
    }
}

#[cold]
fn send(
    fact: Fact<'_>,
    to: NodeId,
    supported: ClusterVersion,
    active: ClusterVersion,
    peers: &mut Peers,
) -> bool {
    message(fact, supported, active).is_some_and(|message| peers.send(to, &message))
}

/// The message with a fact, unless a node that supports only this version must not get it.
fn message(fact: Fact<'_>, supported: ClusterVersion, active: ClusterVersion) -> Option<PeerMessage> {
    let (rule, message) = match fact {
        Fact::DiskFull(is_full) => return Some(PeerMessage::DiskFull(is_full)),
        Fact::HasCaches(has_any) => (Rule::CacheAnnouncements, PeerMessage::HasCaches(has_any)),
        Fact::UncountedSubscribers(it) => (Rule::SubscriberCounts, PeerMessage::UncountedSubscribers(it)),
        // The restart for an upgrade can lower the capacity, and a leader of release 0.5.0 would evict keys
        // down to it. So that release keeps the last report, unless it only uses it to postpone its version.
        Fact::DiskCapacity(bytes) if active.has(Rule::DiskCapacities) => {
            (Rule::NoEvictionForDisks, PeerMessage::DiskCapacity(bytes))
        }
        Fact::DiskCapacity(bytes) => (Rule::DiskCapacities, PeerMessage::DiskCapacity(bytes)),
        Fact::Memory(report) => (Rule::MemoryPool, PeerMessage::Memory(report)),
        Fact::Unresponsive(it) => (Rule::UnresponsiveReports, PeerMessage::Unresponsive(it.to_vec())),
        Fact::VersionMax(it) => (Rule::HeldVersions, PeerMessage::VersionMax(it)),
        Fact::SnapshotTurns(it) => (Rule::SnapshotTurns, PeerMessage::SnapshotTurns(it.clone())),
    };
    supported.has(rule).then_some(message)
}
