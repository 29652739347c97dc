//! What a run tells about itself: its trace, its statistics and its coverage.

pub(crate) mod coverage;
mod diagnosis;
pub(crate) mod excuse;
pub(crate) mod feature;
pub(crate) mod seed_plan;
pub(crate) mod shard_counters;
pub(crate) mod sometimes;
pub(crate) mod statistics;
pub(crate) mod trace;
pub(crate) mod trace_text;
