//! The commands with which people try, use, watch and measure a cluster. They only know it as clients do.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

pub mod bench;
pub mod demo;
mod line_editor;
pub mod load;
pub mod repl;
mod reply_text;
pub mod status;
