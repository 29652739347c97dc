//! Archives: a client copies the committed log entries of this node (`quorate backup --follow`).
//!
//! `RAFT.BACKUP ENTRIES index` returns applied entries of one term, from this index on. The reply is nil if
//! the log no longer has that entry. Otherwise it contains the cluster id, the last applied index, the term,
//! the wall-clock offset, and the entries: each is its length (four bytes) and its commands.
//! `RAFT.BACKUP ID` returns the encoded [`UniqueId`](quorate_store::UniqueId), or nil.
//! `RAFT.BACKUP ARCHIVE` is a write, which stores an [`ArchiveState`](quorate_store::ArchiveState).
//!
//! The entries come from the log files, in the same way as those for a follower that is behind. A node never
//! reads entries for itself, so its own id marks these reads.

use std::collections::VecDeque;

use quorate_base::identity::ClusterId;
use quorate_base::limits::BACKUP_READS_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::Update;
use quorate_raft::{Entry, EntryRange, Index, Payload, Position};
use quorate_replica::{Replica, RequestNumber};
use quorate_store::Value;

use crate::requests::pending::BUSY;
use crate::workers::SnapshotReport;

/// How long the log is kept for a client after its last request.
const IDLE_MAX: Span = Span::milliseconds(60_000);

/// For how many snapshots the deletion of log entries is postponed at most.
const POSTPONED_MAX: usize = 2;

/// A read that the log worker has not completed.
#[derive(Debug)]
struct PendingRead {
    request: RequestNumber,
    first: Index,
    /// The last entry that was applied and synced at the time of the request. Later entries in the log files
    /// can be replaced.
    last: Index,
    cluster: ClusterId,
}

/// The clients that copy log entries.
#[derive(Debug, Default)]
pub(crate) struct Archives {
    pending_reads: Vec<PendingRead>,
    /// Reads for the log worker.
    pub(crate) requests: Vec<Index>,
    /// The entry that was requested last, and when.
    needed: Option<(Index, Instant)>,
    /// The first entry that a follower needs after it has got a snapshot, or a part of one.
    needed_by_follower: Option<Index>,
    /// The positions up to which the log would have been deleted, oldest first.
    postponed: VecDeque<Position>,
    /// The last entry of the latest snapshot from a leader. Until the log worker has deleted the entries up
    /// to it, the log files can lack some of them, or contain entries that were never committed.
    received: Index,
}

impl Archives {
    /// Whether a client has recently requested entries.
    pub(crate) fn is_in_use(&self, now: Instant) -> bool {
        self.needed.is_some_and(|(_, requested_at)| now < requested_at + IDLE_MAX)
    }

    /// Handles the request of a client that archives the log (`quorate backup --follow`), for the entries
    /// from `first` on. Returns the reply, or `None` if the log worker has to read the entries first. A nil
    /// reply tells the client that the log no longer has the entry `first`.
    ///
    /// # Errors
    ///
    /// The error reply if too many clients are reading.
    pub(crate) fn read(
        &mut self,
        now: Instant,
        (request, first): (RequestNumber, Index),
        cluster: ClusterId,
        replica: &Replica,
    ) -> Result<Option<Value>, &'static str> {
        // `received` is the last entry of the latest snapshot from a leader. Up to there, the log files can
        // lack entries, or contain some that were never committed.
        if first <= self.received {
            return Ok(Some(Value::Nil));
        }

        // Only entries that are applied and on the disk are final, and can be read from the files.
        let status = replica.status();
        let read = PendingRead { request, first, last: status.applied.min(status.durable), cluster };
        // Record where the client is, unless it is ahead of this node. `keep_needed_entries` then postpones
        // the deletion of the entries from there on.
        if first <= status.applied.next() {
            self.needed = Some((first, now));
        }

        // The client has all entries so far, so there is nothing to read.
        if first > read.last {
            return Ok(Some(read.reply(&[], replica)));
        }

        if self.pending_reads.len() >= BACKUP_READS_MAX {
            return Err(BUSY);
        }
        self.pending_reads.push(read);
        self.requests.push(first);
        Ok(None)
    }

    /// The log worker has completed a read. Returns the request and its reply.
    pub(crate) fn read_completed(
        &mut self,
        first: Index,
        range: Option<EntryRange>,
        replica: &Replica,
    ) -> Option<(RequestNumber, Value)> {
        let place = self.pending_reads.iter().position(|read| read.first == first)?;
        let read = self.pending_reads.remove(place);
        Some((read.request, range.map_or(Value::Nil, |range| read.reply(&range.entries, replica))))
    }

    /// Notes what followers need, from a transfer until they have all entries of the snapshot before the new
    /// one. Called for each new snapshot.
    pub(crate) fn note_followers(&mut self, now: Instant, replica: &Replica) {
        let previous = replica.status().snapshot;
        let members = replica.membership().members().iter().map(|member| member.id);
        let matched =
            members.filter(|id| !replica.has_stopped_replying(now, *id)).filter_map(|id| replica.matched(id));
        let continuing = matched.filter(|last| {
            *last < previous && self.needed_by_follower.is_some_and(|first| first <= last.next())
        });
        let receiving = replica.pinned_snapshots().into_iter().map(|id| id.last.index);
        self.needed_by_follower = receiving.chain(continuing).min().map(Index::next);
    }

    /// Postpones the deletion of log entries that an archiving client or a follower still needs. Otherwise
    /// two snapshots in quick succession would cause a gap in the archive, or the follower would need another
    /// snapshot (B7).
    ///
    /// The report of a new snapshot contains `keep_after`, the position up to which the log will be deleted.
    /// If those entries are needed, that position is replaced by an earlier one, or by `None` to delete
    /// nothing. `must_delete` forbids that: the disk is short of space, or damaged entries have to go.
    pub(crate) fn keep_needed_entries(
        &mut self,
        now: Instant,
        must_delete: bool,
        report: &mut SnapshotReport,
    ) {
        match report {
            SnapshotReport::Received(id, _) => {
                // The leader's snapshot replaces the log, so there is nothing left to keep. `read` refuses
                // the entries up to `received`.
                self.received = self.received.max(id.last.index);
                self.postponed.clear();
            }
            SnapshotReport::Taken(_, keep_after @ Some(_)) => {
                let needed = if must_delete { None } else { self.first_needed(now) };

                // This deletion joins the queue of postponed ones. The oldest deletions are done now if
                // nobody needs their entries, or if the queue is too long. The last of these includes the
                // others.
                self.postponed.extend(keep_after.take());
                while self.postponed.front().is_some_and(|oldest| {
                    self.postponed.len() > POSTPONED_MAX || needed.is_none_or(|index| oldest.index < index)
                }) {
                    *keep_after = self.postponed.pop_front();
                }
            }
            _ => {}
        }
    }

    /// The first entry that a follower still needs, or an archiving client that has asked recently.
    fn first_needed(&self, now: Instant) -> Option<Index> {
        let by_client = self.needed.filter(|(_, at)| now < *at + IDLE_MAX).map(|(index, _)| index);
        by_client.into_iter().chain(self.needed_by_follower).min()
    }
}

impl PendingRead {
    /// Builds the reply to a client that archives the log: the cluster id, the last applied index, the term,
    /// the wall-clock offset, and the encoded entries. `entries` were read from the log, and begin at
    /// `self.first`. The reply includes them up to `self.last`, the last that is applied and durable.
    ///
    /// Each entry is encoded as its length in four bytes, and its commands. An entry that a restore must not
    /// execute keeps its place, with a length of 0.
    fn reply(&self, entries: &[Entry], replica: &Replica) -> Value {
        let term = entries.first().map(|entry| entry.term).unwrap_or_default();

        let mut bytes = Vec::with_capacity(entries.iter().map(Entry::size).sum());
        // The term is sent only once, so the reply ends where it changes.
        let applied = entries.iter().zip(self.first.0..=self.last.0);
        for (entry, index) in applied.take_while(|(entry, _)| entry.term == term) {
            let commands = match &entry.payload {
                // The cluster has given up this entry, with a later, committed entry `_skip`. An archive can
                // end before that `_skip`, so the commands are left out here.
                _ if replica.health.skips.of(Index(index)).any(|at| at.index <= replica.status().commit) => {
                    None
                }
                // Entries in an old format are converted to the present one.
                Payload::Command(commands) => Some(Update::upgrade(commands.clone())),
                // A restored cluster has other members.
                Payload::Noop | Payload::Membership(_) => None,
            };
            let commands = commands.as_deref().unwrap_or_default();
            bytes.extend(u32::try_from(commands.len()).expect("entries are bounded").to_le_bytes());
            bytes.extend_from_slice(commands);
        }

        // Four integers precede the entries.
        let numbers = [self.cluster.0, self.last.0, term.0].map(u64::cast_signed).into_iter();
        let numbers = numbers.chain([replica.store().wall_offset().milliseconds]).map(Value::Integer);
        Value::Array(numbers.chain([Value::Bytes(bytes.into())]).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_raft::{Config, NodeId, Recovered, SnapshotId, Term};
    use quorate_store::Store;

    use super::*;

    fn snapshot(index: u64) -> SnapshotId {
        SnapshotId { last: Position { index: Index(index), term: Term(1) }, bytes: 1, digest: 1 }
    }

    fn replica() -> Replica {
        let config = Config::new(NodeId(1), vec![NodeId(1)]);
        Replica::new(config, Recovered::default(), Store::latest(), Instant(0), 1)
    }

    #[test]
    fn needed_entries_are_kept_for_a_limited_number_of_snapshots() {
        let mut leader = Archives { needed_by_follower: Some(Index(15)), ..Archives::default() };
        let mut report = SnapshotReport::Taken(snapshot(30), Some(snapshot(20).last));
        leader.keep_needed_entries(Instant(0), false, &mut report);
        assert_matches!(report, SnapshotReport::Taken(_, None));
        let mut archives = Archives { needed: Some((Index(15), Instant(0))), ..Archives::default() };
        let mut deleted = |now, is_disk_full, index| {
            let mut report = SnapshotReport::Taken(snapshot(index + 10), Some(snapshot(index).last));
            archives.keep_needed_entries(now, is_disk_full, &mut report);
            let SnapshotReport::Taken(_, keep_after) = report else { unreachable!() };
            keep_after.map(|position| position.index.0)
        };
        let found = [10, 20, 30, 40].map(|index| deleted(Instant(0), false, index));
        assert_eq!(found, [Some(10), None, None, Some(20)]);
        assert_eq!(deleted(Instant(0), true, 50), Some(50));
        assert_eq!(deleted(Instant(0) + IDLE_MAX, false, 60), Some(60));
    }

    #[test]
    fn the_log_is_not_read_up_to_a_snapshot_from_the_leader() {
        let mut archives = Archives::default();
        let mut report = SnapshotReport::Received(snapshot(9), Box::default());
        archives.keep_needed_entries(Instant(0), false, &mut report);
        let reply = archives.read(Instant(0), (RequestNumber(1), Index(9)), ClusterId(1), &replica());
        assert_eq!(reply, Ok(Some(Value::Nil)));
    }

    #[test]
    fn a_reply_ends_before_an_entry_that_is_not_applied_or_has_another_term() {
        let entries = [1, 1, 1, 2].map(|term| Entry { term: Term(term), payload: Payload::Noop });
        for (last, count) in [(6, 2), (9, 3)] {
            let request = RequestNumber(1);
            let first = Index(5);
            let cluster = ClusterId(1);
            let reply =
                PendingRead { request, first, last: Index(last), cluster }.reply(&entries, &replica());
            let Value::Array(values) = reply else { panic!("{reply:?}") };
            assert_eq!(values[4], Value::Bytes(vec![0; 4 * count].into()));
        }
    }
}
