//! What nodes tell each other about their stores.

use quorate_commands::Condition;
use quorate_raft::Index;
use quorate_replica::Checkpoint;
use serde::{Deserialize, Serialize};

/// The state of a node's store. Each node sends it to all others.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateReport {
    /// Whether the node answers requests, and why not.
    pub condition: Condition,
    /// The last entry that it has executed. If it has failed, then at the next one.
    pub applied: Index,
    /// Its latest checkpoints, oldest first. None if it is halted.
    #[serde(deserialize_with = "quorate_base::bounded::list")]
    pub checkpoints: Vec<Checkpoint>,
    /// The latest checkpoint that it has seen at a majority. The receiver may not hear all of those nodes.
    pub confirmed: Option<Checkpoint>,
    /// Whether an administrator has chosen its state with RAFT.TRUST.
    pub is_trusted: bool,
    /// Whether an administrator has decided with RAFT.SKIP to skip the entry at which it has failed.
    pub may_skip: bool,
    /// Whether it waits for a snapshot of the leader.
    pub wants_snapshot: bool,
    /// How many bytes of keys and values its memory can hold; 0 if that is unknown.
    pub capacity: u64,
    /// Whether an earlier process of the node may have executed the entry at which it has failed. The kind of
    /// the message says this.
    #[serde(skip)]
    pub may_have_executed: bool,
}

impl StateReport {
    /// The digest after an entry, if the report has it.
    pub(super) fn digest_at(&self, index: Index) -> Option<u64> {
        let found = self.checkpoints.binary_search_by_key(&index, |checkpoint| checkpoint.index);
        found.ok().map(|at| self.checkpoints[at].digest)
    }
}
