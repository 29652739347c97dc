//! Counts, limits and frees the memory of the store.
//!
//! Nodes have different amounts of memory, but must get the same result from a log entry. For example, if the
//! keys exceed `maxmemory`, only the leader chooses victims (`eviction`, by its `access_times`), and writes
//! their names to the log.
//!
//! Results depend only on what is equal on all nodes: the `sizes` of the contents, and the `room` in the
//! entry. Each node frees (`garbage`) and moves (`defragmentation`) its allocations at its own pace.

pub(crate) mod access_times;
pub(crate) mod defragmentation;
pub(crate) mod eviction;
#[cfg(test)]
mod eviction_tests;
pub(crate) mod garbage;
pub(crate) mod room;
pub(crate) mod sizes;
