//! Bugs in commands, for tests. They exist only after [`enable`], which servers call only in builds with
//! debug assertions. A command has one if its first key or argument is one of these:
//!
//! * `test:panic:NODES`: it panics, after it has done its work.
//! * `test:differ:NODES`: it also stores a script that depends on the node, so that the digests differ.
//!
//! `NODES` is `all`, or ids with commas between them. Another colon and any text may follow.

use std::cell::{Cell, RefCell};

use quorate_commands::{Batch, Invocation, Update};
use quorate_raft::NodeId;
use quorate_store::{ClusterTime, Store};

/// The message of these panics.
pub const CAUSE: &str = "an injected bug";

thread_local! {
    static NODE: Cell<Option<NodeId>> = const { Cell::new(None) };
    /// Set when a log entry panics. The simulator can end the process there, and resets it.
    pub static HAS_ENTRY_FAILED: Cell<bool> = const { Cell::new(false) };
    /// The log entries that have no bug on this node, each as its timestamp and its commands.
    pub static HARMLESS_ENTRIES: RefCell<Vec<(ClusterTime, Batch)>> = const { RefCell::new(Vec::new()) };
}

/// Enables the bugs for the node that runs on this thread from now on.
pub fn enable(node: NodeId) {
    NODE.set(Some(node));
}

/// Makes the digest of a store differ, without an effect on any reply. Each number has another result.
pub fn corrupt(store: &mut Store, number: u64) {
    let mut hash = [0; 20];
    hash[..8].copy_from_slice(&number.to_le_bytes());
    store.scripts_mut().add(hash, CAUSE.as_bytes(), false);
}

/// The node on this thread, if the command has this bug there.
fn affected(invocation: &Invocation<'_>, bug: &str) -> Option<NodeId> {
    // The bug is in the command of a client, not in the eviction of its key.
    let node = NODE.get().filter(|_| invocation.command.name != "_evict")?;
    let is_named = |word: &[u8]| {
        let nodes = str::from_utf8(word).ok().and_then(|word| word.strip_prefix(bug)?.split(':').next());
        nodes.is_some_and(|nodes| nodes == "all" || nodes.split(',').any(|id| id.parse() == Ok(node.0)))
    };
    // The first key of a script is its third argument.
    invocation.arguments().iter().take(3).any(|word| is_named(word)).then_some(node)
}

/// Called after a command was executed.
pub(crate) fn after_command(invocation: &Invocation<'_>) {
    assert!(affected(invocation, "test:panic:").is_none(), "{CAUSE}");
}

/// Called after the commands of a log entry were executed.
pub(crate) fn after_entry(store: &mut Store, update: &Update<'_>) {
    let is_this = |(stamp, batch): &(ClusterTime, Batch)| {
        *stamp == update.stamp && *batch == Batch::from(update.commands)
    };
    if NODE.get().is_none() || HARMLESS_ENTRIES.with_borrow(|entries| entries.iter().any(is_this)) {
        return;
    }
    for invocation in update.commands {
        if affected(&invocation, "test:panic:").is_some() {
            HAS_ENTRY_FAILED.set(true);
        }
        after_command(&invocation);
        if let Some(node) = affected(&invocation, "test:differ:") {
            corrupt(store, node.0.into());
        }
    }
}
