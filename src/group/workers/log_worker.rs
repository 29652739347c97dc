//! Writes the log, and reads entries for followers that are behind.
//!
//! One step of the worker writes a batch of log writes with a single sync, and reports them. The report
//! contains the messages to other nodes that had to wait for the sync. Requests that arrive during a sync
//! form the next batch. When there is nothing to write, the worker prepares the next segment. If writes
//! leave no time for that, or the disk is full, it also does so between two batches. In each step it also
//! reads at most one range of entries for a follower, so that writes never wait for long.
//!
//! When the disk is full, nothing of the batch was written. The worker reports it and retries. After every
//! other error, the contents of the disk are unknown, so the process ends (D5).

use std::collections::VecDeque;
use std::io;

use log::{info, warn};
use quorate_base::limits::WAL_ZEROS_SYNC_BYTES;
use quorate_base::lower_limits;
use quorate_base::pool::SINGLE_BYTES_MIN;
use quorate_base::time::Span;
use quorate_raft::{EntryRange, Envelope, Index, LogFragment, LogOutline, LogWrite, NodeId, WriteAck};
use quorate_replica::{Skip, Skips};
use quorate_storage::disk::{CheckProgress, Disk, ZEROS_PER_CALL};
use quorate_storage::wal::{LogDamage, NextSegment, ReadError, WriteError, Writer, visit_old_entries};

/// The interval between two attempts to write while the disk is full.
const FULL_RETRY: Span = Span::milliseconds(200);

/// For how many steps of preparation a batch waits at most: enough for one sync and its zeros.
const STEPS_BETWEEN_BATCHES: u64 = WAL_ZEROS_SYNC_BYTES / ZEROS_PER_CALL + 1;

/// The pause of a worker that has nothing to do. The next request ends the pause, so its length does not
/// matter.
pub const IDLE: Span = Span::milliseconds(3_600_000);

/// A record up to this size is read without a reservation of memory, in bytes.
pub(crate) fn unreserved_record_bytes() -> usize {
    lower_limits::for_large(SINGLE_BYTES_MIN)
}

/// A request to the log worker.
#[derive(Debug)]
pub enum LogRequest {
    /// Write and sync these entries.
    Write(LogWrite),
    /// Read entries for this follower, from this index on.
    Read(NodeId, Index),
    /// Do the remaining work, such as preparing a segment.
    Continue,
    /// Read entries that continue the log of this node (R38).
    ReadFragment(NodeId, LogOutline),
    /// Verify this many further bytes of the log.
    Check(usize),
    /// Read records up to this size from now on, in bytes. Answers [`LogReport::LargeRecord`].
    LimitRecords(usize),
    /// Keep up to this many bytes of old segments for recycling from now on.
    LimitRecycled(u64),
}

/// A report of the log worker.
#[derive(Debug)]
pub enum LogReport {
    /// A write and all earlier ones were synced.
    Written {
        /// The last of these writes.
        ack: WriteAck,
        /// Messages that can be sent now.
        envelopes: Vec<Envelope>,
        /// The total size of all records, in bytes, including deleted ones; see [`Writer::written_bytes`].
        written_bytes: u64,
        /// The size of the log on the disk, in bytes.
        stored_bytes: u64,
        /// How long the write took. The caller sets it, because the worker has no clock.
        duration: Span,
    },
    /// Entries for a follower, from this index on; `None` if they were deleted from the log.
    Read(NodeId, Index, Option<EntryRange>),
    /// The disk is full. Requested writes are retried.
    DiskFull,
    /// There is space on the disk again.
    SpaceAvailable,
    /// The result of [`LogRequest::ReadFragment`]; `None` if there are no such entries.
    Fragment(NodeId, Option<LogFragment>),
    /// The result of [`LogRequest::Check`].
    Checked(CheckProgress<LogDamage>),
    /// A read has met damage. [`LogRequest::Read`] is answered when the start of the log has moved.
    Damaged(LogDamage),
    /// The read for this follower waits, because it needs a record of this size, in bytes.
    LargeRecord(NodeId, usize),
}

/// The log and the requests for it.
pub struct LogWorker<D: Disk> {
    writer: Writer<D>,
    /// The writes that are not on disk yet.
    writes: Vec<LogWrite>,
    /// Requested reads: the follower, and the first entry that it needs.
    reads: VecDeque<(NodeId, Index)>,
    /// The reads that have met damage or a large record.
    blocked_reads: Vec<(NodeId, Index)>,
    /// Requested fragments: the node, and its log.
    fragments: VecDeque<(NodeId, LogOutline)>,
    /// The `_skip` entries in the old segments of a repair, once a fragment has needed them.
    old_skips: Option<Skips>,
    /// The number of bytes to verify, if that was requested.
    check_bytes: Option<usize>,
    /// Whether [`LogReport::DiskFull`] was reported, and not yet [`LogReport::SpaceAvailable`].
    is_full: bool,
    /// Whether the last step failed because the disk is full.
    last_step_failed: bool,
    /// The number of steps since the last write, or attempt to write, that have prepared the next segment.
    steps_since_write: u64,
    /// Whether [`Writer::prepare`] has nothing left to do.
    is_next_segment_ready: bool,
    /// Maximum size of the entries that are read in one step.
    read_bytes_max: usize,
    /// See [`LogRequest::LimitRecords`].
    record_bytes_max: usize,
    /// The last [`LogRequest::LimitRecycled`], until the writer has it.
    recycled_bytes_max: Option<u64>,
}

impl LogReport {
    /// Sets the duration in a `Written` report; other reports do not change. The caller measures it, because
    /// the worker has no clock.
    pub fn set_duration(&mut self, taken: Span) {
        if let LogReport::Written { duration, .. } = self {
            *duration = taken;
        }
    }
}

impl<D: Disk> LogWorker<D> {
    /// The worker for an opened log. It reads at most `read_bytes_max` bytes for a follower in one step.
    pub fn new(writer: Writer<D>, read_bytes_max: usize) -> LogWorker<D> {
        LogWorker {
            writer,
            writes: Vec::new(),
            reads: VecDeque::new(),
            blocked_reads: Vec::new(),
            fragments: VecDeque::new(),
            old_skips: None,
            check_bytes: None,
            is_full: false,
            last_step_failed: false,
            steps_since_write: 0,
            is_next_segment_ready: false,
            read_bytes_max,
            record_bytes_max: usize::MAX,
            recycled_bytes_max: None,
        }
    }

    /// Lets large records wait for memory. The caller must execute [`crate::Group::log_requests`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_reservations(self) -> LogWorker<D> {
        LogWorker { record_bytes_max: unreserved_record_bytes(), ..self }
    }

    /// Adds a request. [`LogWorker::work`] executes it.
    pub fn add(&mut self, request: LogRequest) {
        match request {
            LogRequest::Write(write) => self.writes.push(write),
            LogRequest::Read(to, first) => self.reads.push_back((to, first)),
            LogRequest::Continue => {}
            LogRequest::ReadFragment(to, outline) => self.fragments.push_back((to, outline)),
            LogRequest::Check(bytes) => self.check_bytes = Some(bytes),
            LogRequest::LimitRecords(bytes) => {
                self.record_bytes_max = bytes;
                self.retry_blocked_reads();
            }
            LogRequest::LimitRecycled(bytes) => self.recycled_bytes_max = Some(bytes),
        }
    }

    /// Takes one step of the log thread: writes the waiting batch, or does a part of preparing the next
    /// segment, the file in which the log will continue. Then executes at most one read for a follower, one
    /// read for the repair of another node's log (a fragment), and one check for damage, so that the next
    /// write never waits for long. The results go to `report`.
    ///
    /// # Errors
    ///
    /// If a disk operation fails, except because the disk is full. The affected writes are not reported.
    pub fn work(&mut self, report: &mut impl FnMut(LogReport)) -> io::Result<()> {
        // This comes first, because it can free space.
        if let Some(bytes) = self.recycled_bytes_max.take() {
            self.writer.limit_recycled(bytes).or_else(|error| self.handle_error(&error, report))?;
        }

        // Whether the preparation goes before waiting writes. On a full disk, every second step prepares,
        // because only a prepared segment shows that there is space again. Otherwise a preparation that has
        // fallen behind gets a few steps. `steps_since_write` counts these steps.
        let is_urgent = if self.is_full {
            self.steps_since_write == 0
        } else {
            self.steps_since_write < STEPS_BETWEEN_BATCHES && self.writer.is_preparation_behind()
        };

        let prepares = !self.is_next_segment_ready && (!self.has_writes() || is_urgent);
        let outcome = if prepares {
            self.steps_since_write += 1;
            self.prepare(report)
        } else if self.has_writes() {
            self.steps_since_write = 0;
            self.write(report)
        } else {
            Ok(())
        };

        // A full disk is only reported, and `pause` then delays the next attempt.
        self.last_step_failed = outcome.is_err();
        if let Err(error) = outcome {
            self.handle_error(&error, report)?;
        }

        // Reads are possible while the disk is full.
        self.read(report)?;
        self.read_fragment(report)?;
        self.check(report)
    }

    /// Whether there is something to write.
    pub fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// The number of entries that wait to be written. The log thread uses it to decide whether to check for
    /// more requests before it sleeps.
    pub fn waiting_entries(&self) -> usize {
        self.writes.iter().map(LogWrite::entry_count).sum()
    }

    /// How long to wait before the next step, if there is no request until then.
    pub fn pause(&self) -> Span {
        let has_reads = !self.reads.is_empty() || !self.fragments.is_empty() || self.check_bytes.is_some();
        if has_reads || self.recycled_bytes_max.is_some() {
            // Reads and deletions are possible while the disk is full.
            return Span(0);
        }
        let is_idle = self.writes.is_empty() && self.is_next_segment_ready;
        // If only the preparation has failed, a waiting write may still fit into the current segment.
        let is_blocked = self.last_step_failed && (self.steps_since_write == 0 || !self.has_writes());
        if is_blocked {
            FULL_RETRY
        } else if is_idle {
            IDLE
        } else {
            Span(0)
        }
    }

    /// Writes and syncs the next batch, and reports it together with the messages that have waited for it.
    fn write(&mut self, report: &mut impl FnMut(LogReport)) -> Result<(), WriteError> {
        let (start, _) = self.writer.range();
        let durable = self.writer.write(&mut self.writes);
        // The write may have deleted the beginning of the log, even if it has failed later. A read that has
        // met damage there can now be answered.
        if self.writer.range().0 != start {
            self.retry_blocked_reads();
        }
        let durable = durable?;

        // Even on a full disk, a write succeeds if it fits into the current file of the log (segment). Only
        // when the next file is allocated is it clear that there is space again.
        self.is_next_segment_ready = self.writer.is_next_segment_ready();
        if self.is_next_segment_ready {
            self.report_space_available(report);
        }

        report(LogReport::Written {
            ack: durable.ack,
            envelopes: durable.then_send,
            written_bytes: self.writer.written_bytes(),
            stored_bytes: self.writer.stored_bytes(),
            // Set by the caller, with `set_duration`.
            duration: Span(0),
        });
        Ok(())
    }

    /// Does the next step to prepare the next segment.
    fn prepare(&mut self, report: &mut impl FnMut(LogReport)) -> Result<(), WriteError> {
        self.is_next_segment_ready = self.writer.prepare()? == NextSegment::Ready;
        if self.is_next_segment_ready {
            self.report_space_available(report);
        }
        Ok(())
    }

    /// They come first, so that none replaces a later read for the same follower.
    fn retry_blocked_reads(&mut self) {
        self.blocked_reads.drain(..).rev().for_each(|read| self.reads.push_front(read));
    }

    /// Executes the oldest waiting read of log entries, from the index `first` on, for the follower `to`. If
    /// `to` is this node, the read is for a client that archives the log. A read that meets damage or too
    /// large a record goes to `blocked_reads`, and is repeated after the repair or the reservation of memory.
    fn read(&mut self, report: &mut impl FnMut(LogReport)) -> io::Result<()> {
        let Some((to, first)) = self.reads.pop_front() else { return Ok(()) };
        let result = match self.writer.read_within(first, self.read_bytes_max, self.record_bytes_max) {
            Ok(Ok(range)) => LogReport::Read(to, first, Some(range)),
            // A record exceeds `record_bytes_max`, so the node must reserve memory for it first.
            Ok(Err(bytes)) => LogReport::LargeRecord(to, bytes),
            Err(ReadError::Compacted { .. }) => LogReport::Read(to, first, None),
            Err(ReadError::Damaged { file, offset, .. }) if self.writer.can_repair() => {
                let what = format!("{file} is damaged at byte {offset}");
                LogReport::Damaged(LogDamage { what, last: first })
            }
            Err(error) => return Err(io::Error::other(error.to_string())),
        };

        if !matches!(result, LogReport::Read(..)) {
            // A follower waits for one read only, so this read replaces its earlier ones. Archiving clients
            // share the id of this node, and wait for each of theirs.
            self.blocked_reads.retain(|(other, _)| *other != to || to == self.writer.node());
            self.blocked_reads.push((to, first));
        }
        report(result);
        Ok(())
    }

    /// Reads the next fragment.
    fn read_fragment(&mut self, report: &mut impl FnMut(LogReport)) -> io::Result<()> {
        let Some((to, outline)) = self.fragments.pop_front() else { return Ok(()) };
        let mut fragment = match self.writer.read_fragment(&outline, self.read_bytes_max) {
            Ok(fragment) => fragment,
            Err(ReadError::Damaged { file, offset, .. }) => {
                let what = format!("{file} is damaged at byte {offset}");
                let last = outline.commit.index.next();
                report(LogReport::Damaged(LogDamage { what, last }));
                None
            }
            Err(error) => return Err(io::Error::other(error.to_string())),
        };

        if let Some(LogFragment { previous, entries, commit }) = &mut fragment
            && self.writer.lost_end().is_some()
        {
            let last = Index(previous.index.0 + entries.len() as u64);
            *commit = self.old_skips()?.commit_for(last, *commit);
        }
        report(LogReport::Fragment(to, fragment));
        Ok(())
    }

    /// The `_skip` entries in the old segments of a repair (R33). Fragments come from there, too, but the
    /// replica knows only the entries of the new log.
    fn old_skips(&mut self) -> io::Result<&Skips> {
        if let Some(skips) = self.old_skips.take() {
            return Ok(self.old_skips.insert(skips));
        }

        let mut skips = Skips::default();
        let add = |first, entries: &[_]| skips.add_recovered(Skip::find(first, entries).collect());
        visit_old_entries(&mut self.writer, add).map_err(|failure| io::Error::other(failure.to_string()))?;
        Ok(self.old_skips.insert(skips))
    }

    /// Verifies the next part of the log, if that was requested.
    fn check(&mut self, report: &mut impl FnMut(LogReport)) -> io::Result<()> {
        let Some(bytes) = self.check_bytes.take() else { return Ok(()) };
        let progress = self.writer.check_next(bytes).map_err(io::Error::other)?;
        self.is_next_segment_ready &= self.writer.is_next_segment_ready();
        report(LogReport::Checked(progress));
        Ok(())
    }

    /// Reports a full disk. Returns every other error.
    fn handle_error(&mut self, error: &WriteError, report: &mut impl FnMut(LogReport)) -> io::Result<()> {
        match error {
            WriteError::Failed(failure) => Err(io::Error::other(format!(
                "{failure}. The affected writes to the log were not acknowledged. Check the disk, then start \
                 the node again"
            ))),
            WriteError::Full { bytes } => {
                if !self.is_full {
                    warn!(
                        "the disk is full: the log needs {bytes} more bytes. \
                         Writes are rejected until there is space"
                    );
                    self.is_full = true;
                    report(LogReport::DiskFull);
                }
                Ok(())
            }
        }
    }

    /// Reports that the disk has space again, if it was reported as full.
    fn report_space_available(&mut self, report: &mut impl FnMut(LogReport)) {
        if self.is_full {
            info!("the disk has space for the log again; writes are accepted");
            self.is_full = false;
            report(LogReport::SpaceAvailable);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_base::limits::WAL_SEGMENT_BYTES;
    use quorate_commands::{Update, skipping};
    use quorate_raft::{Entry, HardState, LogAppend, Payload, Position, Term, WriteSequence};
    use quorate_storage::disk::SimDisk;
    use quorate_storage::wal::{Identity, LogSizes, create};
    use quorate_store::ClusterTime;

    use super::*;

    /// A request to write one entry.
    fn entry(index: u64) -> LogRequest {
        entry_with(index, 100)
    }

    fn entry_with(index: u64, bytes: usize) -> LogRequest {
        let entries = vec![Entry { term: Term(1), payload: Payload::Command(vec![7; bytes].into()) }];
        LogRequest::Write(LogWrite {
            sequence: WriteSequence(index),
            hard_state: Some(HardState { term: Term(1), vote: None }),
            start: None,
            entries: Some(LogAppend { first: Index(index), entries, commit: Index(0) }),
            then_send: Vec::new(),
        })
    }

    /// A log with one entry, whose disk has no space for a second segment.
    fn full() -> (SimDisk, LogWorker<SimDisk>) {
        let disk = SimDisk::new();
        disk.set_capacity(Some(LogSizes::default().segment_bytes + (64 << 10)));
        let identity = Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };
        let mut worker =
            LogWorker::new(create(disk.clone(), identity, LogSizes::default()).unwrap(), 1 << 20);
        worker.add(entry(1));
        while worker.pause() < FULL_RETRY {
            worker.work(&mut |_| ()).unwrap();
        }
        (disk, worker)
    }

    #[test]
    fn no_batch_waits_for_the_zeros_of_a_whole_segment() {
        let disk = SimDisk::new();
        disk.forbid_allocation();
        let identity = Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };
        let mut worker =
            LogWorker::new(create(disk.clone(), identity, LogSizes::default()).unwrap(), 1 << 20);
        // The worker is never idle, and the first batch uses a quarter of the segment.
        for index in 1..=70 {
            worker.add(entry_with(index, if index == 1 { 4 << 20 } else { 200_000 }));
            let operations = disk.operations();
            while worker.has_writes() {
                worker.work(&mut |_| ()).unwrap();
                // The name of the new file counts as one byte.
                assert!(disk.pending_bytes() <= WAL_ZEROS_SYNC_BYTES + 1, "the next sync would take long");
            }
            // The zeros of the whole segment would need 64 writes.
            assert!(index == 1 || disk.operations() - operations < 10, "batch {index}");
        }
        assert_eq!(worker.writer.stored_bytes(), 2 * WAL_SEGMENT_BYTES);
    }

    #[test]
    fn constant_writes_do_not_delay_the_end_of_a_full_disk() {
        let (disk, mut worker) = full();
        disk.set_capacity(None);
        let has_space = (2..2_000).any(|index| {
            worker.add(entry(index));
            let mut has_space = false;
            worker.work(&mut |report| has_space |= matches!(report, LogReport::SpaceAvailable)).unwrap();
            has_space
        });
        assert!(has_space);
    }

    #[test]
    fn a_large_record_is_read_only_when_the_limit_allows_it() {
        let mut worker = full().1.with_reservations();
        let mut execute = |request| {
            worker.add(request);
            let mut reports = Vec::new();
            (0..3).for_each(|_| worker.work(&mut |report| reports.push(report)).unwrap());
            reports.pop()
        };
        execute(entry_with(2, 3 << 20));
        let before = execute(LogRequest::Read(NodeId(2), Index(1)));
        assert_matches!(before, Some(LogReport::Read(_, _, Some(range))) if range.entries.len() == 1);
        let Some(LogReport::LargeRecord(_, bytes)) = execute(LogRequest::Read(NodeId(2), Index(2))) else {
            panic!("the record was read");
        };
        assert_matches!(execute(LogRequest::LimitRecords(bytes - 1)), Some(LogReport::LargeRecord(..)));
        let allowed = execute(LogRequest::LimitRecords(bytes));
        assert_matches!(allowed, Some(LogReport::Read(NodeId(2), Index(2), Some(_))));
    }

    #[test]
    fn a_fragment_of_a_damaged_log_commits_a_skipped_entry_only_with_its_skip() {
        let skip = Payload::Command(Update::encode(ClusterTime(1), None, &skipping(Index(3))));
        let payloads = [Payload::Noop, Payload::Noop, Payload::Noop, skip, Payload::Noop];
        let identity = Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };
        let mut writer = create(SimDisk::new(), identity, LogSizes::default()).unwrap();
        for (index, payload) in (1..).zip(payloads) {
            let entries = vec![Entry { term: Term(1), payload }];
            let write = LogWrite {
                sequence: WriteSequence(index),
                hard_state: Some(HardState { term: Term(1), vote: None }),
                start: None,
                entries: Some(LogAppend { first: Index(index), entries, commit: Index(index - 1) }),
                then_send: Vec::new(),
            };
            writer.write(&mut vec![write]).unwrap();
        }

        // The new log begins after `_skip`, and each fragment has one entry.
        let at = |index| Position { index: Index(index), term: Term(1) };
        let (_, writer) = writer.into_damaged().rebuild(at(4), true).unwrap().unwrap();
        let mut worker = LogWorker::new(writer, 0);

        let commits = [2, 3].map(|last| {
            let outline = LogOutline { commit: at(last), term_ends: vec![at(last)] };
            worker.add(LogRequest::ReadFragment(NodeId(2), outline));
            let mut reports = Vec::new();
            worker.work(&mut |report| reports.push(report)).unwrap();
            let [LogReport::Fragment(_, Some(fragment))] = &reports[..] else { panic!("{reports:?}") };
            fragment.commit
        });
        assert_eq!(commits, [Index(2), Index(4)]);
    }

    #[test]
    fn reads_do_not_wait_while_the_disk_is_full() {
        let (_, mut worker) = full();
        for follower in [NodeId(2), NodeId(3)] {
            worker.add(LogRequest::Read(follower, Index(1)));
        }
        // After the first read, the worker executes the second one at once.
        for pause in [Span(0), FULL_RETRY] {
            let mut reports = Vec::new();
            worker.work(&mut |report| reports.push(report)).unwrap();
            assert_matches!(reports[..], [LogReport::Read(_, Index(1), Some(_))]);
            assert_eq!(worker.pause(), pause);
        }
    }
}
