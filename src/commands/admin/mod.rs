//! Commands with which operators inspect and configure a node.
//!
//! Tools for Redis expect one server, with its fields and settings. Here, some of these belong to a node and
//! others to the cluster. For example, `info` describes the node that is asked, but `CONFIG SET maxmemory`
//! holds for all nodes (`cluster_settings`).
//!
//! Whatever holds for the whole cluster is changed through the log.

pub(crate) mod archive;
pub(crate) mod backups;
pub(crate) mod cluster_settings;
pub(crate) mod hot_keys;
mod idle_values;
mod info;
pub(crate) mod memory_report;
pub(crate) mod migrate;
pub(crate) mod monitoring;
pub(crate) mod server;
pub(crate) mod settings;
