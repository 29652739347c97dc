//! CLIENT PAUSE, CLIENT REPLY, MONITOR and HOTKEYS, applied to the requests and replies of one client.

use quorate_base::time::{Instant, Span};
use quorate_commands as commands;
use quorate_commands::{
    ClientState, Command, Flags, ListenerRole, Modes, NodeInfo, Pause, ReplyMode, Run, Special, Words,
};
use quorate_group::ClientBatch;
use quorate_wire::resp::Request;

use super::{Handled, Session};
use crate::monitors::write_line;

/// The most keys of one batch or transaction that HOTKEYS counts.
const SAMPLES_MAX: usize = 1_024;

/// What RESP adds to a short word of a request, in bytes.
const WORD_FRAME_BYTES: usize = 7;

impl Session {
    /// Handles a command while CLIENT PAUSE, CLIENT REPLY, MONITOR or HOTKEYS is in use. Defers the command
    /// during a pause. Otherwise passes it to [`Session::handle`], records it for MONITOR and HOTKEYS, and
    /// drops its reply if the client wants none.
    pub(super) fn handle_in_modes(
        &mut self,
        request: Request<'_>,
        node: &NodeInfo,
        batch: &mut ClientBatch,
        output: &mut Vec<u8>,
    ) -> Handled {
        let mode = self.state.reply_mode;
        let start = output.len();
        let words = Words::new(request.iter());
        let command = commands::find(&words).ok();

        if command.is_some_and(|command| self.is_paused(command, &words, node)) {
            return Handled::Deferred;
        }

        // CLIENT REPLY SKIP covers this one command. It ends before the command is handled.
        if mode == ReplyMode::SkipNext {
            // The command can be CLIENT REPLY SKIP again.
            self.state.reply_mode = ReplyMode::On;
        }

        let handled = self.handle(request, node, batch, output);
        if handled != Handled::Done {
            // The command comes again, so CLIENT REPLY SKIP still applies to it.
            self.state.reply_mode = mode;
            return handled;
        }

        // Only now, so that a deferred command is shown and counted once.
        if node.modes.is_monitored() && self.is_authenticated(node) {
            show(&words, &self.state, node);
        }
        if let Some(command) = command.filter(|command| command.uses_store() && self.is_authenticated(node)) {
            self.sample(command, &words, node);
        }

        // `mode` is from before the command. A queued reply is dropped later, in `write_wanted`.
        if mode != ReplyMode::On && !command.is_some_and(|command| always_replies(command, &words)) {
            output.truncate(start);
            if mode == ReplyMode::SkipNext && self.awaits_reply() {
                // The reply comes later. Until then, no other command is handled.
                self.state.reply_mode = mode;
                batch.is_complete = true;
            }
        }
        handled
    }

    /// Whether CLIENT PAUSE delays this command now.
    fn is_paused(&self, command: &'static Command, words: &[&[u8]], node: &NodeInfo) -> bool {
        let Some(pause) = node.modes.pause.get() else { return false };
        // A Sentinel listener is never paused, because libraries must still find the leader there.
        if self.state.role == ListenerRole::Sentinel {
            return false;
        }

        // A pause for writes also delays an EXEC whose transaction writes.
        let ends_writes = command.is(Special::Exec) && self.has_queued_writes();
        delays(pause, node.now, command, words, ends_writes)
    }

    /// Whether the transaction of the client may change something.
    fn has_queued_writes(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| !transaction.batch.is_read_only())
    }

    /// Whether the reply to a command comes from the store, or from the other connections of this node.
    pub(crate) fn awaits_reply(&self) -> bool {
        !self.queue.is_empty() || self.clients_request.is_some()
    }

    /// Whether the command is CLIENT REPLY ON, and replies are already on.
    pub(super) fn keeps_replies_on(&self, command: &Command, words: &[&[u8]]) -> bool {
        command.flags.has(Flags::SETS_REPLY_MODE)
            && words[2].eq_ignore_ascii_case(b"on")
            && self.state.reply_mode == ReplyMode::On
    }

    /// Remembers the keys of a command, if HOTKEYS counts it.
    fn sample(&mut self, command: &Command, words: &[&[u8]], node: &NodeInfo) {
        let mut hot_keys = node.modes.hot_keys.borrow_mut();
        if !hot_keys.as_mut().is_some_and(|hot_keys| hot_keys.samples_next(node.now)) {
            return;
        }
        let keys = command.find_keys(words).unwrap_or_default();
        let bytes = words.iter().map(|word| word.len() + WORD_FRAME_BYTES).sum::<usize>() / keys.len().max(1);
        let valid = keys.iter().filter_map(|(key, _)| commands::to_key(key).ok());
        let room = SAMPLES_MAX.saturating_sub(self.samples.len());
        self.samples.extend(valid.take(room).map(|key| (key, bytes)));
    }

    /// Whether HOTKEYS counts a command that has had no reply so far.
    pub(crate) fn has_samples(&self) -> bool {
        !self.samples.is_empty()
    }

    /// Divides the latency of a batch and the size of its replies equally among its keys.
    pub(crate) fn count_samples(&mut self, modes: &Modes, latency: Span, reply_bytes: usize) {
        let samples = std::mem::take(&mut self.samples);
        let count = samples.len();
        if let Some(hot_keys) = &mut *modes.hot_keys.borrow_mut() {
            for (key, bytes) in samples {
                hot_keys.add(key, [latency.0 / count as u64, (bytes + reply_bytes / count) as u64]);
            }
        }
    }
}

/// Whether a command gets a reply even if the client has chosen to get none: those that end this state, and
/// those whose replies have the form of messages.
fn always_replies(command: &Command, words: &[&[u8]]) -> bool {
    match command.run {
        _ if command.is(Special::Reset) => true,
        Run::Subscription(_) if command.flags.has(Flags::SETS_REPLY_MODE) => {
            words[2].eq_ignore_ascii_case(b"on")
        }
        Run::Subscription(_) => command.flags.has(Flags::PUBSUB),
        _ => false,
    }
}

/// Whether a command has to wait for the end of a pause. `writes_at_end` says whether the command is an EXEC
/// whose transaction may change something.
fn delays(pause: Pause, now: Instant, command: &Command, words: &[&[u8]], writes_at_end: bool) -> bool {
    // As in Redis, users and stored scripts do not count as data.
    let is_write = |command: &Command| {
        (command.is_write() || command.is(Special::Migrate))
            && !matches!(command.run, Run::WriteUsers(_))
            && !command.flags.has(Flags::CHANGES_NO_DATA)
    };
    let is_once = || command.is(Special::Once) && commands::find(&words[2..]).is_ok_and(is_write);
    now < pause.until && (!pause.is_for_writes || is_write(command) || writes_at_end || is_once())
}

/// Adds the line for MONITOR about a command that a client has sent. Administrative commands are not shown,
/// because they can contain passwords, and the passwords of AUTH, HELLO and MIGRATE are hidden.
///
/// `lines` collects the output of one turn. Once it exceeds the limit `bytes_max`, no line is added. The node
/// later notices the excess, and disconnects the clients that have sent MONITOR, because they would miss
/// lines.
fn show(words: &[&[u8]], client: &ClientState, node: &NodeInfo) {
    let mut lines = node.modes.lines.borrow_mut();
    let Ok(command) = commands::find(words) else { return };
    // With `ONCE token command`, the inner command decides what is hidden.
    let inner = if command.is(Special::Once) { commands::find(&words[2..]).ok() } else { Some(command) };
    let is_shown = |it: &&Command| !it.flags.has(Flags::ADMIN) && lines.len() <= node.modes.bytes_max;
    let Some(inner) = inner.filter(is_shown) else { return };

    // All words from this position on are hidden.
    let first_secret = match inner.run {
        Run::Special(Special::Auth) => Some(1),
        Run::Special(Special::Migrate) => commands::first_migrate_secret(words),
        Run::Special(Special::Hello) => {
            words.iter().position(|word| word.eq_ignore_ascii_case(b"auth")).map(|at| at + 1)
        }
        _ => None,
    };

    // The address of a Unix socket is stored as `path:0`.
    let address = match client.address.strip_suffix(":0") {
        Some(path) => format!("unix:{path}"),
        None => client.address.to_string(),
    };

    let shown = words.iter().enumerate().map(|(index, word)| {
        if first_secret.is_some_and(|first| index >= first) { &b"(redacted)"[..] } else { word }
    });
    write_line(node.clock.microseconds, client.database, &address, shown, &mut lines);
}
