//! Several clusters that share the slots.

mod backups;
mod clients;
mod imports;
mod moves;
mod recoveries;
mod sharing;
pub(crate) mod slots;
mod subscribers;
mod tools;
mod users;
