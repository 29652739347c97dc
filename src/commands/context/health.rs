//! Whether a node can use its store.

use quorate_raft::Index;
use serde::{Deserialize, Serialize};

/// Whether a node answers requests from its store, and why not.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Condition {
    /// It does.
    #[default]
    Serving,
    /// Its store differs from that of another voter, and neither has a majority.
    Disputed,
    /// Its store differs from that of the majority.
    Diverged,
    /// The entry after the last applied one has caused a panic.
    Failed,
}

impl Condition {
    /// Whether the node executes no log entries.
    pub fn is_halted(self) -> bool {
        matches!(self, Condition::Diverged | Condition::Failed)
    }

    /// The word for INFO and the monitor.
    pub fn name(self) -> &'static str {
        match self {
            Condition::Serving => "ok",
            Condition::Disputed => "disputed",
            Condition::Diverged => "diverged",
            Condition::Failed => "failed",
        }
    }
}

/// The state of a node's store.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeHealth {
    /// Whether the node uses it.
    pub condition: Condition,
    /// The last entry after which the node has seen one digest at a majority; 0 if there is none.
    pub compared: Index,
    /// How often a snapshot has repaired it since the start.
    pub repairs: u64,
    /// How many log entries were skipped since the start.
    pub skips: u64,
    /// How many commands have caused a panic since the start.
    pub panics: u64,
}
