//! Reads that a follower answers without a message, because it holds a lease (R20).
//!
//! Its log has all committed entries, but it does not know whether the last ones are among them. So it only
//! answers reads whose replies these entries cannot change. For the others, it asks the leader as usual,
//! which waits for no disk. The leader also decides about keys that may just have expired.

use quorate_base::contain::contain;
use quorate_base::time::Instant;
use quorate_commands::{Batch, Conflicts, Flags, Invocation, Run, Update};
use quorate_raft::{Index, LeaseMessage, LeaseStep, NodeId, Payload, Term};
use quorate_store::{ClusterTime, Database};

use crate::Replica;

/// What a holder knows beside its lease.
#[derive(Debug, Default)]
pub(super) struct LocalReads {
    /// The term to which the other fields belong. In it, no entry of a holder is replaced.
    term: Term,
    conflicts: Conflicts,
    /// The last entry in `conflicts`.
    examined: Index,
    /// The latest timestamp of these entries.
    stamp: ClusterTime,
    /// When the lease was requested, and the leader's cluster time when it was granted.
    granted: (Instant, ClusterTime),
}

/// The permission to answer a read without the leader.
#[derive(Clone, Copy, Debug)]
pub struct LocalRead {
    /// The committed entry that must be applied first.
    pub(super) index: Index,
    /// The leader's cluster time was not later than this when the read arrived.
    pub(super) time_max: ClusterTime,
}

impl LocalReads {
    /// The leader's clock can be a ninth faster than this one, and both times are rounded down.
    fn leader_time_max(&self, now: Instant) -> ClusterTime {
        let (requested_at, time) = self.granted;
        ClusterTime(time.0.saturating_add((now - requested_at).0 / 900 + 2)).max(self.stamp)
    }
}

impl Replica {
    /// See [`Raft::enable_follower_lease`](quorate_raft::Raft::enable_follower_lease).
    pub fn enable_follower_lease(&mut self, process: u64) {
        self.raft.enable_follower_lease(process);
    }

    /// The consensus core, if the settings enable leases. It tells who holds them.
    pub fn leases(&self) -> Option<&quorate_raft::Raft> {
        self.raft.uses_leases().then_some(&self.raft)
    }

    /// Handles a message about a lease. `time` is the sender's cluster time.
    pub fn receive_lease_message(&mut self, from: NodeId, message: LeaseMessage, time: ClusterTime) {
        if self.raft.receive_lease_message(from, message)
            && let LeaseStep::Grant { requested_at, .. } = message.step
        {
            self.local_reads.take_if(|it| it.term != message.term);
            let state = self.local_reads.get_or_insert_default();
            state.term = message.term;
            state.granted = (requested_at, time);
        }
    }

    /// See [`Raft::take_lease_messages`](quorate_raft::Raft::take_lease_messages).
    pub fn take_lease_messages(
        &mut self,
        now: Instant,
        is_able: bool,
        send: impl FnMut(NodeId, LeaseMessage),
    ) {
        // Until then, cluster time can jump.
        let has_time = self.clock.allows_writes() && self.has_applied_term();
        self.raft.take_lease_messages(now, is_able && has_time, send);
    }

    /// What the unapplied entries in the log may change. A follower with a read lease uses this to decide
    /// which reads it can answer by itself. `None` if this replica has got no lease in this term.
    pub fn conflicts(&mut self) -> Option<&mut Conflicts> {
        let status = self.raft.status();
        let state = self.local_reads.as_mut().filter(|it| it.term == status.term)?;

        // Earlier calls have added the entries up to `examined`. `contain` catches a panic.
        for index in (state.examined.max(status.applied).0 + 1..=status.last.index.0).map(Index) {
            let Payload::Command(bytes) = &self.raft.entry(index)?.payload else { continue };
            let added = contain(|| {
                let update = Update::decode(bytes).ok()?;
                state.conflicts.add(&self.store, status.applied, index, update.commands);
                Some(update.stamp)
            });
            match added {
                // The leader's clock has reached at least the timestamp of each entry.
                Ok(Some(stamp)) => state.stamp = state.stamp.max(stamp),
                // Nothing is known about an entry that cannot be examined, so all reads conflict with it.
                _ => state.conflicts.everything = index,
            }
        }
        state.examined = status.last.index;
        Some(&mut state.conflicts)
    }

    /// Decides whether this follower can answer a batch of reads without the leader, because it holds a read
    /// lease (R20). The batch has arrived before `now`.
    ///
    /// If so, returns the entry that must be applied first, and an upper bound of the leader's cluster time,
    /// which decides whether a key may have expired.
    pub fn admit_local_read(&mut self, now: Instant, batch: &Batch) -> Option<LocalRead> {
        if !self.raft.has_lease(now) || !self.is_serving() {
            return None;
        }

        // This updates `state.conflicts`: what the unapplied entries may change.
        self.conflicts()?;
        let state = self.local_reads.as_ref()?;
        let status = self.raft.status();
        let time_max = state.leader_time_max(now);

        // A read must wait for the last entry that can change its reply. If that entry is not known to be
        // committed, only the leader can decide.
        let last_conflict = |last: Index, read: Invocation<'_>| {
            let conflict = state.conflicts.last_for(&self.store, status.applied, &read);
            // For etcd's keys, the entry must even be applied: it can create a lease of etcd, whose end
            // `needs_leader` would not see in the store.
            let allowed = if read.database == Database::ETCD { status.applied } else { status.commit };
            (conflict <= allowed && !self.needs_leader(&read, time_max)).then_some(last.max(conflict))
        };

        // The batch waits for the latest conflict of its reads. If one read needs the leader, or the check
        // panics, the leader gets the whole batch.
        let index = contain(|| batch.commands().try_fold(Index(0), last_conflict)).ok()??;
        Some(LocalRead { index, time_max })
    }

    /// Only the leader knows all accesses, the progress of the followers, and the renewals of etcd's leases.
    fn needs_leader(&self, read: &Invocation<'_>, time: ClusterTime) -> bool {
        matches!(read.command.run, Run::CountReplicas | Run::Lease)
            || read.command.flags.has(Flags::SHOWS_ACCESSES)
            || read.database == Database::ETCD && self.store.next_lease_end().is_some_and(|end| end <= time)
    }
}
