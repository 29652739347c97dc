//! The latency of the batches of a connection, for the statistics and the slow log.

use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Command, Flags, SharedStatistics, SlowCommand, Special, Statistics, Words};
use quorate_wire::resp::{Bounds, RequestParser, Step};

use super::Client;

/// The times of a connection.
#[derive(Debug)]
pub(crate) struct Timing {
    pub(crate) connected_at: Instant,
    /// When its last command was handled.
    pub(crate) last_active: Instant,
    /// The batch whose latency is measured, over all of its attempts.
    batch: Option<TimedBatch>,
    pub(super) first_command: FirstCommand,
}

#[derive(Clone, Copy, Debug)]
struct TimedBatch {
    began: Instant,
    is_write: bool,
}

/// The first counted command of the batch in progress, for the slow log.
#[derive(Debug)]
pub(super) enum FirstCommand {
    Unknown,
    /// It starts at this position in the input.
    At(usize),
    /// Its shortened words, because the input was freed.
    Copied(Vec<Vec<u8>>),
}

impl Timing {
    pub(super) fn new(now: Instant) -> Timing {
        Timing { connected_at: now, last_active: now, batch: None, first_command: FirstCommand::Unknown }
    }

    /// Starts to measure, unless an earlier attempt of the batch has done so.
    pub(super) fn begin(&mut self, now: Instant, is_write: bool) {
        self.batch.get_or_insert(TimedBatch { began: now, is_write });
    }

    /// Ends the measurement without a result. The wait of a blocked command is not its latency.
    pub(super) fn cancel(&mut self) {
        self.batch = None;
        self.first_command = FirstCommand::Unknown;
    }

    /// When the batch in progress began, unless it has blocked.
    pub(crate) fn began(&self) -> Option<Instant> {
        self.batch.map(|batch| batch.began)
    }

    /// Whether the batch in progress writes, and has not blocked.
    pub(crate) fn is_writing(&self) -> bool {
        self.batch.is_some_and(|batch| batch.is_write)
    }
}

impl Client {
    /// Adds the commands of a turn without a batch to the statistics.
    pub(crate) fn record_local_commands(&mut self, now: Now, bounds: &Bounds, statistics: &SharedStatistics) {
        if self.session.counts.total() > 0 {
            self.record(now, bounds, &mut statistics.borrow_mut());
        }
    }

    /// Adds the commands that were handled since the last call of this function to the statistics. If they
    /// were slow, also adds them to the slow log.
    pub(crate) fn record(&mut self, now: Now, bounds: &Bounds, statistics: &mut Statistics) {
        self.timing.last_active = now.monotonic;
        self.totals.commands += self.session.counts.total();
        let Some(TimedBatch { began, is_write }) = self.timing.batch.take() else {
            return statistics.record(now.monotonic, &mut self.session.counts, Span(0));
        };

        let latency = now.monotonic - began;
        statistics.record_latency(is_write, latency);
        if statistics.slow_log.is_slow(latency) {
            statistics.slow_log.add(self.describe_batch(now, latency, bounds));
        }

        statistics.latency_events.record("command", now.wall, latency);
        statistics.record(now.monotonic, &mut self.session.counts, latency);
    }

    /// The entry of the slow log for the batch that has just ended.
    fn describe_batch(&self, now: Now, duration: Span, bounds: &Bounds) -> SlowCommand {
        let mut words = self.first_words(bounds);
        let other_commands = self.session.counts.total().saturating_sub(1);
        if other_commands > 0 {
            words.push(format!("... ({other_commands} more commands)").into_bytes());
        }

        let client = self.settings();
        let address = client.address.to_string();
        SlowCommand { at: now.wall, duration, words, address, name: client.name.clone() }
    }

    /// The first command of the batch in progress, as the slow log shows it. Only its name if it has a
    /// password, or if the input does not contain it any more: nothing is read before all parts of a batch
    /// were executed, but a long input is freed after the first part.
    pub(super) fn first_words(&self, bounds: &Bounds) -> Vec<Vec<u8>> {
        let input = match &self.timing.first_command {
            FirstCommand::Copied(words) => return words.clone(),
            FirstCommand::At(start) if !self.input.is_discarded() => self.input.buffer.parsed_since(*start),
            FirstCommand::At(_) | FirstCommand::Unknown => &[],
        };

        let Some(command) = self.session.counts.first() else { return Vec::new() };
        shown_words(command, input, bounds)
            .unwrap_or_else(|| command.name.split('|').map(Into::into).collect())
    }
}

/// The shortened words of the request with this command at the beginning of `input`. `None` if they may
/// contain a password, or if the request is incomplete.
fn shown_words(command: &Command, input: &[u8], bounds: &Bounds) -> Option<Vec<Vec<u8>>> {
    let has_password = |it: &Command| it.flags.has(Flags::NO_AUTH) || it.flags.has(Flags::HAS_SECRETS);
    let mut parser = RequestParser::new();
    let Ok(Step { request: Some(request), .. }) = parser.parse(input, bounds) else { return None };

    // `ONCE token command ...` contains another command, which may have a password or be unknown.
    let is_secret = has_password(command)
        || command.is(Special::Once)
            && quorate_commands::find(&Words::new(request.iter().skip(2))).ok().is_none_or(has_password);
    (!is_secret).then(|| SlowCommand::shorten(request.iter()))
}
