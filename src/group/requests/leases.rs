//! Connects the read leases of the replica with requests, other nodes and monitoring (R20).

use quorate_base::time::{Instant, Span};
use quorate_raft::{LeaseStep, Raft};
use quorate_replica::RequestNumber;
use quorate_store::Rule;

use crate::peers::{PeerMessage, Peers};
use crate::requests::pending::{PATIENCE, RequestState};
use crate::{ClientBatch, Duty, Group, Notice, Shared};

/// A holder collects the keys of its reads for this time, if the leader evicts by LRU or LFU.
const ACCESS_REPORT_DELAY: Span = Span::milliseconds(10);

/// The reads of this node's clients, if it uses leases.
#[derive(Debug, Default)]
pub(crate) struct LeaseUse {
    /// The number of requests that only read, and how many of them have needed another node.
    reads: u64,
    remote_reads: u64,
    /// Whether a failed transfer has ended the leases of this leader.
    is_suspended: bool,
    /// When the leader gets the keys that were read here.
    pub(crate) report_at: Option<Instant>,
}

impl Group {
    /// Lets this node ask for a lease while it follows. `process` must differ after each restart.
    pub fn enable_local_reads(&mut self, process: u64) {
        self.replica.enable_follower_lease(process);
    }

    /// Lets a follower answer a read from its own store, without asking the leader, if it holds a read lease.
    /// Returns `true` if the replica has taken the commands out of `batch` for that. With `false`, the caller
    /// must submit the batch in another way.
    ///
    /// Also counts the reads for the statistics: `reads` are all, and `remote_reads` need another node.
    pub(crate) fn read_with_lease(
        &mut self,
        now: Instant,
        number: RequestNumber,
        batch: &mut ClientBatch,
        peers: &mut Peers,
    ) -> bool {
        let Some(leases) = self.replica.leases().filter(|_| batch.only_reads()) else { return false };
        // The replica of a leader uses its lease by itself.
        if self.leads() {
            self.lease_use.reads += 1;
            self.lease_use.remote_reads += u64::from(!leases.has_lease(now));
            return false;
        }

        let pending = self.pending.requests().get(&number);
        // A request in the state `Local` was passed to the replica before, which has given it back. It is not
        // counted again, and gets no second try.
        let is_new = pending.is_some_and(|it| !matches!(it.state, RequestState::Local));
        // `reads_own_node` marks a client that caches values. Such a client must get the invalidations of all
        // confirmed writes before its reply, whichever keys it reads. Each unapplied entry can be such a
        // write, so the read must not overtake one.
        let status = self.replica.status();
        let may_overtake = pending.is_some_and(|it| it.reads_own_node) && status.applied < status.last.index;

        self.lease_use.reads += u64::from(is_new);
        if is_new
            && !may_overtake
            && let Some(permit) = self.replica.admit_local_read(now, &batch.request.batch)
        {
            // If the read has to wait for an entry for longer than `PATIENCE`, the replica gives it back.
            self.pending.record_local(now, number);
            self.replica.read_locally(permit, now + PATIENCE, number, std::mem::take(&mut batch.request));
            return true;
        }

        self.lease_use.remote_reads += 1;
        // The leader must first learn which keys were read here: the request may be OBJECT IDLETIME for one.
        self.report_accesses(peers);
        false
    }

    /// Does the work for read leases at the end of a turn, if this node uses them: sends the messages that
    /// request, grant and revoke leases, tells the operator about problems, reports to the leader which keys
    /// were read here, and updates the statistics.
    pub fn maintain_leases(&mut self, now: Instant, peers: &mut Peers, shared: &mut Shared) {
        let Some(leases) = self.replica.leases() else { return };

        // A leader that has asked a successor to take over has no lease for the rest of its term. The
        // operator is told once if that transfer has failed.
        let is_suspended = leases.has_asked_successor() && !leases.is_transferring_leadership();
        let was_suspended = std::mem::replace(&mut self.lease_use.is_suspended, is_suspended);
        if is_suspended && !was_suspended {
            shared.notices.push(Notice::LeasesSuspended);
        }

        // Writes wait for the holders of leases. Without `has_flushed`, the replica's turn was skipped
        // because this node waits for its disk, so with a lease it would delay all writes.
        let is_able = self.has_flushed && self.may(Duty::ShareLease, peers);
        let time = self.replica.time(now);
        self.replica.take_lease_messages(now, is_able, |to, message| {
            // A penalty is the time for which a follower that has delayed writes gets no lease.
            if let LeaseStep::Revoke { penalty: Some(penalty) } = message.step {
                shared.notices.push(Notice::SlowLeaseHolder { node: to, penalty });
            }
            peers.send_if_supported(to, Rule::FollowerLeases, &PeerMessage::Lease(message, time));
        });

        // The leader evicts the keys that are least used, but does not see the reads of this node. So the
        // keys are collected for a short time, and reported together.
        if self.replica.store.databases_mut().has_collected_accesses() {
            self.lease_use.report_at.get_or_insert(now + ACCESS_REPORT_DELAY);
        }
        if self.lease_use.report_at.is_some_and(|at| at <= now) {
            self.report_accesses(peers);
        }

        self.show_leases(now, shared);
    }

    /// Updates the statistics about leases.
    fn show_leases(&self, now: Instant, shared: &Shared) {
        let mut statistics = shared.clients.statistics.borrow_mut();
        let leases = self.replica.leases();
        let shown = statistics.leases.get_or_insert_default();
        let LeaseUse { reads, remote_reads, .. } = &self.lease_use;

        shown.is_held = leases.is_some_and(|it| it.has_lease(now));
        // A read that the replica gives back was counted as local for a moment.
        shown.local_reads = shown.local_reads.max(reads.saturating_sub(*remote_reads));
        shown.remote_reads = *remote_reads;

        // The consensus core lists only followers.
        shown.holders.clear();
        if shown.is_held && self.leads() {
            shown.holders.push(self.id());
        }
        shown.holders.extend(leases.into_iter().flat_map(Raft::lease_holders));
        shown.holders.sort_unstable();
    }

    /// Handles the keys that a holder has read.
    pub(crate) fn record_accesses(&self, now: Instant, keys: &[(u8, u32)]) {
        self.store().databases().record_accesses(self.replica.time(now), keys);
    }

    /// Tells the leader which keys were read here. Without a leader, they only count on this node.
    fn report_accesses(&mut self, peers: &mut Peers) {
        if self.lease_use.report_at.take().is_none() {
            return;
        }
        let accesses = self.replica.store.databases_mut().take_collected_accesses();
        if let Some(leader) = self.status().leader {
            peers.send_if_supported(leader, Rule::FollowerLeases, &PeerMessage::Accesses(accesses));
        }
    }
}
