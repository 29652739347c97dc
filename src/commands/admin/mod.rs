//! Commands with which operators inspect and configure a node.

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
