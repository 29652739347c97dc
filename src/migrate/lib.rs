//! Moves data in and out: backups, archives, imports from Redis, Valkey and etcd, and exports to Redis.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

pub mod archive;
pub mod backup;
mod backup_reports;
pub mod etcd_file;
pub mod export;
pub mod import;
pub mod import_config;
pub mod place;
pub mod s3;
pub mod shards;
pub mod snapshot;
pub mod termination;
