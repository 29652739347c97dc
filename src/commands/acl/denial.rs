//! The reasons for which a user may not execute a command, and their errors.

use std::fmt;

use quorate_store::{DEFAULT_USER, UserId};

use crate::error::CommandError;

/// Why a command is not executed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Denial {
    /// The client has not authenticated, or its user was deleted or disabled.
    NotAuthenticated,
    /// The command uses a database that the user may not use.
    Database,
    /// The user may not use this command.
    Command(&'static str),
    /// The command reads or writes this key, and the user has no permission for that.
    Key(Vec<u8>),
    /// SORT has a pattern after this option, and the user may not read all keys.
    SortPattern { option: &'static str, pattern: Vec<u8> },
    /// The user may not use this channel, or subscribe to this pattern.
    Channel(Vec<u8>),
}

/// The texts of Redis 7.0, which log entries get before cluster version 6.
impl fmt::Display for Denial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Denial::NotAuthenticated => formatter.write_str("Authentication required."),
            Denial::Database => formatter.write_str("No permissions to access database"),
            Denial::Command(name) => {
                write!(formatter, "this user has no permissions to run the '{name}' command")
            }
            Denial::Key(_) | Denial::SortPattern { .. } => formatter
                .write_str("this user has no permissions to access one of the keys used as arguments"),
            Denial::Channel(_) => formatter
                .write_str("this user has no permissions to access one of the channels used as arguments"),
        }
    }
}

impl From<Denial> for CommandError {
    fn from(denial: Denial) -> CommandError {
        CommandError(match &denial {
            Denial::NotAuthenticated => format!("NOAUTH {denial}").into(),
            Denial::Command(_) | Denial::Database => format!("NOPERM {denial}").into(),
            // The client gets only the first line. The second, for ACL LOG, is the name of the key or
            // channel.
            Denial::Key(name) | Denial::SortPattern { pattern: name, .. } | Denial::Channel(name) => {
                format!("NOPERM {denial}\n{}", quote(name)).into()
            }
        })
    }
}

impl Denial {
    /// The text of Redis 7.2 and later, for the user with this name.
    pub(super) fn describe(&self, user: &str) -> String {
        match self {
            Denial::NotAuthenticated | Denial::Database => self.to_string(),
            Denial::Command(name) => format!("User {user} has no permissions to run the '{name}' command"),
            Denial::Key(_) => "No permissions to access a key".to_owned(),
            Denial::SortPattern { option, .. } => {
                format!("{option} option of SORT denied due to insufficient ACL permissions.")
            }
            Denial::Channel(_) => "No permissions to access a channel".to_owned(),
        }
    }

    /// The error for this user from cluster version 6 on.
    pub(crate) fn into_error(self, user: Option<UserId<'_>>, is_in_script: bool) -> CommandError {
        let text = self.describe(user.map_or(DEFAULT_USER, |user| user.name));
        match &self {
            Denial::NotAuthenticated => self.into(),
            Denial::SortPattern { .. } => CommandError::new(&text),
            _ if is_in_script => CommandError::new(&format!("ACL failure in script: {text}")),
            Denial::Command(_) | Denial::Database => CommandError(format!("NOPERM {text}").into()),
            Denial::Key(name) | Denial::Channel(name) => {
                CommandError(format!("NOPERM {text}\n{}", quote(name)).into())
            }
        }
    }

    /// The error for a command of a script in cluster version 5.
    pub(super) fn in_script(self) -> CommandError {
        let denied = match self {
            Denial::NotAuthenticated | Denial::Database => return self.into(),
            Denial::Command(_) => "run this command or subcommand",
            Denial::Key(_) | Denial::SortPattern { .. } => {
                "access at least one of the keys mentioned in the command arguments"
            }
            Denial::Channel(_) => "publish to the channel mentioned in the command",
        };
        CommandError::new(&format!("The user executing the script can't {denied}"))
    }
}

/// The start of the name of a key or channel. Without line breaks, because it is one line of an error.
fn quote(name: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    String::from_utf8_lossy(&name[..name.len().min(BYTES_MAX)]).replace('\n', " ")
}
