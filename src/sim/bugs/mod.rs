//! The injected bugs, which the checks must find.
//!
//! A run without a violation proves little if the checks are too weak. So each `bug` is injected on purpose,
//! with the faults and clients that it needs (`bug_conditions`). For example, `wipe-disk` lets a node return
//! with an erased disk under its old id.
//!
//! Bugs are injected from outside (`bug_effects`), so the nodes have no code for them.

pub(crate) mod bug;
mod bug_conditions;
mod bug_effects;
pub(crate) mod bug_state;
pub(crate) mod command_bugs;
pub(crate) mod latency_bugs;
mod leases;
mod read_bugs;
mod released_bugs;
mod script_bugs;
mod stream_bugs;
mod turn_bugs;
