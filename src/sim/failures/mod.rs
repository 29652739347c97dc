//! The faults that a cluster must survive.
//!
//! Most bugs need several failures at just the wrong times. So `faults` injects the kinds in `fault` at
//! random times, and `aimed_faults` adds those that chance rarely hits. For example, `bit_flips` damages the
//! files of a node, which must notice that.
//!
//! The seed determines every fault, so a failing run can be repeated.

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
