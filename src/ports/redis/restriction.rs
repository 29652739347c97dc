//! What a connection may do for which the node has no memory.

use quorate_commands::{Categories, Command};

/// The error for the other commands of a restricted connection, and for a connection that is replaced.
pub(crate) const NO_MEMORY: &str =
    "OOM nothing was done: this node has no memory for another connection (setting memory-budget)";

/// Whether a restricted connection may send this command.
pub(crate) fn is_for_administrators(command: &Command) -> bool {
    let allowed = [Categories::ADMIN, Categories::DANGEROUS, Categories::CONNECTION, Categories::KEYSPACE];
    allowed.into_iter().any(|category| command.categories().has(category))
}
