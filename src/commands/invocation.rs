//! A command with everything that its execution depends on.

use quorate_base::limits::REPLY_BYTES_MAX;
use quorate_store::{Database, Origin, UserId};

use super::arguments::{Arguments, Words};
use super::spec::Command;
use crate::batch::mark::Mark;
use crate::limits::shortage::Shortage;
use crate::spec::{Flags, Run};

/// One command of a batch.
#[derive(Clone)]
pub struct Invocation<'a> {
    /// The row of the command in the table.
    pub command: &'static Command,
    /// The user as which the command runs; `None` if the client has not authenticated.
    pub user: Option<UserId<'a>>,
    /// The database that the command uses.
    pub database: Database,
    /// The connection that has sent the command, if it gets no invalidation messages for its own changes
    /// (CLIENT TRACKING with NOLOOP).
    pub origin: Option<Origin>,
    /// Maximum size of the reply, in bytes. All replies to a log entry or a transaction have a common limit,
    /// so this is smaller if there are earlier replies.
    pub(super) reply_bytes_max: usize,
    /// Whether the memory limit was exceeded when the leader appended the command. Only set for scripts and
    /// the commands after them: the leader itself rejects other commands that may need more memory.
    pub is_memory_full: bool,
    /// Set if the keys exceeded the capacity when the leader appended the command.
    pub(super) shortage: Option<Shortage>,
    /// Whether a script executes the command.
    pub(super) is_in_script: bool,
    /// The encoded mark; empty without one. The commands of a script have that of the script.
    pub(super) mark: &'a [u8],
    pub(super) words: Words<'a>,
}

impl<'a> Invocation<'a> {
    /// A command of a script, which runs as the user of the script.
    pub(super) fn in_script(
        script: &Invocation<'a>,
        command: &'static Command,
        database: Database,
        arguments: &[&'a [u8]],
    ) -> Invocation<'a> {
        let (reply_bytes_max, is_in_script) = (REPLY_BYTES_MAX, true);
        let Invocation { user, origin, is_memory_full, shortage, mark, .. } = *script;
        let words = Words::new(arguments.iter().copied());
        Invocation {
            command,
            user,
            database,
            origin,
            reply_bytes_max,
            is_memory_full,
            shortage,
            is_in_script,
            mark,
            words,
        }
    }

    /// The mark of the command.
    #[inline]
    pub fn mark(&self) -> Option<Mark<'a>> {
        if self.mark.is_empty() { None } else { Mark::decode(self.mark) }
    }
}

impl Invocation<'_> {
    /// Whether the command may need more memory, so that it is rejected if the memory is full.
    pub(crate) fn may_grow(&self) -> bool {
        match self.command.run {
            Run::WriteGuarded(_, may_grow) => may_grow(self),
            _ => self.command.flags.has(Flags::DENYOOM),
        }
    }

    /// Whether the keys exceeded the capacity when the leader appended the command. Then its result can be
    /// `OOM`, depending on the data.
    #[doc(hidden)]
    pub fn is_above_capacity(&self) -> bool {
        self.shortage.is_some()
    }

    /// Sets the limit for the reply to a read that is not part of a log entry, in bytes.
    pub fn limit_reply(&mut self, bytes_max: usize) {
        self.reply_bytes_max = bytes_max;
    }

    /// The arguments.
    pub fn arguments(&self) -> Arguments<'_> {
        let mut arguments = Arguments::of(self.command, &self.words);
        arguments.reply_bytes_max = self.reply_bytes_max;
        arguments.is_in_script = self.is_in_script;
        arguments.shortage = self.shortage;
        arguments
    }
}
