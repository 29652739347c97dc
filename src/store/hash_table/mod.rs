//! The ordered hash table in which a database keeps its keys.

mod bucket;
mod buckets;
pub(crate) mod lent_lists;
pub(crate) mod record;
pub(crate) mod slots;
pub(crate) mod table;
