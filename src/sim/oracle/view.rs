//! The oracle's representation of a log: for each entry its term, and a hash of the log up to this entry.

use std::collections::VecDeque;

use quorate_raft::{HardState, Index, LogStart, LogWrite, Position, Term, WriteSequence};

/// An entry in the chain of hashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Link {
    /// The term of the entry.
    pub(super) term: Term,
    /// The hash of the log up to and including this entry.
    pub(super) hash: u64,
}

/// The contents of a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LogView {
    pub(super) hard: HardState,
    /// The last entry before those in `links`. A snapshot contains the log up to this entry.
    pub(super) start: Position,
    /// The hash of the log up to `start`.
    start_hash: u64,
    /// The entries after `start`.
    links: VecDeque<Link>,
}

/// A log write that is not durable yet.
#[derive(Clone, Debug)]
pub(super) struct PendingWrite {
    pub(super) sequence: WriteSequence,
    pub(super) steps: Vec<Step>,
}

/// A part of a write. A power failure can separate the parts.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// A new start of the log after a snapshot, with the hash of all entries before it.
    Start(Option<HardState>, LogStart, u64),
    /// The hard state that is written before a new start.
    Hard(HardState),
    /// Hard state and entries in one record.
    Append(Option<HardState>, Option<(Index, Vec<Link>)>),
}

impl PendingWrite {
    /// Divides a write into records, like the log writer. `start_hash` is the hash of the log up to the new
    /// start, if the write has one.
    pub(super) fn new(write: &LogWrite, start_hash: u64, links: Option<(Index, Vec<Link>)>) -> PendingWrite {
        let steps = match write.start {
            None => vec![Step::Append(write.hard_state, links)],
            Some(start) => {
                let hard = write.hard_state.map(Step::Hard);
                let append = links.map(|links| Step::Append(None, Some(links)));
                let start = Step::Start(write.hard_state, start, start_hash);
                hard.into_iter().chain([start]).chain(append).collect()
            }
        };
        PendingWrite { sequence: write.sequence, steps }
    }
}

impl LogView {
    /// An empty log with this start.
    pub(super) fn new(hard: HardState, start: Position, start_hash: u64) -> LogView {
        LogView { hard, start, start_hash, links: VecDeque::new() }
    }

    pub(super) fn last(&self) -> Position {
        let index = Index(self.start.index.0 + self.links.len() as u64);
        Position { index, term: self.links.back().map_or(self.start.term, |link| link.term) }
    }

    pub(super) fn last_hash(&self) -> u64 {
        self.links.back().map_or(self.start_hash, |link| link.hash)
    }

    /// The place of an entry in `links`; `None` if the entry is before the start of the log.
    fn slot(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.start.index.0 + 1)?).ok()
    }

    /// The hash up to an index that is not before the start of the log.
    pub(super) fn hash_at(&self, index: Index) -> Option<u64> {
        if index == self.start.index {
            return Some(self.start_hash);
        }
        self.links.get(self.slot(index)?).map(|link| link.hash)
    }

    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        self.links.get(self.slot(index)?).map(|link| link.term)
    }

    /// Whether the log up to this index has this hash. Also true for an index before the start of the log,
    /// because the snapshot contains the entry.
    pub(super) fn holds(&self, index: Index, hash: u64) -> bool {
        index < self.start.index || self.hash_at(index) == Some(hash)
    }

    pub(super) fn push(&mut self, link: Link) {
        self.links.push_back(link);
    }

    /// Removes all entries from an index on.
    pub(super) fn truncate(&mut self, first: Index) {
        let kept = self.slot(first).unwrap_or(0);
        self.links.truncate(kept);
    }

    /// Moves the start of the log after a snapshot was stored. Entries after the snapshot are kept if
    /// `start.keeps_tail` is set; otherwise the snapshot replaces the whole log. `hash` is that of the log up
    /// to the end of the snapshot.
    pub(super) fn set_start(&mut self, start: LogStart, hash: u64) {
        let LogStart { after, keeps_tail } = start;
        let removed = after.index.0.saturating_sub(self.start.index.0);
        let removed = usize::try_from(removed).unwrap_or(usize::MAX);
        if keeps_tail && removed <= self.links.len() {
            self.links.drain(..removed);
        } else {
            self.links.clear();
        }
        (self.start, self.start_hash) = (after, hash);
    }

    /// Applies a part of a write that has reached the disk.
    pub(super) fn apply(&mut self, step: &Step) {
        match step {
            Step::Hard(hard) => self.hard = *hard,
            Step::Start(hard, start, hash) => {
                self.hard = hard.unwrap_or(self.hard);
                self.set_start(*start, *hash);
            }
            Step::Append(hard, entries) => {
                self.hard = hard.unwrap_or(self.hard);
                if let Some((first, links)) = entries {
                    self.truncate(*first);
                    self.links.extend(links.iter().copied());
                }
            }
        }
    }

    /// The log after recovery with this snapshot. If the log does not contain the last entry of the snapshot,
    /// the result is an empty log that starts after the snapshot.
    pub(super) fn with_snapshot(&self, snapshot: Position, hash: u64) -> LogView {
        if self.term_at(snapshot.index) == Some(snapshot.term) {
            return self.clone();
        }
        // The node must know the snapshot's term, in which it has not voted.
        let is_later_term = self.hard.term < snapshot.term;
        let hard = if is_later_term { HardState { term: snapshot.term, vote: None } } else { self.hard };
        LogView::new(hard, snapshot, hash)
    }
}
