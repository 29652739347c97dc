//! The data of earlier releases, and upgrades from them.

pub(crate) mod golden;
mod held_version;
pub(crate) mod last_release;
mod upgraded_limit;
mod upgrades;
