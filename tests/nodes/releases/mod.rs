//! The data of earlier releases, and upgrades from them.

pub(crate) mod golden;
pub(crate) mod last_release;
mod upgraded_limit;
mod upgrades;
