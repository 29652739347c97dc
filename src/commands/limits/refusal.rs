//! The kinds of refusals: errors that a limit of the node has caused, and not the data or the arguments.
//!
//! The result of a log entry is only a text, so the beginning of an error identifies its kind. The rest can
//! contain names and messages of a client.

use quorate_wire::resp::errors::{AFTER_REFUSAL, DISCARDED};

/// What a node has refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// Another connection, or a command of a connection for which there is no memory.
    Connection,
    /// Another subscription.
    Subscription,
    /// Another client that waits for an element.
    BlockedClient,
    /// Another token of ONCE.
    Token,
    /// A write that adds data to a full node.
    Write,
    /// A script that may add data to a full node.
    Script,
    /// A request or a reply that needs more memory than is left.
    LargeRequest,
    /// A request or a reply beyond another limit.
    OtherLimit,
    /// A write behind a command that has reached a limit.
    LaterWrite,
}

/// How the errors of each kind begin. The first match counts, and [`LIMIT_ERRORS`] follow.
///
/// Some kinds end a log entry, so a change for the errors of entries needs a new rule.
const BEGINNINGS: &[(Refusal, &str)] = &[
    (Refusal::LaterWrite, AFTER_REFUSAL),
    (Refusal::Connection, "OOM nothing was done: this node has no memory for another connection"),
    (Refusal::Subscription, "ERR the clients of this node have too many subscriptions"),
    (Refusal::BlockedClient, "ERR nothing was done: too many clients wait"),
    (Refusal::Token, "TRYAGAIN nothing was done: the tokens and replies"),
    (Refusal::Write, "OOM command not allowed"),
    (Refusal::Script, "OOM allow-oom flag"),
    (Refusal::LargeRequest, "OOM nothing was done: "),
    (Refusal::LargeRequest, "OOM this node has memory for a transaction"),
    (Refusal::OtherLimit, "ERR the transaction is too large"),
    (Refusal::OtherLimit, "ERR the replies to commands such as INFO exceed"),
    (Refusal::OtherLimit, "ERR too many watched keys"),
];

/// How the errors for limits begin. New ones should use one of the first two.
///
/// These errors undo a transaction or a script, so a change of this list needs a new rule.
pub(crate) const LIMIT_ERRORS: [&str; 15] = [
    "ERR nothing was done: ",
    "OOM nothing was done: ",
    "ERR answer exceeds maximum allowed size",
    "ERR command exceeds maximum allowed size",
    "ERR key exceeds maximum allowed size",
    "ERR pattern exceeds maximum allowed size",
    "ERR payload exceeds maximum allowed size",
    "ERR string exceeds maximum allowed size",
    "ERR bit offset is not an integer or out of range: ",
    "ERR too many keys in one command",
    "ERR a polygon can have at most ",
    "ERR a script can have at most ",
    "ERR the reply of the script has too many levels",
    "ERR Insufficient memory, transient memory for LCS",
    "ERR FUNCTION LOAD timeout",
];

const REPLY_ERRORS: [&str; 4] = [
    "ERR answer exceeds maximum allowed size",
    "ERR payload exceeds maximum allowed size",
    "ERR the reply of the script has too many levels",
    "OOM nothing was done: this node has memory for a reply",
];

const MEMORY_ERRORS: [&str; 3] = [
    "OOM nothing was done: ",
    // A script that reads too much can also run out of steps first.
    "ERR nothing was done: the script was stopped",
    "ERR Insufficient memory, transient memory for LCS",
];

impl Refusal {
    /// The kind of an error, or of the error for which a transaction was discarded.
    pub fn of(error: &str) -> Option<Refusal> {
        let error = error.strip_prefix(DISCARDED).unwrap_or(error);
        let others = LIMIT_ERRORS.iter().map(|beginning| (Refusal::OtherLimit, *beginning));

        let mut all = BEGINNINGS.iter().copied().chain(others);
        all.find(|(_, beginning)| error.starts_with(beginning)).map(|(kind, _)| kind)
    }

    /// Whether an error says that the reply of a command, or one in its transaction, is too large.
    pub fn is_for_reply(error: &str) -> bool {
        let error = error.strip_prefix(DISCARDED).unwrap_or(error);
        REPLY_ERRORS.iter().any(|beginning| error.starts_with(beginning))
    }

    /// Whether an error says that a command or its transaction needs too much memory. It does not say whether
    /// the cause is the request or its result.
    pub fn is_for_memory(error: &str) -> bool {
        let error = error.strip_prefix(DISCARDED).unwrap_or(error);
        MEMORY_ERRORS.iter().any(|beginning| error.starts_with(beginning))
    }

    /// Whether the command has reached a limit that Redis lacks, so that no application expects the error.
    pub fn is_at_own_limit(self) -> bool {
        !matches!(self, Refusal::Write | Refusal::Script | Refusal::LaterWrite)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::CommandError;
    use crate::limits::memory_limit::{OUT_OF_MEMORY, does_not_fit, refusal};
    use crate::limits::reply_room::exceeded;

    #[test]
    fn only_the_beginning_of_an_error_decides_its_kind() {
        for (error, kind) in [
            (OUT_OF_MEMORY, Some(Refusal::Write)),
            (refusal(true), Some(Refusal::Write)),
            (&does_not_fit().0, Some(Refusal::LargeRequest)),
            (&exceeded(1_000).0, Some(Refusal::LargeRequest)),
            (&CommandError::reply_too_long().0, Some(Refusal::OtherLimit)),
            ("ERR ROOM 7 is full script: 1f, on @user_script:1.", None),
            ("OOM is the code of a script", None),
            ("ERR unknown command 'too many subscriptions'", None),
            ("ERR CONFIG SET failed (possibly related to argument 'once-bytes-max')", None),
        ] {
            assert_eq!(Refusal::of(error), kind, "{error}");
            assert_eq!(Refusal::of(&format!("{DISCARDED}{error} (command 1)")), kind, "{error}");
        }
    }
}
