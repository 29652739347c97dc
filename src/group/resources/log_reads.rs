//! Reserves memory for large entries that the log worker reads from the disk, for followers and archives.
//!
//! The worker reports a large record instead of reading it. The reservation then counts in the pool, which
//! shrinks the buffers and lowers the rooms of new entries. The worker continues when the memory is free.
//! The reservation lasts while large entries are read, so a follower does not wait for each of them.

use std::collections::BTreeSet;

use quorate_base::pool::{Account, Pool, for_entry};
use quorate_base::time::{Instant, Span};
use quorate_raft::{EntryRange, NodeId};

use crate::workers::unreserved_record_bytes;

/// The longest wait. The entries that hold the memory may need this follower for their commit.
const WAIT_MAX: Span = Span::milliseconds(2_000);

/// A reservation ends after this time without a large entry, unless a read is in progress.
const UNUSED_MAX: Span = Span::milliseconds(2_000);

/// The reservation for all reads. The default has none.
#[derive(Debug, Default)]
pub(crate) struct LogReads {
    /// The size of the largest record that it covers, in bytes.
    record_bytes: usize,
    readers: BTreeSet<NodeId>,
    /// The readers whose request the worker has not answered. On a slow disk, that can outlast the deadline.
    requested: BTreeSet<NodeId>,
    is_waiting: bool,
    /// When the wait ends, or else the reservation.
    deadline: Option<Instant>,
}

impl LogReads {
    /// Called when the worker has met a record above its limit.
    pub(crate) fn claim(&mut self, now: Instant, reader: NodeId, record_bytes: usize) {
        // Records with values of the same size differ a little.
        self.record_bytes = self.record_bytes.max(record_bytes + record_bytes / 8);
        self.readers.insert(reader);
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.deadline = Some(now + WAIT_MAX);
        }
    }

    /// Called when the worker is asked for entries.
    pub(crate) fn record_request(&mut self, reader: NodeId) {
        self.requested.insert(reader);
    }

    /// Called when the worker has met damage. A read then waits for the repair, and needs no memory.
    pub(crate) fn forget_requests(&mut self) {
        self.requested.clear();
    }

    /// Called with the result of each read.
    pub(crate) fn record_read(&mut self, now: Instant, reader: NodeId, range: Option<&EntryRange>) {
        self.requested.remove(&reader);
        let Some(range) = range else { return };

        // A record can also contain other entries.
        let is_large = range.entries.iter().any(|entry| entry.size() > unreserved_record_bytes() / 2);
        if is_large && !self.is_waiting && self.deadline.is_some() {
            self.readers.insert(reader);
            self.deadline = Some(now + UNUSED_MAX);
        }
    }

    /// Updates the memory that is reserved in `pool` for the log worker, which reads large records from the
    /// disk for followers and archives (`readers`). At a record above its limit, the worker stops and waits
    /// (`is_waiting`) until the memory for it is free.
    ///
    /// Returns the worker's new limit for a record, if the limit changes: it rises when the waiting read may
    /// continue, and falls when the reservation ends unused. `unsent` is the size of the entries that were
    /// read but not sent yet; another account of the pool counts those. `promised` returns how much memory
    /// the entries in the log may still use when they are executed.
    pub(super) fn update(
        &mut self,
        now: Instant,
        pool: &Pool,
        unsent: usize,
        promised: impl FnOnce() -> Option<usize>,
    ) -> Option<usize> {
        // The deadline ends the wait of the worker, or else the reservation. Without one, nothing is
        // reserved.
        let deadline = self.deadline?;
        let is_due = now >= deadline;

        // No large record was read for a while. The reservation ends, unless a read is still in progress.
        if is_due && !self.is_waiting {
            if self.requested.is_empty() {
                *self = LogReads::default();
                pool.hold(Account::LogReads, 0);
                return Some(unreserved_record_bytes());
            }
            self.deadline = Some(now + UNUSED_MAX);
        }

        // The worker holds one record at a time, and each reader one entry. The reservation takes at most two
        // thirds of the memory that can become free (`spare`).
        let bytes = ((1 + self.readers.len()) * self.record_bytes).min(pool.spare() / 3 * 2);
        pool.hold(Account::LogReads, bytes.saturating_sub(unsent));

        // The worker continues when the memory beside the reservation suffices to execute the entries in the
        // log, or when it has waited until the deadline.
        let is_free = || {
            pool.free() >= pool.execution_bytes_min()
                && promised().is_none_or(|bytes| bytes <= for_entry(pool.free()))
        };
        let ends_wait = self.is_waiting && (is_due || is_free());
        if !ends_wait {
            return None;
        }

        self.is_waiting = false;
        self.deadline = Some(now + UNUSED_MAX);
        Some(self.record_bytes)
    }

    /// When [`LogReads::update`] must be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Entry, Payload, Position, Term};

    use super::*;

    const MIB: usize = 1 << 20;

    /// A node with 59 MiB of spare memory, which must read a record of 8 MiB.
    fn full_node() -> (Pool, LogReads) {
        let pool = Pool::new(256 * MIB);
        let mut reads = LogReads::default();
        pool.hold(Account::Keys, 182 * MIB);
        reads.claim(Instant(0), NodeId(2), 8 * MIB);
        (pool, reads)
    }

    #[test]
    fn a_read_waits_for_buffers_and_for_the_rooms_in_the_log() {
        let (pool, mut reads) = full_node();
        pool.hold(Account::RedisBuffers, pool.limit(Account::RedisBuffers));
        assert_eq!(reads.update(Instant(1), &pool, 0, || None), None);
        assert_eq!(pool.held(Account::RedisBuffers) - pool.limit(Account::RedisBuffers), 18 * MIB);
        pool.hold(Account::RedisBuffers, 0);
        assert_eq!(reads.update(Instant(2), &pool, 0, || Some(48 * MIB)), None);
        assert_eq!(reads.update(Instant(3), &pool, 0, || Some(32 * MIB)), Some(9 * MIB));
        assert_eq!(pool.explained(), 182 * MIB, "the reservation hides no gaps");
    }

    #[test]
    fn a_slow_read_keeps_its_reservation() {
        let (pool, mut reads) = full_node();
        reads.record_request(NodeId(2));
        assert_eq!(reads.update(Instant(1), &pool, 0, || None), Some(9 * MIB));

        let later = Instant(1) + UNUSED_MAX.times(5);
        assert_eq!(reads.update(later, &pool, 0, || None), None);
        assert_eq!(pool.held(Account::LogReads), 18 * MIB);

        reads.record_read(later, NodeId(2), None);
        assert_eq!(reads.update(later + UNUSED_MAX, &pool, 0, || None), Some(2 * MIB));
        assert_eq!(pool.held(Account::LogReads), 0);
    }

    #[test]
    fn a_follower_waits_once_if_no_memory_becomes_free() {
        let (pool, mut reads) = full_node();
        let entry = Entry { term: Term(1), payload: Payload::Command(vec![0; 8 * MIB].into()) };
        let range = EntryRange { previous: Position::default(), entries: vec![entry] };
        let mut limits = Vec::new();
        for second in 0..20 {
            let now = Instant(second * 1_000_000);
            limits.extend(reads.update(now, &pool, 0, || Some(48 * MIB)).map(|bytes| (second, bytes / MIB)));
            if (2..10).contains(&second) {
                reads.record_read(now, NodeId(2), Some(&range));
            }
        }
        assert_eq!(limits, [(2, 9), (11, 2)]);
        assert_eq!((pool.held(Account::LogReads), reads.deadline()), (0, None));
    }
}
