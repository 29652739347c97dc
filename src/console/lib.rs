//! What the programs share: arguments and secrets that a user has written, output, and exit codes.
//!
//! Results go to stdout, everything else to stderr. Exit codes follow sysexits(3), so that scripts can tell
//! invalid arguments from a broken disk.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

pub mod arguments;
mod duration;
mod failure;
mod input;
mod output;
pub mod ownership;
pub mod panic_hook;
pub mod password;
mod shell;

pub use duration::{parse_duration, show_duration, show_seconds};
pub use failure::{EXIT_DAMAGED, EXIT_FAILED, EXIT_INTERNAL, EXIT_IO, EXIT_USAGE, Failure, lock_failure};
pub use input::{
    CLIENT_CONFIG_VARIABLE, CONNECT_VARIABLE, TOOL_VARIABLES, USER_VARIABLE, check_is_local, did_you_mean,
    path, to_utf8,
};
pub use output::{
    announce, print, show, show_bytes, show_progress, start_log, start_log_in, stdout_has_colors,
    stdout_is_terminal,
};
pub use shell::{shell_path, shell_word};
