//! The replicated log in memory, and which part of it is on disk.
//!
//! Entries are written to disk in batches, which are confirmed by sequence number. While a write is in
//! progress, another leader can replace its entries. So the log remembers how many entries of each pending
//! write are still valid, and only these become durable when the write completes (R2; etcd describes this as
//! the ABA problem of asynchronous storage writes).
//!
//! Only the end of the log is in memory. Applied and durable entries can be discarded ([`Log::compact`]).
//! Followers that need discarded entries receive them from the log files, or a snapshot.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};

use super::effects::{LogAppend, WriteAck};
use super::types::{Entry, Index, Position, Term, WriteSequence};

/// The entries after `start`, with non-decreasing terms.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The position of the last discarded entry.
    start: Position,
    entries: VecDeque<Entry>,
    /// The size of `entries`, in bytes.
    bytes: usize,
    /// The last entry that was submitted to the log writer.
    submitted: Index,
    /// The last entry that is on disk.
    durable: Index,
    /// Pending writes, oldest first.
    writes: VecDeque<PendingWrite>,
    /// The size of their entries, in bytes.
    pending_bytes: usize,
    /// The latest submitted write.
    last_write: WriteSequence,
    /// The latest write that is on disk.
    last_confirmed: WriteSequence,
}

/// The result of [`Log::splice`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Splice {
    /// The log matches the leader's up to this index.
    pub(super) matched_to: Index,
    /// The first entry that was added or replaced.
    pub(super) changed_from: Option<Index>,
}

/// A write that is in progress.
#[derive(Debug)]
struct PendingWrite {
    sequence: WriteSequence,
    /// The last entry of this write that was not replaced since.
    last: Index,
    /// When even a slow disk should have completed this write and the pending ones before it; see
    /// [`BYTES_PER_MICROSECOND`]. The write timeout starts at this time (R8).
    expected_by: Instant,
    bytes: usize,
}

/// A disk that writes large entries more slowly than this counts as stalled: 10 MB per second.
const BYTES_PER_MICROSECOND: usize = 10;

/// How many entries one call of [`Log::compact`] discards at most, so that it takes less than a millisecond.
const DISCARDED_PER_CALL_MAX: usize = 4 << 10;

impl Log {
    /// A log that was read from disk.
    pub(super) fn recovered(start: Position, entries: Vec<Entry>) -> Log {
        assert!(entries.is_sorted_by_key(|entry| entry.term), "terms in a log never decrease (S15)");
        assert!(
            entries.first().is_none_or(|entry| entry.term >= start.term),
            "no entry has a lower term than the start of the log (S15)"
        );
        let bytes = entries.iter().map(Entry::size).sum();
        let mut log = Log { start, entries: entries.into(), bytes, ..Log::default() };
        log.submitted = log.last().index;
        log.durable = log.submitted;
        log
    }

    /// The position before the first entry in memory.
    pub(super) fn start(&self) -> Position {
        self.start
    }

    #[inline]
    pub(super) fn last(&self) -> Position {
        let index = Index(self.start.index.0 + self.entries.len() as u64);
        Position { index, term: self.entries.back().map_or(self.start.term, |entry| entry.term) }
    }

    /// The position at `index`, if it is between `start` and `last`, both included.
    pub(super) fn position(&self, index: Index) -> Option<Position> {
        if index == self.start.index {
            return Some(self.start);
        }
        self.entry(index).map(|entry| Position { index, term: entry.term })
    }

    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset(index)?)
    }

    /// The offset of an entry in `entries`; it can be beyond their end. `None`: the entry was discarded.
    fn offset(&self, index: Index) -> Option<usize> {
        let distance = index.0.checked_sub(self.start.index.0 + 1)?;
        Some(usize::try_from(distance).expect("the log fits in memory"))
    }

    /// The size of the entries in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        self.bytes
    }

    pub(super) fn durable(&self) -> Index {
        self.durable
    }

    /// Appends an entry in memory, and returns its position.
    pub(super) fn push(&mut self, entry: Entry) -> Position {
        assert!(entry.term >= self.last().term, "terms in a log never decrease (S15)");
        self.bytes += entry.size();
        self.entries.push_back(entry);
        self.last()
    }

    /// Appends a leader's entries after `previous`, which must match.
    ///
    /// Existing entries are skipped, and the log is truncated only at the first conflict: a short, old or
    /// late message never removes entries (R4). Panics if a committed entry would be replaced.
    pub(super) fn splice(&mut self, previous: Index, mut entries: Vec<Entry>, commit: Index) -> Splice {
        let matched_to = Index(previous.0 + entries.len() as u64);
        let pairs = self.suffix(previous.next()).zip(&entries);
        let existing_count = pairs.take_while(|(existing, entry)| existing.term == entry.term).count();
        if existing_count == entries.len() {
            return Splice { matched_to, changed_from: None };
        }

        let first = Index(previous.0 + existing_count as u64).next();
        if first <= self.last().index {
            self.truncate(first, commit);
        }
        entries.drain(..existing_count);
        self.extend(entries);
        Splice { matched_to, changed_from: Some(first) }
    }

    /// Like [`Log::push`] for each entry, but moves all of them at once.
    fn extend(&mut self, entries: Vec<Entry>) {
        let mut term = self.last().term;
        for entry in &entries {
            assert!(entry.term >= term, "terms in a log never decrease (S15)");
            term = entry.term;
            self.bytes += entry.size();
        }
        self.entries.extend(entries);
    }

    /// Removes the entries from `from` on, which conflict with those of the leader.
    fn truncate(&mut self, from: Index, commit: Index) {
        assert!(from > commit, "a leader would replace the committed entry {} (S14)", from.0);
        let offset = self.offset(from).expect("discarded entries are committed (S14)");
        self.bytes -= self.entries.drain(offset..).map(|entry| entry.size()).sum::<usize>();
        let last_kept = from.previous();
        self.submitted = self.submitted.min(last_kept);
        self.durable = self.durable.min(last_kept);
        for write in &mut self.writes {
            write.last = write.last.min(last_kept);
        }
    }

    /// Discards the oldest entries until the rest fits into `bytes_max`, but only applied ones, and not too
    /// many in one call.
    pub(super) fn compact(&mut self, applied: Index, bytes_max: usize) {
        assert!(applied <= self.durable, "only durable entries can be discarded");
        for _ in 0..DISCARDED_PER_CALL_MAX {
            if self.bytes <= bytes_max || self.start.index >= applied {
                break;
            }
            let entry = self.entries.pop_front().expect("applied entries are in the log");
            self.bytes -= entry.size();
            self.start = Position { index: self.start.index.next(), term: entry.term };
        }
        let room = self.entries.capacity() / 4;
        if room > self.entries.len().max(DISCARDED_PER_CALL_MAX) {
            self.entries.shrink_to(room);
        }
    }

    /// Replaces the entries up to `position` by a snapshot. Later entries remain if the log contains
    /// `position`; otherwise they conflict with the snapshot (R15). They are also removed if the entry at
    /// `position` was not submitted to the log writer, because the log files would have a gap. Returns
    /// whether later entries remain.
    pub(super) fn restore_snapshot(&mut self, position: Position) -> bool {
        let keeps_tail = self.position(position.index) == Some(position) && position.index <= self.submitted;
        let removed_count =
            if keeps_tail { self.offset(position.index.next()) } else { Some(self.entries.len()) };
        let removed_count = removed_count.expect("the snapshot is newer than the discarded entries");
        self.bytes -= self.entries.drain(..removed_count).map(|entry| entry.size()).sum::<usize>();
        self.start = position;
        for write in &mut self.writes {
            // The removed entries must not become durable when their write completes.
            write.last = if keeps_tail { write.last } else { position.index };
        }
        // The snapshot is on disk, so all entries up to `position` are durable.
        self.submitted = if keeps_tail { self.submitted.max(position.index) } else { position.index };
        self.durable = if keeps_tail { self.durable.max(position.index) } else { position.index };
        keeps_tail
    }

    /// Consecutive entries from `first` on, up to `bytes_max` in total, but at least one if there is any.
    pub(super) fn slice(&self, first: Index, bytes_max: usize) -> Vec<Entry> {
        self.suffix(first).take(self.count_fitting(first, bytes_max)).cloned().collect()
    }

    /// Whether one append can hold all entries from `first` on: they fit into `bytes_max`, or there is only
    /// one.
    pub(super) fn fits_one_append(&self, first: Index, bytes_max: usize) -> bool {
        self.count_fitting(first, bytes_max) == self.suffix(first).len()
    }

    /// The size of the entries after `from`, up to and including `to`.
    pub(super) fn bytes(&self, from: Index, to: Index) -> usize {
        let count = usize::try_from(to.0 - from.0).expect("the log fits in memory");
        self.suffix(from.next()).take(count).map(Entry::size).sum()
    }

    /// The entries from `first` on; none if the log ends before `first`. Must not be called for entries that
    /// were already discarded from memory.
    pub(super) fn suffix(&self, first: Index) -> impl ExactSizeIterator<Item = &Entry> {
        let offset = self.offset(first).expect("the entry was not discarded");
        self.entries.range(offset.min(self.entries.len())..)
    }

    /// The number of entries from `first` on that fit into `bytes_max`, but at least one if there is any.
    fn count_fitting(&self, first: Index, bytes_max: usize) -> usize {
        if self.bytes <= bytes_max {
            // The whole log in memory fits, so the entries need not be measured.
            return self.suffix(first).len();
        }

        let mut bytes = 0;
        let fitting = self.suffix(first).take_while(|entry| {
            let fits = bytes == 0 || bytes + entry.size() <= bytes_max;
            bytes += entry.size();
            fits
        });
        fitting.count()
    }

    /// The last position where this log can match another log that has `term` at `index`: the last position
    /// at or before `index` whose term is at most `term`. With this position, the leader finds the conflict
    /// in one message per term instead of one per entry (end of 5.3). `None`: that position was discarded.
    pub(super) fn find_conflict_by_term(&self, index: Index, term: Term) -> Option<Position> {
        let count_to_index = self.offset(index.next())?.min(self.entries.len());
        // Terms do not decrease, so binary search works.
        let count_to_term = self.entries.partition_point(|entry| entry.term <= term);
        let found = self.position(Index(self.start.index.0 + count_to_index.min(count_to_term) as u64));
        found.filter(|position| position.term <= term)
    }

    /// Creates a log write with all entries that were not submitted to the disk yet. Returns its sequence
    /// number, and the entries if there are any. `commit` is stored with them, so that a restarted node can
    /// apply them without a leader.
    ///
    /// Also records `expected_by`: when even a slow disk, with `BYTES_PER_MICROSECOND`, should have completed
    /// the write. The timeout for a stalled disk only begins then (R8).
    pub(super) fn start_write(&mut self, now: Instant, commit: Index) -> (WriteSequence, Option<LogAppend>) {
        let first = self.submitted.next();
        let entries: Vec<Entry> = self.suffix(first).cloned().collect();
        let append = (!entries.is_empty()).then_some(LogAppend { first, entries, commit });
        self.submitted = self.last().index;
        self.last_write = self.last_write.next();

        let bytes = append.iter().flat_map(|append| &append.entries).map(Entry::size).sum::<usize>();
        let write_time = Span((bytes / BYTES_PER_MICROSECOND) as u64);
        // The disk does one write after the other, so this one begins when the earlier ones should have
        // ended. Their estimate also has the time for writes that a fast disk has long completed. So it is
        // capped at `latest`, when a slow disk that starts now would have written all pending bytes.
        let latest = now + Span((self.pending_bytes / BYTES_PER_MICROSECOND) as u64);
        let earlier_writes_end = self.writes.back().map_or(now, |write| write.expected_by.clamp(now, latest));

        self.writes.push_back(PendingWrite {
            sequence: self.last_write,
            last: self.submitted,
            expected_by: earlier_writes_end + write_time,
            bytes,
        });
        self.pending_bytes += bytes;
        (self.last_write, append)
    }

    /// Whether some entries were not submitted to the log writer.
    pub(super) fn has_unsubmitted(&self) -> bool {
        self.submitted < self.last().index
    }

    /// Whether a write is on disk.
    pub(super) fn is_confirmed(&self, write: WriteSequence) -> bool {
        write <= self.last_confirmed
    }

    /// When even a slow disk should have completed the oldest pending write. `None`: no write is pending.
    pub(super) fn oldest_write_expected_by(&self) -> Option<Instant> {
        self.writes.front().map(|write| write.expected_by)
    }

    /// The number of writes in progress.
    pub(super) fn pending_writes(&self) -> usize {
        self.writes.len()
    }

    /// The size of the entries in these writes, in bytes.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Whether a write is in progress.
    pub(super) fn has_pending_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Handles the completion of a write and all earlier ones.
    pub(super) fn confirm(&mut self, ack: WriteAck) {
        self.last_confirmed = self.last_confirmed.max(ack.0);
        while let Some(write) = self.writes.pop_front_if(|write| write.sequence <= ack.0) {
            self.durable = self.durable.max(write.last);
            self.pending_bytes -= write.bytes;
        }
        assert!(self.durable <= self.submitted, "only submitted entries can be durable");
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::Payload;
    use super::*;

    fn entry(term: u64) -> Entry {
        Entry { term: Term(term), payload: Payload::Noop }
    }

    fn log(terms: &[u64]) -> Log {
        Log::recovered(Position::default(), terms.iter().map(|term| entry(*term)).collect())
    }

    #[test]
    fn splicing_changes_the_log_only_from_the_first_new_or_conflicting_entry() {
        let spliced = |previous, terms: &[u64]| {
            let mut log = log(&[1, 1, 2]);
            let splice = log.splice(Index(previous), terms.iter().copied().map(entry).collect(), Index(1));
            assert_eq!(splice.matched_to, Index(previous + terms.len() as u64));
            assert_eq!(log.size(), log.bytes(Index(0), log.last().index));

            let terms: Vec<u64> = log.suffix(Index(1)).map(|entry| entry.term.0).collect();
            (terms, splice.changed_from, log.durable())
        };

        assert_eq!(spliced(3, &[]), (vec![1, 1, 2], None, Index(3)));
        assert_eq!(spliced(1, &[1]), (vec![1, 1, 2], None, Index(3)));
        assert_eq!(spliced(1, &[1, 2, 2, 3]), (vec![1, 1, 2, 2, 3], Some(Index(4)), Index(3)));
        assert_eq!(spliced(1, &[1, 3]), (vec![1, 1, 3], Some(Index(3)), Index(2)));
        assert_eq!(spliced(1, &[3]), (vec![1, 3], Some(Index(2)), Index(1)));
    }

    #[test]
    #[should_panic(expected = "terms in a log never decrease")]
    fn splicing_checks_the_term_of_each_entry() {
        log(&[1]).splice(Index(1), vec![entry(3), entry(2)], Index(0));
    }

    #[test]
    fn a_slice_ends_at_its_limit() {
        let (log, size) = (log(&[1, 1, 1]), entry(1).size());
        assert_eq!(log.slice(Index(1), 3 * size).len(), 3);
        assert_eq!(log.slice(Index(1), 3 * size - 1).len(), 2);
        assert_eq!(log.slice(Index(2), 3 * size).len(), 2);
        assert_eq!(log.slice(Index(4), 3 * size).len(), 0);
    }

    #[test]
    fn compaction_keeps_the_last_discarded_position() {
        let mut log = log(&[1, 1, 2, 2]);
        log.compact(Index(3), entry(1).size());
        assert_eq!(log.start(), Position { index: Index(3), term: Term(2) });
        assert_eq!((log.position(Index(2)), log.entry(Index(3))), (None, None));
        assert_eq!(log.find_conflict_by_term(Index(4), Term(1)), None, "it may have been discarded");
        assert_eq!(log.slice(Index(4), 100).len(), 1);
    }

    #[test]
    fn a_snapshot_keeps_matching_entries_and_drops_conflicting_ones() {
        let position = |index, term| Position { index: Index(index), term: Term(term) };
        let mut kept = log(&[1, 1, 2, 2]);
        assert!(kept.restore_snapshot(position(3, 2)));
        assert_eq!((kept.start(), kept.last()), (position(3, 2), position(4, 2)));
        let mut other = log(&[1, 1, 2, 2]);
        assert!(!other.restore_snapshot(position(3, 3)));
        assert_eq!((other.start(), other.last()), (position(3, 3), position(3, 3)));
        let mut short = log(&[1]);
        assert!(!short.restore_snapshot(position(9, 2)));
        assert_eq!((short.last(), short.durable()), (position(9, 2), Index(9)));
    }

    #[test]
    fn an_ack_for_entries_removed_by_a_snapshot_is_ignored() {
        let mut log = log(&[1]);
        log.splice(Index(1), vec![entry(2); 8], Index(0));
        let (old, _) = log.start_write(Instant(0), Index(0));
        log.restore_snapshot(Position { index: Index(4), term: Term(3) });
        log.splice(Index(4), vec![entry(3)], Index(4));
        log.confirm(WriteAck(old));
        assert_eq!(log.durable(), Index(4), "entry 5 was replaced and is not on disk");
    }
}
