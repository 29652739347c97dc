//! Moves data in and out: backups, imports from Redis and Valkey, and exports to them.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

pub mod backup;
pub mod export;
pub mod import;
pub mod import_config;
