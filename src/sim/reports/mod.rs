//! What a run tells about itself: its trace, its statistics and its coverage.
//!
//! A run can pass because it has never reached the difficult situations. So `sometimes` counts these, and
//! `coverage` shows what runs have tested together: for example, whether a kind of fault has ever met a
//! `feature`. The `trace` serves to compare two runs, and to understand one.
//!
//! A check may only be left out with an `excuse`, which the coverage reports.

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
