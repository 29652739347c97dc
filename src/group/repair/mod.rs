//! Finds damaged files and stores that differ, and repairs them.
//!
//! Raft assumes that a disk keeps what it has synced, and that equal logs give equal stores. Both can fail
//! unnoticed, until the last good copy is needed.
//!
//! For example, a byte in the log changes. If `file_checks` finds that while the node runs, a new snapshot
//! replaces the damaged entries. If the start finds it, the node begins a new log and remembers where the old
//! one ended. The leader then sends the entries again; without a leader, `log_repair` copies them from the
//! other nodes. `integrity` compares the stores.
//!
//! Invariant: a node that has lost entries votes as if it still had them, so no leader is elected without a
//! committed entry (R38).

pub(crate) mod file_checks;
pub(crate) mod integrity;
pub(crate) mod log_repair;
