//! Several clusters that share the slots.

pub(crate) mod backups;
mod clients;
mod imports;
mod moves;
mod recoveries;
mod sharing;
pub(crate) mod slots;
mod subscribers;
mod tools;
mod users;
