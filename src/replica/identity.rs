//! Keeps a cluster apart from an earlier one with the same settings.

use quorate_base::identity::ClusterId;
use quorate_base::time::Now;
use quorate_raft::Membership;
use quorate_store::{Rule, UniqueId};

use crate::Replica;
use crate::leadership::Proposal;

/// See [`quorate_raft::membership_before_removal`].
pub fn membership_before_removal(replica: &Replica) -> Option<&Membership> {
    quorate_raft::membership_before_removal(&replica.raft)
}

impl Replica {
    /// See [`Raft::abstain`](quorate_raft::Raft::abstain).
    pub fn abstain(&mut self, now: Now, abstains: bool) {
        self.raft.abstain(now.monotonic, abstains);
    }

    /// Proposes a [`UniqueId`] from these random bytes, if this replica leads a cluster that has none.
    pub fn identify_cluster(&mut self, now: Now, random: &[u8; 20]) {
        if self.store.unique_id().is_some() || !self.version().has(Rule::UniqueIds) || !self.raft.is_leader()
        {
            return;
        }
        let status = self.raft.status();
        if !self.is_pending(Proposal::Identification)
            && self.has_applied_term()
            && self.can_propose_writes(now)
        {
            let id = ClusterId(u64::from_le_bytes(std::array::from_fn(|at| random[at])).max(1));
            let command = quorate_commands::identification(UniqueId { id, after: status.last.index.0 });
            self.propose_as(now, Proposal::Identification, &command);
        }
    }
}
