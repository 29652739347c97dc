//! The slow log and the latency events of a node: commands and events that took long.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::time::{Span, WallClock};

/// Maximum number of words in an entry of the slow log, as in Redis: the name of the command and its
/// arguments.
const WORDS_MAX: usize = 32;

/// Maximum number of bytes of each word in the slow log, as in Redis.
const WORD_BYTES_MAX: usize = 128;

/// The slow log: commands that took long, the latest in front.
#[derive(Debug)]
pub struct SlowLog {
    /// Commands that took at least this long are added, in microseconds. Negative: no commands are added.
    pub(crate) slower_than: i64,
    /// Maximum number of entries. The oldest ones are removed.
    pub(crate) length_max: usize,
    /// The id of the next entry. Ids are consecutive, so the entries need not contain them.
    pub(crate) next_id: i64,
    pub(crate) entries: VecDeque<SlowCommand>,
}

/// Commands that a client has sent together and that took long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlowCommand {
    /// The time of the reply.
    pub at: WallClock,
    /// The time from the request to the reply.
    pub duration: Span,
    /// The words of the first command; see [`SlowCommand::shorten`].
    pub words: Vec<Vec<u8>>,
    /// The address of the client.
    pub address: String,
    /// The name that the client has chosen.
    pub name: Vec<u8>,
}

impl SlowCommand {
    /// Copies as much of a command as the slow log shows: long arguments are cut off, and arguments beyond
    /// the maximum number are omitted.
    pub fn shorten<'a>(words: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<Vec<u8>> {
        let cut = |word: &[u8]| match word.len().saturating_sub(WORD_BYTES_MAX) {
            0 => word.to_vec(),
            more => [&word[..WORD_BYTES_MAX], format!("... ({more} more bytes)").as_bytes()].concat(),
        };
        // If there are too many, the last word is the text that replaces the omitted ones.
        let kept = if words.len() > WORDS_MAX { WORDS_MAX - 1 } else { words.len() };
        let omitted = words.len() - kept;
        let note = (omitted > 0).then(|| format!("... ({omitted} more arguments)").into_bytes());
        words.take(kept).map(cut).chain(note).collect()
    }
}

impl Default for SlowLog {
    fn default() -> SlowLog {
        SlowLog { slower_than: 100_000, length_max: 128, next_id: 0, entries: VecDeque::new() }
    }
}

impl SlowLog {
    /// Whether commands that took this long belong in the slow log.
    pub fn is_slow(&self, duration: Span) -> bool {
        u64::try_from(self.slower_than).is_ok_and(|limit| duration.0 >= limit)
    }

    /// Adds an entry.
    pub fn add(&mut self, command: SlowCommand) {
        self.next_id += 1;
        self.entries.push_front(command);
        self.entries.truncate(self.length_max);
    }

    /// The entries, the latest in front.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &SlowCommand> {
        self.entries.iter()
    }
}

/// Maximum number of samples for each kind of event, as in Redis.
const SAMPLES_MAX: usize = 160;

/// Events that took long, for LATENCY: `command` for commands, and `aof-fsync-always` for writes to the log.
#[derive(Debug, Default)]
pub struct LatencyEvents {
    /// The shortest duration that is recorded, in milliseconds; 0: no event is recorded.
    pub(crate) threshold: u64,
    /// The durations by the name of the event.
    pub(crate) events: BTreeMap<&'static str, Samples>,
}

/// The durations of one kind of event.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// For each of the latest seconds with such an event: its Unix time in seconds, and the longest duration
    /// in milliseconds.
    pub(crate) latest: VecDeque<(u64, u64)>,
    /// The longest duration since the last LATENCY RESET, in milliseconds.
    pub(crate) max: u64,
}

impl LatencyEvents {
    /// Records the duration of an event, if it is long enough.
    pub fn record(&mut self, event: &'static str, now: WallClock, duration: Span) {
        let duration = duration.0 / 1_000;
        if self.threshold == 0 || duration < self.threshold {
            return;
        }
        let (samples, second) = (self.events.entry(event).or_default(), now.0 / 1_000);
        samples.max = samples.max.max(duration);
        match samples.latest.back_mut().filter(|(at, _)| *at == second) {
            Some((_, longest)) => *longest = duration.max(*longest),
            None => samples.latest.push_back((second, duration)),
        }
        if samples.latest.len() > SAMPLES_MAX {
            samples.latest.pop_front();
        }
    }
}
