//! The arguments and paths that a user has written.

use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use super::failure::Failure;

/// The end of an error about a name that is unknown but similar to another one.
pub fn did_you_mean(found: Option<impl Display>) -> String {
    found.map_or_else(String::new, |found| format!("; did you mean {found}?"))
}

/// Converts an argument or environment variable to text. Only `quorate cli` accepts arguments that are not
/// UTF-8.
pub fn to_utf8(argument: OsString) -> Result<String, Failure> {
    argument.into_string().map_err(|argument| Failure::usage(format!("{} is not UTF-8", argument.display())))
}

/// The path that a user has written as `text`. Removes spaces at the ends, and replaces `~/` by the home
/// directory as a shell does, unless there is a file with exactly this name.
pub fn path(text: &str) -> PathBuf {
    let trimmed = text.trim();
    match trimmed.strip_prefix("~/").zip(std::env::home_dir()) {
        _ if Path::new(text).exists() => text.into(),
        Some((rest, home)) => home.join(rest),
        None => trimmed.into(),
    }
}

/// The environment variable for the client addresses of the nodes.
pub const CONNECT_VARIABLE: &str = "QUORATE_CONNECT";
