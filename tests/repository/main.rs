//! The form of the code, the truth of the manual, and the public paths of earlier releases.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "this is no part of the product")]

mod documentation;
mod earlier_paths;
mod tidy;
