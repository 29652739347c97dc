//! The steps of a turn that need the replica together with the connections, and what the owner of a group
//! may read. The node orders these steps, and does not use the replica itself.

use std::collections::BTreeSet;

use quorate_base::identity::Incarnation;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::Member;
use quorate_raft::{Index, InvalidMessage, Membership, NodeId, Status};
use quorate_replica::membership_before_removal;
use quorate_store::{ClusterVersion, Defragmentation, Store, Value};

use crate::disk::recovery::Findings;
use crate::members::auto_membership::AutoMembership;
use crate::peers::{BusyHeartbeats, PeerMessage, Peers};
use crate::{ConnectionId, Duty, Group, JobResult, Notice, Phase, Shared, are_members_checked};

/// The state of the replica.
impl Group {
    /// The leader, the term and the positions in the log.
    #[inline]
    pub fn status(&self) -> Status {
        self.replica.status()
    }

    /// The keys and users as this node knows them.
    pub fn store(&self) -> &Store {
        self.replica.store()
    }

    /// The latest membership in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.replica.membership()
    }

    /// The cluster version whose features new requests may use.
    pub fn version(&self) -> ClusterVersion {
        self.replica.version()
    }

    /// Whether this node has executed all entries of earlier terms, and those up to `target`.
    pub fn has_caught_up(&self, target: Option<Index>) -> bool {
        self.replica.has_applied_term() && target <= Some(self.status().applied)
    }

    /// Whether the membership lacks this node because it precedes the entry that adds this data directory. A
    /// removal in it is that of an earlier member with the same id.
    pub(crate) fn is_joining(&self, peers: &Peers) -> bool {
        let identities = &peers.identities;
        // An uncommitted change can follow the removal.
        let index = self.replica.removed_at(self.id()).unwrap_or(self.status().commit);
        self.membership().get(self.id()).is_none()
            && (index < identities.stored_first_entry() || identities.has_lost_disk())
    }

    /// Whether [`Group::apply`] may have commands to execute, and so may take long.
    pub fn has_commands(&self) -> bool {
        self.replica.may_execute()
    }

    /// Why the journal cannot be written. Then the node must end.
    pub fn journal_error(&self) -> Option<&str> {
        self.replica.health.journal.error()
    }
}

/// The steps of a turn, in their order.
impl Group {
    /// Lets a leader measure its backlog, and propose the version and the id of the cluster.
    pub fn begin_turn(&mut self, now: Now, peers: &Peers, shared: &mut Shared) {
        self.replica.measure_backlog(now.monotonic);
        self.activate_version(now, peers, shared);
        self.replica.identify_cluster(now, &shared.process.run_id);
    }

    /// Handles the messages of another node whose order matters: those of its consensus core, and those on
    /// which the reply to its next Raft message depends. Returns any other message, which the caller handles.
    /// `own` identifies the data directory of this node.
    #[inline]
    pub fn receive_in_order(
        &mut self,
        now: Now,
        from: NodeId,
        message: PeerMessage,
        own: Incarnation,
    ) -> Option<PeerMessage> {
        // Any message shows that its sender is running.
        self.silence.record_message(now.monotonic, from);

        match message {
            // The sender has reported another entry in place of one that this node has committed. So its log
            // has another history, but the consensus core could still acknowledge the append (R41).
            PeerMessage::Raft(envelope, _) if let Some(index) = self.contradicted_entry(&envelope) => {
                self.output.invalid.push((from, InvalidMessage::ReplacesCommitted(index)));
            }
            PeerMessage::Raft(envelope, clocks) => self.receive_raft(now, from, envelope, clocks),
            PeerMessage::Progress(progress) => self.replica.receive_progress(from, progress),
            PeerMessage::Lease(message, time) => self.replica.receive_lease_message(from, message, time),
            PeerMessage::Committed(report) => self.receive_commit_report(now.monotonic, from, report, own),
            other => return Some(other),
        }
        None
    }

    /// Ends the input of a turn. Acts on what the other nodes have shown about the place of this node in its
    /// cluster: whether it has lost its data or returned to an older copy, and whether another cluster has
    /// replaced this one. Then lets `auto_membership` add and remove members, and handles new connections.
    pub fn end_input(&mut self, now: Now, auto_membership: &mut AutoMembership, peers: &mut Peers) {
        self.trigger_member_checks(now.monotonic, peers);
        // While the cluster has a leader and all nodes reply, most turns skip these checks.
        if !are_members_checked(self) {
            return;
        }

        // Another node has rejected this one because its data is missing. Reports of what the others have
        // committed can also show such a loss.
        if std::mem::take(&mut peers.has_lost_data) {
            self.replica.data_lost();
        }
        self.review_commit_reports(now.monotonic, peers);

        // A successor is a cluster that was recovered or restored from this one. This node yields to it.
        let served = self.may(Duty::Serve, peers);
        self.look_for_successor(now, peers);
        if served && !self.may(Duty::Serve, peers) {
            // No entry will tell this node how its blocked commands have ended, so all of them fail.
            self.pending.retain_blocked(&BTreeSet::new());
        }

        // The checks above decide what this node may do, so they come first.
        auto_membership.is_suspended = !self.may(Duty::ChangeMembers, peers);
        auto_membership.turn(now, &mut self.replica, peers);
        self.replica.abstain(now, !self.may(Duty::Vote, peers));

        // These nodes have opened a new connection. Responses on the previous one may be lost, and the node
        // may have restarted.
        for peer in peers.accepted.drain(..) {
            self.pending.replies_lost(now.monotonic, peer);
            self.records.connected(peer);
        }
    }

    /// Starts an election early if the process of the leader seems to have ended (R28). Returns that leader.
    pub fn forget_leader_if_down(&mut self, now: Instant, peers: &Peers) -> Option<NodeId> {
        let leader = self.status().leader.filter(|leader| peers.is_down(*leader))?;
        self.replica.forget_leader(now).then_some(leader)
    }

    /// Sets whether the store collects published messages, and changed keys.
    pub fn collect_changes(&mut self, needs_messages: bool, needs_keys: bool) {
        self.replica.set_subscribers_and_caches(needs_messages, needs_keys);
    }

    /// Lends the output for other nodes to `heartbeats`, until [`Group::end_execution`] (R30).
    pub fn begin_execution(&self, now: Now, heartbeats: &mut BusyHeartbeats, peers: &mut Peers) {
        heartbeats.begin(now, &self.replica, peers);
    }

    /// Takes the output back. Returns the time of the execution, which counts for no timeout.
    pub fn end_execution(&mut self, heartbeats: &mut BusyHeartbeats, peers: &mut Peers) -> Span {
        let busy = heartbeats.end(peers);
        self.silence.record_busy_time(busy);
        self.pending.record_busy_time(heartbeats.began(), busy);
        self.replica.record_busy_time(busy);
        self.replica.record_delay(heartbeats.began() + busy, busy);
        busy
    }

    /// Applies what the entries of this turn have changed: the first password, the version and the members.
    pub fn begin_output(&mut self, now: Instant, peers: &mut Peers, shared: &mut Shared) {
        self.trigger_member_checks(now, peers);
        self.set_phase(Phase::AwaitingPassword, shared.awaits_password(self.store()), shared);
        self.check_empty_shard(peers, &mut shared.notices);
        let active = self.replica.store().version_of_data();
        let has_new_version = std::mem::replace(&mut peers.identities.versions.active, active) != active;
        // The connections change before the messages of this turn are sent: new members need a connection,
        // and nodes that do not support the new version must be disconnected.
        if std::mem::take(&mut self.output.members_changed) || has_new_version {
            peers.identities.keeps_records = self.replica.lost_end().is_some();
            self.apply_membership(now, peers, shared);
        }
    }

    /// Applies the latest membership and the known addresses: sets the nodes to connect to, updates the lists
    /// of members that clients see, and notices when this node is removed from its cluster or added again.
    /// Called at the start, and when the members, their addresses or the cluster version change.
    pub fn apply_membership(&mut self, now: Instant, peers: &mut Peers, shared: &mut Shared) {
        let membership = self.replica.membership();
        let mut ids = self.replica.peers();
        // A log that has lost its end through damage may lack the entries that added the nodes with good
        // copies. So the nodes in the setting `peers` are connected, too.
        if self.replica.lost_end().is_some() {
            ids.extend(peers.listed());
            ids.sort_unstable();
            ids.dedup();
        }

        if let Some(earlier) = membership_before_removal(&self.replica) {
            peers.recall_own_entry(earlier);
        }
        peers.configure(now, &ids, membership);

        // Clients are sent to addresses of their own kind, with or without TLS.
        let members = |uses_tls| {
            let members = membership.members().iter().map(|member| Member {
                id: member.id,
                role: member.role,
                address: peers.address(member.id).unwrap_or_default(),
                client_address: peers.client_address(member.id, uses_tls),
                sentinel_addresses: peers.sentinel_addresses(member.id, uses_tls),
            });
            members.collect()
        };
        shared.members = members(false);
        shared.members_for_tls = members(true);
        self.configure(&ids);

        // A node that is joining does not count as removed: a removal in its log is that of an earlier member
        // with the same id.
        let was_removed = shared.is_removed;
        shared.is_removed = self.replica.is_removed() && (was_removed || !self.is_joining(peers));
        // A new member has not received the entry that added it (`own_added_by`). It is missing from its own
        // membership at first, because the leader sends it a snapshot from before that entry.
        let is_new = peers.identities.own_added_by().is_none() && self.replica.status().leader.is_some();
        if shared.is_removed && !was_removed && !is_new {
            // All blocked clients get an error. The leader removes their commands without being asked.
            self.pending.retain_blocked(&BTreeSet::new());
            shared.notices.push(Notice::Removed);
        }

        if was_removed && !shared.is_removed {
            shared.notices.push(Notice::AddedAgain);
            // The log entry that removed this node was replaced, or a later entry has added the node again.
            // When the node was removed, its blocked clients got an error. Their commands may still be in the
            // replicated queue, and `has_blocking_gap` makes this node remove them.
            self.output.has_blocking_gap = true;
        }
    }

    /// Lets a leader measure its commits, and tell its followers if it uses no leases.
    pub fn end_turn(&mut self, now: Instant, peers: &mut Peers, shared: &Shared) {
        let status = self.status();
        if let Some(time) = self.leadership.as_mut().and_then(|it| it.measure_commit(now, status)) {
            shared.clients.statistics.borrow_mut().commits.record(time.0, 1);
        }
        if let Some(term) = self.replica.term_led_without_leases() {
            peers.announce_no_leases(term);
        }
        self.settle_member_checks(now, peers);
    }
}

/// Between turns.
impl Group {
    /// Takes over the findings of the recovery, and the clock that times entries. Precedes the first turn.
    pub fn begin_process(&mut self, findings: Findings, clock: fn() -> Instant) {
        findings.hand_to(&mut self.replica);
        self.replica.entry_time.clock = Some(clock);
    }

    /// Handles the result of a job, or returns the replies that it has prepared for a client.
    pub fn job_done(&mut self, result: JobResult) -> Option<(ConnectionId, Vec<Value>)> {
        match result {
            JobResult::Executed(purpose, results) => self.replica.job_done(purpose, results),
            JobResult::Failed(purpose, cause) => self.replica.job_failed(purpose, cause),
            JobResult::Replies(client, values) => return Some((client, values)),
        }
        None
    }

    /// Moves the next values of the store in memory. Returns whether there are more.
    pub fn defragment(&mut self, progress: &mut Defragmentation, steps: usize) -> bool {
        (0..steps).all(|_| self.replica.defragment(progress))
    }

    /// Transfers the leadership, if this node has it, and reports the shutdown. Returns the next leader.
    pub fn hand_over_for_shutdown(&mut self, now: Now, notices: &mut Vec<Notice>) -> Option<NodeId> {
        let successor = self.replica.transfer_leadership(now);
        // The next turn releases or revokes the leases.
        self.has_new_requests |= self.replica.leases().is_some();
        notices.push(Notice::ShuttingDown { successor });
        successor
    }

    /// Whether this node leads, and no transfer is in progress.
    pub fn keeps_leading(&self) -> bool {
        self.leads() && !self.replica.is_transferring_leadership()
    }

    /// Records that no log entry is the reason why the process ends, although a job may be executing one.
    pub fn end_process(&mut self) {
        self.replica.health.journal.cancel_entry();
    }
}
