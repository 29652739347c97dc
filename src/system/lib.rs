//! The calls that differ between operating systems. No other crate has code for only one of them.
//!
//! Where Linux has a call of its own, a function also has a portable variant, which macOS uses. A build with
//! assertions uses the portable variants on Linux, too, if the variable `TEST_PORTABLE` is set.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]
#![cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux needs some arguments"))]

pub mod clock;
pub mod file;
pub mod hosts;
pub mod process;
pub mod socket;
pub mod timer;

use std::env;
use std::sync::LazyLock;

/// Whether the calls and files of Linux are used.
fn is_linux() -> bool {
    static TESTS_PORTABLE: LazyLock<bool> = LazyLock::new(|| env::var_os("TEST_PORTABLE").is_some());
    cfg!(target_os = "linux") && !(cfg!(debug_assertions) && *TESTS_PORTABLE)
}
