//! Faults of the nodes that are not fixed yet. docs/internals/known-failures.md describes them.

use crate::named::named;

named! {
    /// The cause of a violation that is counted, but does not end a series of runs.
    KnownFailure:
    /// Damaged nodes have enough good copies, but reject each other.
    UnknownAfterDamage = "unknown-after-damage",
}
