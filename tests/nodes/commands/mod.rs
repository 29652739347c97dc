//! Commands whose results depend on several nodes or connections.

mod blocking;
mod caches;
mod claims;
mod closed_workers;
mod databases;
mod expiry;
mod field_names;
mod field_values;
mod json;
mod large_commands;
mod large_replies;
mod large_values;
mod like_redis;
mod limit_positions;
mod long_commands;
mod long_scripts;
mod once;
mod scripts;
mod search;
pub(crate) mod subscriber_counts;
mod subscribers;
