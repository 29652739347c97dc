//! The databases, their keys, and what is stored with each key.

pub(crate) mod databases;
mod earlier_methods;
pub(crate) mod entry;
pub(crate) mod excerpt;
pub(crate) mod extension;
pub(crate) mod hash_slot_counts;
pub(crate) mod key;
pub(crate) mod keyspace;
