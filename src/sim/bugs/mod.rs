//! The injected bugs, which the checks must find.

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
