//! Counts, limits and frees the memory of the store.

pub(crate) mod access_times;
pub(crate) mod defragmentation;
pub(crate) mod eviction;
#[cfg(test)]
mod eviction_tests;
pub(crate) mod garbage;
pub(crate) mod room;
pub(crate) mod sizes;
