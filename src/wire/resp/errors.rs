//! The kinds of error replies.
//!
//! An error is only a text in the protocol, in scripts, in messages between nodes and in stored replies. The
//! table in this file recognizes these texts, so that other code decides by the [`ErrorKind`].

/// The reply of a node that does not belong to the cluster any more.
pub const REMOVED: &str =
    "CLUSTERDOWN nothing was done: this node was removed from its cluster; use another one";

/// The reply of a node whose cluster has a successor.
pub const SUPERSEDED: &str =
    "CLUSTERDOWN nothing was done: another cluster has superseded that of this node; use another one";

/// The reply of a cluster that is meant to be a shard, and has no data.
pub const EMPTY_SHARD: &str =
    "CLUSTERDOWN nothing was done: this shard has lost its data, or was not added yet; see 'quorate status'";

/// The reply to a request that times out and cannot have taken effect.
pub const NO_LEADER: &str =
    "CLUSTERDOWN nothing was done: no leader is known; an election is in progress, or a majority is down";

/// Replaces [`NO_LEADER`] for clients of a single server, until their node has served for the first time.
pub const NO_FIRST_LEADER: &str =
    "LOADING nothing was done: no leader is known; this node has started, and waits for a majority";

/// The reply to a write behind a command whose result has not fit, if it would change a key of that command.
pub const AFTER_REFUSAL: &str =
    "ERR nothing was done: an earlier command of this connection was refused at a limit";

/// What precedes an error for which a whole transaction is discarded.
pub const DISCARDED: &str = "EXECABORT Transaction discarded because of: ";

/// The reply to EXEC after a command has reached a limit, and its transaction was undone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UndoneTransaction<'a> {
    /// The error of the command.
    pub error: &'a str,
    /// The number of commands before it in the transaction.
    pub position: usize,
}

impl UndoneTransaction<'_> {
    /// The text of the reply, which counts commands from 1.
    pub fn text(self) -> Box<str> {
        format!("{DISCARDED}{} (command {})", self.error, self.position + 1).into()
    }

    /// The reverse of [`UndoneTransaction::text`]. `None` for other errors.
    pub fn parse(text: &str) -> Option<UndoneTransaction<'_>> {
        let (error, number) = text.strip_prefix(DISCARDED)?.strip_suffix(')')?.rsplit_once(" (command ")?;
        Some(UndoneTransaction { error, position: number.parse::<usize>().ok()?.checked_sub(1)? })
    }
}

/// Which part of an error identifies its kind.
#[derive(Clone, Copy)]
enum Place {
    /// The first word.
    Code,
    Start,
    End,
    Whole,
    /// Any part.
    Part,
}

macro_rules! kinds {
    ($($(#[$description:meta])+ $name:ident: $place:ident $text:literal,)+) => {
        /// The meaning of an error reply of quorate or Redis.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum ErrorKind {
            $($(#[$description])+ $name,)+
        }

        /// In the order of the variants.
        const KINDS: &[(ErrorKind, Place, &str)] = &[$((ErrorKind::$name, Place::$place, $text),)+];
    };
}

kinds! {
    /// The client must authenticate first.
    NotAuthenticated: Code "NOAUTH",
    /// The password is wrong, or its user is missing or disabled.
    WrongPassword: Code "WRONGPASS",
    /// The user may not do this.
    NoPermission: Code "NOPERM",
    /// A server without a password refuses clients of other machines.
    ProtectedMode: Code "DENIED",
    /// Nothing was done, for a reason that passes.
    TryAgain: Code "TRYAGAIN",
    /// The node cannot reach a leader.
    ClusterDown: Code "CLUSTERDOWN",
    /// The node is loading its data.
    Loading: Code "LOADING",
    /// The request may or may not take effect.
    Uncertain: Code "UNCERTAIN",
    /// The node cannot write to its disk.
    DiskFull: Code "MISCONF",
    /// The memory limit is reached.
    OutOfMemory: Code "OOM",
    /// Another shard serves the keys.
    Moved: Code "MOVED",
    /// A replica of Redis has no primary, and refuses to be replicated.
    NoPrimaryLink: Code "NOMASTERLINK",
    /// A replica of Redis has no primary, and refuses reads.
    PrimaryDown: Code "MASTERDOWN",
    /// The key has a value of another type.
    WrongType: Code "WRONGTYPE",
    /// RESTORE has found an existing key.
    KeyExists: Code "BUSYKEY",
    /// The stream or its consumer group is missing.
    NoGroup: Code "NOGROUP",
    /// The key of XGROUP is missing.
    NoStream: Start "ERR The XGROUP subcommand requires the key to exist.",
    /// A key that must exist is missing.
    NoSuchKey: Whole "ERR no such key",
    /// The library of functions is missing.
    NoLibrary: Whole "ERR Library not found",
    /// The snapshot of a backup was deleted.
    NoSnapshot: Start "ERR this node no longer has the snapshot",
    /// Options do not exist, or exclude each other.
    Syntax: Start "ERR syntax error",
    /// The server has no such command.
    UnknownCommand: Start "ERR unknown command",
    /// There are too few or too many arguments.
    WrongArity: Start "ERR wrong number of arguments",
    /// A transaction cannot contain the command.
    NotInTransaction: Whole "ERR Command not allowed inside a transaction",
    /// A subscriber with RESP2 cannot use the command.
    NotForSubscribers: Start "ERR Can't execute",
    /// There are too many keys, and the text does not name the limit yet.
    TooManyKeys: Whole "ERR too many keys in one command",
    /// The reply would be too long, so the command has changed nothing.
    ReplyTooLong: Whole "ERR answer exceeds maximum allowed size",
    /// A key, a value or a command is too large.
    TooLarge: Part "exceeds maximum allowed size",
    /// The cluster version with this feature is not active.
    NeedsUpgrade: Part "later cluster version",
    /// The name of a library, a function or a group is taken.
    NameTaken: End "already exists",
}

impl ErrorKind {
    /// The first kind that an error has; `None` if no code needs to distinguish this error.
    pub fn of(error: &(impl AsRef<[u8]> + ?Sized)) -> Option<ErrorKind> {
        KINDS.iter().map(|(kind, ..)| *kind).find(|kind| kind.matches(error))
    }

    /// Whether an error has this kind.
    pub fn matches(self, error: &(impl AsRef<[u8]> + ?Sized)) -> bool {
        let (error, text) = (error.as_ref(), self.text().as_bytes());
        match KINDS[self as usize].1 {
            Place::Code => matches!(error.strip_prefix(text), Some([] | [b' ', ..])),
            Place::Start => error.starts_with(text),
            Place::End => error.ends_with(text),
            Place::Whole => error == text,
            Place::Part => error.windows(text.len()).take(SEARCHED_BYTES_MAX).any(|part| part == text),
        }
    }

    /// The text that errors of this kind have in common.
    pub const fn text(self) -> &'static str {
        KINDS[self as usize].2
    }

    /// Whether nothing was done, and another attempt may succeed soon.
    pub fn is_temporary(self) -> bool {
        matches!(self, ErrorKind::TryAgain | ErrorKind::ClusterDown | ErrorKind::Loading)
    }

    /// Whether the client lacks a password or a permission.
    pub fn is_denial(self) -> bool {
        matches!(
            self,
            Self::NotAuthenticated | Self::WrongPassword | Self::NoPermission | Self::ProtectedMode
        )
    }
}

/// How far an error is searched for a part, in bytes. Scripts can return errors of many megabytes.
const SEARCHED_BYTES_MAX: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_errors_have_different_kinds() {
        KINDS.iter().for_each(|(kind, _, text)| assert_eq!(ErrorKind::of(text), Some(*kind)));
        for (error, kind) in [
            (NO_LEADER, Some(ErrorKind::ClusterDown)),
            ("OOMPH is a code of a script", None),
            ("ERR unknown command 'NOAUTH'", Some(ErrorKind::UnknownCommand)),
            ("ERR answer exceeds maximum allowed size script: f", Some(ErrorKind::TooLarge)),
            ("", None),
        ] {
            assert_eq!(ErrorKind::of(error), kind, "{error}");
        }
    }
}
