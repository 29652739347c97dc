//! Damaged files, replicas that differ, and entries that cannot be executed.

mod broken_commands;
mod damage;
mod fatal_entries;
pub(crate) mod repair;
