//! What transactions and scripts need to know about earlier states, for undoing and for WATCH.
//!
//! The keys only show the present. But a script that exceeds a limit must leave no trace, so `undo`,
//! `old_parts` and `old_items` keep what it overwrites. And after `WATCH k` on a missing key, EXEC must fail
//! if another client has created and deleted `k`, so `deleted` and `recent_deletions` remember deletions.
//!
//! The memory for deletions is bounded. In doubt, a watched key counts as changed.

pub(crate) mod deleted;
pub(crate) mod old_items;
pub(crate) mod old_parts;
pub(crate) mod recent_deletions;
pub(crate) mod restored;
pub(crate) mod undo;
