//! The digests of the store after recent log entries. Nodes compare them.
//!
//! Nodes execute entries in batches of different sizes, and a digest after every entry would cost too much.
//! So they record one whenever cluster time enters a new period. That happens at the same entries everywhere.

use std::collections::VecDeque;

use quorate_raft::Index;
use quorate_store::{ClusterTime, Rule, Store};
use serde::{Deserialize, Serialize};

use crate::Replica;

/// The length of a period, in milliseconds.
const PERIOD_MS: u64 = 50;

/// How many checkpoints are kept. They cover at least six seconds.
const KEPT: usize = 128;

/// The digest of a store after a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The entry.
    pub index: Index,
    /// See [`Store::digest`].
    pub digest: u64,
}

/// The latest checkpoints, oldest first.
#[derive(Debug, Default)]
pub(super) struct Checkpoints(VecDeque<Checkpoint>);

impl Checkpoints {
    /// Called after the entry at `index`. `before`: the clock of the store before it.
    pub(super) fn record(&mut self, index: Index, before: ClusterTime, store: &Store) {
        if before.0 / PERIOD_MS != store.clock().0 / PERIOD_MS && has_comparable_digest(store) {
            if self.0.len() == KEPT {
                self.0.pop_front();
            }
            self.0.push_back(Checkpoint { index, digest: store.digest() });
        }
    }
}

/// Releases before cluster version 6 compute digests in different ways.
fn has_comparable_digest(store: &Store) -> bool {
    store.version().has(Rule::ComparableDigests)
}

impl Replica {
    /// The latest checkpoints, oldest first. The last one is the present state, which is all that the nodes
    /// of an idle cluster have in common.
    pub fn checkpoints(&self) -> Vec<Checkpoint> {
        let index = self.raft.status().applied;
        let earlier = self.checkpoints.0.iter().copied().filter(|checkpoint| checkpoint.index < index);
        let has_digest = has_comparable_digest(&self.store) && !self.health.is_store_broken;
        earlier.chain(has_digest.then(|| Checkpoint { index, digest: self.store.digest() })).collect()
    }
}
