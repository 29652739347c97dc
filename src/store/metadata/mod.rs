//! The replicated state that describes the cluster: its id, settings, users, scripts and backups.
//!
//! A client may reach any node, and must find the same configuration there, also after a restart. For
//! example, `ACL SETUSER` is a log entry, which changes `users` on every node.
//!
//! Like the keys, this state changes only with log entries, and is part of snapshots.

pub(crate) mod archive_state;
pub(crate) mod backup_state;
pub mod scripts;
pub(crate) mod settings;
pub(crate) mod unique_id;
pub(crate) mod users;
