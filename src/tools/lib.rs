//! The commands with which people try, use, watch and measure a cluster. They only know it as clients do.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod authority;
pub mod bench;
pub mod demo;
pub mod load;
pub mod member;
mod options;
pub mod repl;
pub mod setup;
pub mod shard;
pub mod status;
mod table;
