//! Remembers which keys the commands of a batch read, until their replies have arrived.
//!
//! The batch itself goes to the log or to the leader, and a reply does not name its command. So this keeps a
//! hash of each key. Two keys with the same hash only cause a needless error.

use quorate_base::limits::{KEY_BYTES_MAX, KEYS_PER_COMMAND_MAX};
use quorate_commands::{Command, Refusal, visit_sources};
use quorate_store::{Database, Key, Value};

/// An empty list keeps its memory for this many keys: enough for a usual pipeline.
const KEPT_KEYS: usize = 64;

/// Few keys are longer than this, in bytes.
const USUAL_KEY_BYTES: usize = 256;

/// Stands for a key in a database.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    #[inline]
    pub(crate) fn new(database: Database, key: &[u8]) -> KeyHash {
        KeyHash(Key::hash_of(key) ^ u32::from(database.number()))
    }
}

/// What a command has read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    Key(KeyHash),
    /// More keys than are remembered.
    AnyKey,
}

/// The sources of the batch in progress. A command is identified by its position in the whole batch, also if
/// that is executed in parts.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// In the order of the commands.
    all: Vec<(usize, Source)>,
    /// The commands with sources that also carry large values. If they lack memory, that is not the fault of
    /// their results.
    large_writes: Vec<usize>,
    /// The number of commands that have their replies.
    answered: usize,
}

impl Sources {
    /// Adds the sources of the command at this position, or of one command of that transaction.
    #[inline]
    pub(crate) fn add(&mut self, position: usize, database: Database, command: &Command, words: &[&[u8]]) {
        visit_sources(command, words, |key| {
            if self.all.len() < KEYS_PER_COMMAND_MAX {
                self.all.push((position, Source::Key(KeyHash::new(database, key))));
            } else if self.all.last() != Some(&(position, Source::AnyKey)) {
                self.all.push((position, Source::AnyKey));
            }
        });
    }

    /// Records the size of the write at this position, in bytes, after its sources were added.
    #[inline]
    pub(crate) fn note_write(&mut self, position: usize, bytes: usize) {
        // A write such as SUNIONSTORE can be long without any value, so its keys do not count.
        if bytes > KEY_BYTES_MAX && bytes > KEY_BYTES_MAX + USUAL_KEY_BYTES * self.of(position).count() {
            self.large_writes.push(position);
        }
    }

    /// Takes the next reply. Returns the sources of its command if its result has not fit.
    #[inline]
    pub(crate) fn take_reply(&mut self, reply: &Value) -> Option<impl Iterator<Item = Source>> {
        let position = self.answered;
        self.answered += 1;

        let Value::Error(error) = reply else { return None };
        let lacks_memory = Refusal::is_for_memory(error) && !self.large_writes.contains(&position);
        (lacks_memory || Refusal::is_for_reply(error)).then(|| self.of(position))
    }

    fn of(&self, position: usize) -> impl Iterator<Item = Source> {
        let first = self.all.partition_point(|(at, _)| *at < position);
        self.all[first..].iter().take_while(move |(at, _)| *at == position).map(|(_, source)| *source)
    }

    /// All commands have their replies.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.all.clear();
        self.all.shrink_to(KEPT_KEYS);
        self.large_writes.clear();
        self.answered = 0;
    }

    /// The memory for the keys of the batch, in bytes.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&*self.all)
    }
}
