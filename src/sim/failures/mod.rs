//! The faults that a cluster must survive.

mod aimed_faults;
mod bit_flips;
pub(crate) mod broken_commands;
pub(crate) mod damage;
pub(crate) mod deaths;
pub(crate) mod directories;
pub(crate) mod disk_space;
mod failover;
pub(crate) mod fault;
mod faults;
pub(crate) mod hanging_files;
pub(crate) mod hidden_failures;
mod long_commands;
mod long_scripts;
mod memory_gaps;
pub(crate) mod pacing;
