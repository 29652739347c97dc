//! Identifies clusters and data directories, so that a node that lost its data cannot vote as the same member
//! (R18 in `docs/internals/raft.md`).

use serde::{Deserialize, Serialize};

/// Identifies a cluster. It is a hash of the settings with which the cluster was created, or a random number
/// if the cluster was created from a backup or by `quorate recover`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterId(pub u64);

/// Identifies a data directory. It is random, so a node whose disk was replaced has another incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Incarnation(pub u64);
