//! Data and settings that come from Redis, or return to it.

pub(crate) mod documented_commands;
mod follow;
pub(crate) mod follower;
pub(crate) mod import;
mod import_config;
mod import_losses;
mod migrate;
mod random_commands;
mod random_imports;
mod random_values;
pub(crate) mod redis_cluster;
mod redis_files;
mod redis_names;
pub(crate) mod stream_forms;
pub(crate) mod switch;
