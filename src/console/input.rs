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

/// The environment variable for the user as which the tools log in.
pub const USER_VARIABLE: &str = "QUORATE_USER";

/// The environment variable for the file with the addresses and credentials that the tools use.
pub const CLIENT_CONFIG_VARIABLE: &str = "QUORATE_CLIENT_CONFIG";

/// The environment variables that only the tools read. A node ignores them.
pub const TOOL_VARIABLES: [&str; 3] = [CONNECT_VARIABLE, USER_VARIABLE, CLIENT_CONFIG_VARIABLE];

/// Checks that a path which is about to be created means a place on this machine.
///
/// # Errors
///
/// For `s3://bucket/a`, `host:/a`, `user@host:a`, and a `~/` that no shell has replaced.
pub fn check_is_local(text: &str) -> Result<(), Failure> {
    let (first, rest) = text.split_at(text.find('/').unwrap_or(text.len()));
    let is_remote = first.split_once(':').is_some_and(|(host, name)| {
        // A name such as `backup-12:30` contains a time.
        let is_time = host.ends_with(char::is_numeric) && name.starts_with(char::is_numeric);
        let is_new = !is_time && !Path::new(first).exists();
        name.is_empty() && !rest.is_empty() || is_new && (host.contains('@') || !rest.is_empty())
    });
    let advice = match first {
        "~" => "Write the home directory in full",
        _ if is_remote => "Mount that storage, or copy the files there afterwards",
        _ => return Ok(()),
    };
    Err(Failure::usage(format!("{text} is not a local path. {advice}. For a local name, put ./ before it")))
}
