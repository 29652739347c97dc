//! The ordered hash table in which a database keeps its keys.
//!
//! SCAN and snapshots must continue where they have stopped, although the keys change meanwhile. That needs
//! an order, but a search tree would wait for memory on every level. So the `table` is ordered by hash. For
//! example, `GET k` finds a `bucket` by the first bits of the hash, and there the place of the entry in
//! `slots`. A small entry is packed into a `record`.
//!
//! The order depends only on the keys, not on the order in which they were added.

mod bucket;
mod buckets;
pub(crate) mod lent_lists;
pub(crate) mod record;
pub(crate) mod slots;
pub(crate) mod table;
