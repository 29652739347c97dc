//! One run, from its options to its result.
//!
//! A failure must be repeatable, and small enough to understand. The `options` contain a seed, which chooses
//! the `settings`; `run` then goes through the phases. If, for example, a run with five nodes violates an
//! invariant, `shrink` looks for one with fewer nodes, faults and requests that violates the same one.
//!
//! Equal options give equal runs.

mod depth;
pub(crate) mod options;
pub(crate) mod run;
pub(crate) mod settings;
pub(crate) mod shrink;
