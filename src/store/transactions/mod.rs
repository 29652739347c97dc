//! What transactions and scripts need to know about earlier states, for undoing and for WATCH.

pub(crate) mod deleted;
pub(crate) mod old_items;
pub(crate) mod old_parts;
pub(crate) mod recent_deletions;
pub(crate) mod restored;
pub(crate) mod undo;
