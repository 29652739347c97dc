//! Refuses the commands that a client has sent before it could know that an earlier one has failed.
//!
//! Applications send `LRANGE` and `LTRIM` together, because the read cannot fail in Redis. So if the result
//! of a command does not fit, the writes to its [sources](crate::sources) get an error, too, if they arrive
//! before the first error is sent. All other commands run: many callers may share the connection. It stays
//! open, because after a close, libraries would repeat the whole pipeline.
//!
//! They also do that after `LOADING`. So behind that error, no command for the store runs. The rest of a long
//! pipeline can arrive after the error, so its connection is closed.
//!
//! The session asks the fence before it adds a command to a batch, and `client::next_step` before it submits
//! the rest of a batch.
//!
//! # Known limitations
//!
//! * Before cluster version 9, a write in the same log entry as the refused command is executed.
//! * The protocol does not mark the end of a pipeline, so its later commands run if they arrive later.

use std::collections::BTreeSet;

use quorate_base::limits::KEYS_PER_COMMAND_MAX;
use quorate_commands::{Command, Invocation, may_change_key};
use quorate_store::{Database, Value};
use quorate_wire::resp::errors::{AFTER_REFUSAL, NO_FIRST_LEADER};

use crate::sources::{KeyHash, Source, Sources};

/// Which commands of a connection are refused, and until when.
#[derive(Debug, Default)]
pub(crate) struct WriteFence {
    pub(crate) phase: FencePhase,
    /// `None` while the fence is down.
    stopped: Option<Box<Stopped>>,
    pub(crate) sources: Sources,
}

/// How far the error has come that has raised the fence. The phases follow each other.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum FencePhase {
    /// There is no such error.
    #[default]
    Down,
    /// The error may still wait for other replies of its batch.
    Raised,
    /// The output is held while the requests in the socket are received. The backlog had this size in the
    /// last turn, in bytes.
    Receiving { backlog_bytes: usize },
    /// The error is sent with this many bytes of output.
    Sending { output_bytes: usize },
    /// The requests that begin within this many bytes of input have arrived before the error was sent.
    Sent { input_bytes: usize },
}

#[derive(Debug)]
enum Stopped {
    WritesTo(BTreeSet<KeyHash>),
    /// There were too many keys to remember.
    WritesToAnyKey,
    AllCommands,
}

/// What is refused.
impl WriteFence {
    /// Takes the next replies to the batch in progress.
    #[inline]
    pub(crate) fn note_replies(&mut self, replies: &[Value]) {
        for reply in replies {
            let Some(sources) = self.sources.take_reply(reply).map(Vec::from_iter) else { continue };
            for source in sources {
                self.stop_writes_to(source);
            }
        }
    }

    #[cold]
    pub(crate) fn stop_writes_to(&mut self, source: Source) {
        self.raise();

        let stopped = self.stopped.get_or_insert_with(|| Box::new(Stopped::WritesTo(BTreeSet::new())));
        match (&mut **stopped, source) {
            (Stopped::WritesTo(keys), Source::Key(key)) if keys.len() < KEYS_PER_COMMAND_MAX => {
                keys.insert(key);
            }
            (Stopped::WritesTo(_), _) => **stopped = Stopped::WritesToAnyKey,
            (Stopped::WritesToAnyKey | Stopped::AllCommands, _) => {}
        }
    }

    /// The batch in progress gets the error `LOADING`.
    pub(crate) fn stop_all_commands(&mut self) {
        self.raise();
        self.stopped = Some(Box::new(Stopped::AllCommands));
    }

    /// The error for every command and transaction, if none may run.
    pub(crate) fn error_for_all(&self) -> Option<&'static str> {
        matches!(self.stopped.as_deref(), Some(Stopped::AllCommands)).then_some(NO_FIRST_LEADER)
    }

    /// The error for a command, if it must not run.
    #[inline]
    pub(crate) fn error_for(
        &self,
        database: Database,
        command: &Command,
        arguments: &[&[u8]],
    ) -> Option<&'static str> {
        let is_stopped = match self.stopped.as_deref()? {
            Stopped::AllCommands => return Some(NO_FIRST_LEADER),
            Stopped::WritesToAnyKey => may_change_key(command, arguments, &|_| true),
            Stopped::WritesTo(keys) => {
                may_change_key(command, arguments, &|key| keys.contains(&KeyHash::new(database, key)))
            }
        };
        is_stopped.then_some(AFTER_REFUSAL)
    }

    /// Whether a command of a batch must not run. For a transaction, one of its commands is enough.
    pub(crate) fn stops(&self, invocation: &Invocation<'_>) -> bool {
        let is_stopped =
            |it: &Invocation<'_>| self.error_for(it.database, it.command, &it.arguments()).is_some();

        match invocation.transaction() {
            Some(mut commands) => commands.any(|it| is_stopped(&it)),
            None => is_stopped(invocation),
        }
    }
}

/// Until when.
impl WriteFence {
    #[inline]
    pub(crate) fn is_up(&self) -> bool {
        self.phase != FencePhase::Down
    }

    pub(crate) fn is_receiving(&self) -> bool {
        matches!(self.phase, FencePhase::Receiving { .. })
    }

    fn raise(&mut self) {
        if !self.is_receiving() {
            self.phase = FencePhase::Raised;
        }
    }

    /// Records that `count` bytes of output were sent. `unparsed` returns the size of the received input.
    #[inline]
    pub(crate) fn note_sent(&mut self, count: usize, unparsed: impl FnOnce() -> usize) {
        let FencePhase::Sending { output_bytes } = self.phase else { return };

        self.phase = match output_bytes.saturating_sub(count) {
            0 => FencePhase::Sent { input_bytes: unparsed() },
            output_bytes => FencePhase::Sending { output_bytes },
        };
    }

    /// Whether all requests that had arrived before the error `LOADING` have got it, too.
    #[inline]
    pub(crate) fn has_refused_all(&self) -> bool {
        self.phase == FencePhase::Sent { input_bytes: 0 } && self.error_for_all().is_some()
    }

    /// Records that `count` bytes of input were parsed. To be called before their request is handled.
    #[inline]
    pub(crate) fn note_parsed(&mut self, count: usize) {
        let FencePhase::Sent { input_bytes } = self.phase else { return };

        if input_bytes == 0 {
            self.phase = FencePhase::Down;
            self.stopped = None;
        } else {
            self.phase = FencePhase::Sent { input_bytes: input_bytes.saturating_sub(count) };
        }
    }
}
