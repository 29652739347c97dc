//! What a node remembers about the execution of log entries when its process ends (R33).
//!
//! An entry can end the process without a warning, for example by using all memory. The journal is one small
//! record that answers two questions after that:
//!
//! * **At which entry did the process end?** The entry is in the log at the next start. So only entries from
//!   before the start are *watched*: the record names each before it is executed. After two deaths at the
//!   same entry, the next process refuses it. The one after that tries again, since it may have more memory.
//! * **Can a client have seen the result of that entry?** The record has the last executed entry, and is
//!   written before the output of the turn leaves. It is never synced, so this only counts within the same
//!   [`CacheId`]. Otherwise every entry in the log may have been executed, and so may those that were
//!   committed before the start: a node executes them without waiting for its disk (R34).

use std::fmt::Debug;
use std::num::NonZeroU64;
use std::ops::Range;

use quorate_base::codec;
use quorate_raft::Index;
use quorate_store::{ClusterVersion, Rule};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// After this many deaths at an entry, it is refused.
const DEATHS_MAX: u8 = 2;

/// Number of entries at the end of the log that a replay watches.
/// After an interrupted replay, it watches all.
const WATCHED_ENTRIES: u64 = 1_000;

/// The last executed entry, while nothing is known about it.
const UNKNOWN: Index = Index(u64::MAX);

/// The cause of the failure at an entry that is refused.
pub const FATAL_ENTRY: &str = "the process has repeatedly ended at it, perhaps for lack of memory";

/// Where a journal is stored.
pub trait JournalFile: Debug + Send + Sync {
    /// Overwrites the record, which always has the same length, or removes it.
    ///
    /// # Errors
    ///
    /// If the old record may remain.
    fn write(&mut self, record: &[u8]) -> Result<(), String>;
}

/// Identifies a file in the cache of the operating system. While it stays the same, no write was lost.
pub type CacheId = NonZeroU64;

/// The program that executes entries.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Executor {
    /// A node.
    #[default]
    Node = 1,
    /// `quorate recover`.
    Recovery = 2,
}

/// The content of the file. In all fields, 0 stands for none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Record {
    /// The [`CacheId`] within which `executed` is valid.
    cache: u64,
    /// No result of a later entry has left this node.
    executed: Index,
    /// The watched entry that is being executed.
    running: Index,
    /// The entry at which the last processes have ended, and their number.
    suspect: Index,
    deaths: u8,
    /// The [`Executor`] that has refused the suspect since the last death.
    refused_by: u8,
    is_replaying: bool,
}

impl Record {
    fn decode(bytes: &[u8]) -> Option<Record> {
        let (content, checksum) = bytes.split_last_chunk()?;
        codec::decode(content).ok().filter(|_| xxh3_64(content).to_le_bytes() == *checksum)
    }

    /// This record after the entries up to `applied` have not ended the process.
    fn after(mut self, applied: Index) -> Record {
        if self.running <= applied {
            self.running = Index(0);
        }
        if self.suspect <= applied {
            self.suspect = Index(0);
            self.deaths = 0;
            self.refused_by = 0;
        }
        self
    }
}

/// The journal of a process. The default has no file, and knows only about this process.
#[derive(Debug, Default)]
pub struct Journal {
    file: Option<Box<dyn JournalFile>>,
    cache: Option<CacheId>,
    executor: Executor,
    record: Record,
    /// The entries that the record names before they are executed.
    watched: Range<Index>,
    /// The entry that this process does not execute.
    refused: Option<Index>,
    /// The encoded record, kept for its memory.
    buffer: Vec<u8>,
    error: Option<String>,
}

impl Journal {
    /// Continues the journal of earlier processes. `content` is that of the file, and may be damaged.
    pub fn open(
        file: Box<dyn JournalFile>,
        content: &[u8],
        cache: Option<CacheId>,
        executor: Executor,
    ) -> Journal {
        let mut record = Record::decode(content).unwrap_or_default();
        if cache.is_none_or(|cache| cache.get() != record.cache) {
            record.cache = 0;
        }
        if record.running != Index(0) {
            let earlier = if record.running == record.suspect { record.deaths } else { 0 };
            let deaths = earlier.saturating_add(1);
            record = Record { suspect: record.running, running: Index(0), deaths, refused_by: 0, ..record };
        }
        let is_refused = record.deaths >= DEATHS_MAX && record.refused_by != executor as u8;
        let refused = is_refused.then_some(record.suspect);
        Journal { file: Some(file), cache, executor, record, refused, ..Journal::default() }
    }

    /// Called before entries from the disk are executed. `last` is the end of the log.
    pub fn begin_replay(&mut self, last: Index) {
        if self.file.is_none() {
            return;
        }
        let Record { cache, executed, is_replaying, .. } = self.record;
        let first = if is_replaying { 0 } else { last.0.saturating_sub(WATCHED_ENTRIES) };
        self.watched = Index(first)..last.next();
        // A node executes nothing before it has an entry on its disk.
        let in_doubt = if last == Index(0) { last } else { UNKNOWN };
        let executed = if cache == 0 { in_doubt } else { executed };
        self.store(Record { executed, is_replaying: true, ..self.record });
    }

    /// Called after that. All remaining entries from the disk are watched.
    pub fn end_replay(&mut self) {
        self.watched.start = Index(0);
        self.store(Record { running: Index(0), is_replaying: false, ..self.record });
    }

    /// Called when it is known that no earlier process has executed an entry after this one.
    pub(super) fn limit_doubt(&mut self, executed: Index) {
        if self.record.executed == UNKNOWN {
            self.store(Record { executed, ..self.record });
        }
    }

    /// Called before an entry is executed.
    ///
    /// # Errors
    ///
    /// [`FATAL_ENTRY`], if it must not be executed.
    #[inline]
    pub fn begin_entry(&mut self, index: Index) -> Result<(), String> {
        let is_watched = self.watched.contains(&index) || index == self.record.suspect;
        if !is_watched && self.record.running == Index(0) {
            return Ok(());
        }
        let record = self.record.after(index.previous());
        if self.refused == Some(index) {
            self.store(Record { refused_by: self.executor as u8, ..record });
            return Err(FATAL_ENTRY.to_owned());
        }
        self.store(Record { running: if is_watched { index } else { Index(0) }, ..record });
        Ok(())
    }

    /// Called when the present entry is given up: it has caused a panic, or the node shuts down.
    pub fn cancel_entry(&mut self) {
        self.store(Record { running: Index(0), ..self.record });
    }

    /// Called before any result of the entries up to `applied` leaves the node.
    pub(super) fn record_executed(&mut self, applied: Index, version: ClusterVersion) {
        // Until then, an earlier release can use the data directory, and would not update the record.
        let cache = self.cache.filter(|_| version.has(Rule::ExecutionJournal));
        let cache = cache.map_or(self.record.cache, CacheId::get);
        self.store(Record {
            cache,
            executed: self.record.executed.max(applied),
            ..self.record.after(applied)
        });
    }

    /// Whether this process or an earlier one may have executed an entry to its end.
    pub fn may_have_executed(&self, index: Index) -> bool {
        index <= self.record.executed
    }

    /// Why the file is outdated. Then the node must end before it sends anything.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    fn store(&mut self, record: Record) {
        let has_changed = std::mem::replace(&mut self.record, record) != record;
        let Some(file) = self.file.as_mut().filter(|_| has_changed || self.buffer.is_empty()) else { return };
        self.buffer.clear();
        codec::encode_into(&record, &mut self.buffer);
        self.buffer.extend(xxh3_64(&self.buffer).to_le_bytes());
        if let Err(error) = file.write(&self.buffer) {
            self.error = Some(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl JournalFile for () {
        fn write(&mut self, _: &[u8]) -> Result<(), String> {
            Ok(())
        }
    }

    /// The next process, whose log ends at `last`.
    fn restart(previous: &Journal, cache: u64, last: u64) -> Journal {
        let mut journal = Journal::open(Box::new(()), &previous.buffer, CacheId::new(cache), Executor::Node);
        journal.begin_replay(Index(last));
        journal.limit_doubt(Index(last));
        assert_eq!(journal.buffer.len(), 43);
        journal
    }

    /// Which of these starts refuse the entry at which they would die.
    fn refusals<const N: usize>(last: u64, deaths: [u64; N]) -> [u8; N] {
        let mut journal = Journal::default();
        deaths.map(|fatal| {
            journal = restart(&journal, 1, last);
            (1..=fatal).any(|index| journal.begin_entry(Index(index)).is_err()).into()
        })
    }

    #[test]
    fn only_repeated_deaths_at_one_entry_count_and_the_next_start_tries_again() {
        assert_eq!(refusals(9, [5; 5]), [0, 0, 1, 0, 1]);
        assert_eq!(refusals(9_000, [5; 4]), [0, 0, 0, 1], "the first replay does not watch it");
        assert_eq!(refusals(9, [5, 6, 5, 6, 5]), [0; 5]);
        assert_eq!(refusals(9, [10; 4]), [0; 4], "entry 9 has ended");
    }

    #[test]
    fn after_a_power_cut_entries_beyond_the_log_may_have_been_executed() {
        let mut journal = Journal::open(Box::new(()), &[], CacheId::new(1), Executor::Node);
        journal.begin_replay(Index(9));
        journal.record_executed(Index(3), ClusterVersion::V7);
        assert!(journal.may_have_executed(Index(500)));
        let journal = restart(&journal, 1, 12);
        assert_eq!([12, 13].map(|index| journal.may_have_executed(Index(index))), [true, false]);
    }

    #[test]
    fn without_a_reliable_record_every_entry_may_have_been_executed() {
        let after = |version| {
            let mut journal = restart(&Journal::default(), 1, 0);
            journal.record_executed(Index(4), version);
            journal
        };
        let executed =
            |journal: &Journal| (1..).take_while(|it| journal.may_have_executed(Index(*it))).count();
        let mut current = after(ClusterVersion::V7);
        assert_eq!([1, 2, 0].map(|cache| executed(&restart(&current, cache, 9))), [4, 9, 9]);
        assert_eq!(executed(&restart(&after(ClusterVersion::V6), 1, 9)), 9);
        let mut rebooted = restart(&current, 2, 9);
        rebooted.record_executed(Index(2), ClusterVersion::V7);
        assert_eq!(executed(&restart(&rebooted, 2, 12)), 9, "the doubt remains");
        current.buffer[8] ^= 4;
        assert_eq!(executed(&restart(&current, 1, 9)), 9);
    }
}
