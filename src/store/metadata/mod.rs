//! The replicated state that describes the cluster: its id, settings, users, scripts and backups.

pub(crate) mod archive_state;
pub(crate) mod backup_state;
pub mod scripts;
pub(crate) mod settings;
pub(crate) mod unique_id;
pub(crate) mod users;
