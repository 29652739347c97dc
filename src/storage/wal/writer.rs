//! The writer: combines waiting writes into a batch, writes and syncs it, and then returns the messages that
//! had to wait for it.
//!
//! The writer has no thread of its own. Its owner collects incoming writes in a vector, calls
//! [`Writer::write`] until the vector is empty, and handles each [`DurableBatch`]. The writes that arrive
//! while one batch is being synced form the next one (R10). When there is nothing to write, the owner calls
//! [`Writer::prepare`] until the next segment is ready.
//!
//! A batch never spans two segments. So one sync makes it durable, and older segments need no further syncs.

use std::collections::VecDeque;
use std::{iter, mem};

use quorate_raft::{
    EntryRange, Envelope, HardState, Index, LogAppend, LogStart, LogWrite, Position, WriteAck,
};

use super::error::{OpenError, ReadError, WriteError};
use super::extent::Extent;
use super::growth::Growth;
use super::protection::Protection;
use super::reader::{PendingRead, Reader, Segments};
use super::record::{
    HARD_STATE_BYTES, LOG_START_BYTES, PREAMBLE_BYTES, RECORD_HEADER_BYTES, RecordBuilder, record_bytes,
    write_bytes,
};
use super::segment::{
    Header, Link, PLACEHOLDER_NAME, PREPARED_NAME, SEGMENT_HEADER_BYTES, SegmentNumber, u32_at,
};
use super::segment_pool::{NextSegment, PreparedFile, SegmentPool};
use super::sparse_index::{IndexedEntry, RecordLocation, SparseIndex};
use super::{Identity, LogSizes};
use crate::disk::{Disk, DiskFailure, During, ZEROS_PER_CALL, zeros};

/// The size of the buffer that is kept after a small record.
const KEPT_BYTES: usize = 256 << 10;

/// While records are smaller than this on average, zeros are written ahead of them; see [`zeros_ahead`]. For
/// larger ones, the zeros would be more bytes than the metadata that they save.
const SMALL_RECORD_BYTES: usize = 8 << 10;

/// The latest record counts as one of this many in the moving average.
const AVERAGED_RECORDS: usize = 16;

/// Appends to a log and reads its entries.
#[derive(Debug)]
pub struct Writer<D: Disk> {
    pub(super) disk: D,
    pub(super) identity: Identity,
    pub(super) options: LogSizes,
    /// `None` if the size of segments in `options` is fixed.
    pub(super) growth: Option<Growth>,
    /// Older segments that are still needed, oldest first.
    pub(super) sealed: VecDeque<SealedSegment>,
    pub(super) active: ActiveSegment<D::File>,
    reader: Reader<D::File>,
    /// Files for the next segments.
    pub(super) segment_pool: SegmentPool<D::File>,
    pub(super) state: LogState,
    /// `None` unless the log was opened with [`open_for_repair`](super::open_for_repair).
    pub(super) protection: Option<Protection<D::File>>,
    /// The total size of all records, in bytes, including those in deleted segments.
    written: u64,
    /// The record that is being written. Its buffers are reused.
    record: RecordBuilder,
    /// The moving average of the size of records, in bytes.
    average_record_bytes: usize,
    /// The first disk failure. After it, all calls return this failure.
    failed: Option<DiskFailure>,
}

/// The state that the log represents, without its entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LogState {
    pub(super) hard_state: HardState,
    /// The log starts after this position.
    pub(super) start: Position,
    /// The index of the next entry.
    pub(super) next: Index,
}

/// Identifies a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment {
    pub(super) number: SegmentNumber,
    /// See [`Header::first_index`].
    pub(super) first_index: Index,
    /// The checksum of the segment's header, which all of its records contain.
    pub(super) header_checksum: u32,
}

/// A complete segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct SealedSegment {
    pub(super) segment: Segment,
    /// Where the last record of the segment ends.
    pub(super) end: u64,
    /// The size of the file.
    pub(super) length: u64,
}

/// The segment that is being written.
#[derive(Debug)]
pub(super) struct ActiveSegment<F> {
    pub(super) segment: Segment,
    pub(super) file: F,
    /// Where the next record starts.
    pub(super) offset: u64,
    /// The link that the next record must have.
    pub(super) link: Link,
    /// The size of the file.
    pub(super) length: u64,
    /// From here on, the space of the file is allocated, but was never written.
    pub(super) written: u64,
}

/// An open log, from which a writer is created.
pub(super) struct OpenLog<F> {
    /// All segments but the newest, oldest first.
    pub(super) sealed: VecDeque<SealedSegment>,
    pub(super) active: ActiveSegment<F>,
    pub(super) state: LogState,
    pub(super) sparse_index: SparseIndex,
    /// The total size of all records, in bytes.
    pub(super) written: u64,
}

/// A batch that is on disk.
#[derive(Debug)]
pub struct DurableBatch {
    /// The last write of the batch. All earlier ones are durable too.
    pub ack: WriteAck,
    /// The messages that had to wait for the batch, in order (R2).
    pub then_send: Vec<Envelope>,
}

/// Creates a log in a directory. Replaces a log without content, which remains if the first start of the node
/// was interrupted.
///
/// # Errors
///
/// [`OpenError::AlreadyExists`]; [`OpenError::Full`] or [`OpenError::Failed`], after which the call can be
/// repeated.
pub fn create<D: Disk>(mut disk: D, identity: Identity, options: LogSizes) -> Result<Writer<D>, OpenError> {
    options.assert_valid();
    let names = disk.names().during("list", "the log's directory")?;
    let mut record = RecordBuilder::default();
    let state = LogState { hard_state: HardState::default(), start: Position::default(), next: Index(1) };
    for file in names.into_iter().filter(|name| SegmentNumber::of_file(name).is_some()) {
        if file != SegmentNumber(1).file_name() || !is_unused(&mut disk, &file, state, &mut record)? {
            return Err(OpenError::AlreadyExists { file });
        }
    }
    let link = Link { previous: 0, batch: 1 };
    let header = Header { identity, number: SegmentNumber(1), first_index: state.next, link };
    let prepared = SegmentPool::new().take(&mut disk, options.segment_bytes).map_err(open_error)?;
    record.reset();
    state.write_preamble(&mut record);
    let active = begin_segment(&mut disk, prepared, &header, &mut record)?;
    let written = active.offset - SEGMENT_HEADER_BYTES as u64;
    let (sealed, sparse_index) = (VecDeque::new(), options.new_sparse_index());
    Ok(Writer::resume(disk, identity, options, OpenLog { sealed, active, state, sparse_index, written }))
}

/// Whether nothing was written to a log after [`create`]: its first segment only contains the state of an
/// empty log, `initial`. `record` is a buffer.
fn is_unused<D: Disk>(
    disk: &mut D,
    name: &str,
    initial: LogState,
    record: &mut RecordBuilder,
) -> Result<bool, DiskFailure> {
    let (mut bytes, file) = (Vec::new(), disk.open(name).during("open", name)?);
    disk.read(&file, &mut bytes).during("read", name)?;
    let Some((header, records)) = bytes.split_first_chunk::<SEGMENT_HEADER_BYTES>() else { return Ok(false) };
    let header_checksum = u32_at(header, SEGMENT_HEADER_BYTES - 4);
    // Build the first record again, to compare it with the record in the file.
    record.reset();
    initial.write_preamble(record);
    record.finish(header_checksum, Link { previous: header_checksum, batch: 1 });
    let first_record: Vec<u8> = record.pieces().flatten().copied().collect();
    let after_first_record = records.strip_prefix(&first_record[..]);
    Ok(after_first_record.is_some_and(|rest| rest.iter().all(|byte| *byte == 0)))
}

/// Converts an error that has prevented the creation of a log.
pub(super) fn open_error(error: WriteError) -> OpenError {
    match error {
        WriteError::Full { bytes } => OpenError::Full { bytes },
        WriteError::Failed(failure) => OpenError::Failed(failure),
    }
}

impl<D: Disk> Writer<D> {
    /// Creates a writer for a new or recovered log, which continues after the last record of `log`.
    pub(super) fn resume(disk: D, identity: Identity, options: LogSizes, log: OpenLog<D::File>) -> Writer<D> {
        let OpenLog { sealed, active, state, sparse_index, written } = log;
        let reader = Reader::new(sparse_index, options.index_interval_bytes);
        Writer {
            disk,
            identity,
            options,
            growth: None,
            sealed,
            active,
            reader,
            segment_pool: SegmentPool::new(),
            state,
            protection: None,
            written,
            record: RecordBuilder::default(),
            average_record_bytes: 0,
            failed: None,
        }
    }

    /// Writes the first writes of `waiting` as one batch, and removes them from `waiting` when they are
    /// durable. If the first write contains a new start of the log, this is written before the batch. Writes
    /// without content need no batch: they only wait for earlier writes, which are already durable.
    ///
    /// # Errors
    ///
    /// [`WriteError::Full`]: there is no space for another segment. Nothing was written, and the call can be
    /// repeated. [`WriteError::Failed`]: the writer does not work any more.
    pub fn write(&mut self, waiting: &mut Vec<LogWrite>) -> Result<DurableBatch, WriteError> {
        self.check_failed()?;
        assert!(!waiting.is_empty(), "a batch has at least one write");
        if waiting[0].start.is_some() {
            self.write_log_start(&mut waiting[0])?;
        }
        let (count, bytes) = self.measure_batch(waiting);
        let reserved = self.bytes_to_reserve(waiting, count);
        let batch = &waiting[..count];
        let state = self.state.after(batch);
        if bytes > 0 {
            self.append(bytes, reserved, |record| batch.iter().for_each(|write| record.add_write(write)))?;
        }
        self.state = state;
        if let Some(Protection { extent, .. }) = &mut self.protection {
            for LogAppend { first, entries, commit } in
                batch.iter().filter_map(|write| write.entries.as_ref())
            {
                extent.append(*first, entries.iter().map(|entry| entry.term), *commit);
            }
        }
        let noted = self.note_sync().map_err(WriteError::from);
        self.remember_failure(noted)?;
        Ok(durable_batch(waiting.drain(..count)))
    }

    /// Begins the next segment although the present one has space.
    pub(super) fn begin_next_segment(&mut self) -> Result<(), WriteError> {
        self.check_failed()?;
        self.append(0, self.active.length, |_| ())?;
        let noted = self.note_sync().map_err(WriteError::from);
        self.remember_failure(noted)
    }

    /// Writes the term and vote, then the new start of the log. Each is durable before the next one is
    /// written, so a crash leaves a consistent state.
    fn write_log_start(&mut self, write: &mut LogWrite) -> Result<(), WriteError> {
        if let Some(hard_state) = write.hard_state {
            self.append(HARD_STATE_BYTES, 0, |record| record.add_hard_state(hard_state))?;
            self.state.hard_state = hard_state;
            write.hard_state = None;
        }
        if let Some(start) = write.start {
            self.compact(start)?;
            write.start = None;
        }
        Ok(())
    }

    /// Reads entries from `first` on, up to `bytes_max` in total (see
    /// [`Entry::size`](quorate_raft::Entry::size)), but at least one.
    ///
    /// # Errors
    ///
    /// [`ReadError::Compacted`] or [`ReadError::Unavailable`] if the log does not contain `first`. All other
    /// errors are final, as for [`Writer::write`]: a node must not use a log that it cannot read (D5, D6).
    /// Only a writer from [`open_for_repair`](super::open_for_repair) continues after [`ReadError::Damaged`].
    pub fn read(&mut self, first: Index, bytes_max: usize) -> Result<EntryRange, ReadError> {
        Ok(self.read_within(first, bytes_max, usize::MAX)?.expect("no record exceeds this limit"))
    }

    /// Like [`Writer::read`], but stops before a record above `record_bytes_max`. If it has no entry by then,
    /// it returns the size of that record.
    ///
    /// # Errors
    ///
    /// See [`Writer::read`].
    #[doc(hidden)]
    pub fn read_within(
        &mut self,
        first: Index,
        bytes_max: usize,
        record_bytes_max: usize,
    ) -> Result<Result<EntryRange, usize>, ReadError> {
        if let Some(failure) = &self.failed {
            return Err(ReadError::Failed(failure.clone()));
        }
        let LogState { start, next, .. } = self.state;
        if first <= start.index {
            return Err(ReadError::Compacted { start });
        }
        if first >= next {
            return Err(ReadError::Unavailable { next });
        }
        let segments = Segments { sealed: &self.sealed, active: &self.active };
        let request = PendingRead::new(first, start, next, bytes_max, record_bytes_max);
        let result = self.reader.read(&mut self.disk, &segments, request);
        self.reader.shrink(2 * self.options.batch_bytes);
        let can_repair = self.protection.is_some() && matches!(result, Err(ReadError::Damaged { .. }));
        self.failed = result.as_ref().err().filter(|_| !can_repair).and_then(ReadError::failure);
        result
    }

    /// The position before the first entry, and the index after the last one. The simulator uses this to read
    /// the whole log.
    pub fn range(&self) -> (Position, Index) {
        (self.state.start, self.state.next)
    }

    /// The total size of all records, in bytes: those that the log had when it was opened, and those written
    /// since. Deleted segments still count, so the value never decreases. Its growth since the last snapshot
    /// determines when to take the next one.
    pub fn written_bytes(&self) -> u64 {
        self.written
    }

    /// The size of the segments on the disk, in bytes, without recycled and prepared ones.
    pub fn stored_bytes(&self) -> u64 {
        self.sealed.iter().map(|sealed| sealed.length).sum::<u64>() + self.active.length
    }

    /// Sets the start of the log after a snapshot was made, and deletes segments that are no longer needed
    /// (R15, R16). `after` may be older than the snapshot: entries that the log keeps can be sent to
    /// followers that are slightly behind.
    fn compact(&mut self, start: LogStart) -> Result<(), WriteError> {
        let LogStart { after, keeps_tail } = start;
        assert!(after.index >= self.state.start.index, "the start of the log never decreases (S11)");
        assert!(
            after.term <= self.state.hard_state.term,
            "the snapshot has a higher term than the log (S15)"
        );
        if keeps_tail {
            assert!(
                after.index < self.state.next,
                "the log ends before its new start, entry {}",
                after.index.0
            );
        }
        self.append(LOG_START_BYTES, 0, |record| record.add_log_start(start))?;
        self.state.start = after;
        if let Some(Protection { extent, .. }) = &mut self.protection {
            if !keeps_tail {
                *extent = Extent::new(after.index.next(), None);
            }
            extent.start_after(after);
        }
        if !keeps_tail {
            self.state.next = after.index.next();
            self.reader.sparse_index.clear();
        }
        self.reader.sparse_index.truncate_before(after.index.next());
        let purged = self.purge().map_err(WriteError::from);
        self.remember_failure(purged)
    }

    /// Does a small part of the work to prepare the next segment. To be called repeatedly while the log is
    /// idle, and between batches if [`Writer::is_preparation_behind`] says so. If a batch needs the segment
    /// before it is ready, the batch waits for the rest of the work.
    ///
    /// # Errors
    ///
    /// As for [`Writer::write`]. [`WriteError::Full`] occurs while the current segment still has space, early
    /// enough to reject writes from clients (R16).
    pub fn prepare(&mut self) -> Result<NextSegment, WriteError> {
        self.check_failed()?;
        let step = self.with_fitting_size(|log, size| log.segment_pool.prepare(&mut log.disk, size));
        self.remember_failure(step)
    }

    /// Allocates the space that the next [`open`](super::open) needs for its copy of a segment, so that it
    /// succeeds even if the disk is full by then. To be called once, before anything is written. Returns
    /// `false` if the disk is too full already, or cannot allocate space.
    ///
    /// # Errors
    ///
    /// [`OpenError::Failed`].
    pub fn hold_space_for_recovery(&mut self) -> Result<bool, OpenError> {
        let file = self.disk.create(PLACEHOLDER_NAME);
        let allocated = file.and_then(|file| self.disk.allocate(&file, self.options.segment_bytes));
        match allocated.during("write", PLACEHOLDER_NAME) {
            Err(failure) if failure.is_full() => Ok(false),
            result => Ok(result?),
        }
    }

    /// Lets old segments that wait for recycling use this many bytes of the disk, and deletes the others. A
    /// few are kept in any case; see [`WAL_RECYCLED_MAX`](quorate_base::limits::WAL_RECYCLED_MAX).
    ///
    /// # Errors
    ///
    /// [`WriteError::Failed`].
    #[doc(hidden)]
    pub fn limit_recycled(&mut self, bytes: u64) -> Result<(), WriteError> {
        self.check_failed()?;
        let previous = mem::replace(&mut self.segment_pool.recycled_bytes_max, bytes);
        if bytes >= previous {
            return Ok(());
        }

        let removed = self.remove_surplus(Vec::new()).map_err(WriteError::from);
        self.remember_failure(removed)
    }

    /// Whether the next segment is ready.
    pub fn is_next_segment_ready(&self) -> bool {
        self.segment_pool.is_ready(self.options.segment_bytes)
    }

    /// Whether less of the next segment is prepared than is used of the present one. At this pace, a batch
    /// will have to wait for the rest.
    pub fn is_preparation_behind(&self) -> bool {
        self.segment_pool.prepared_bytes() < self.active.offset.min(self.options.segment_bytes)
    }

    /// Returns the earlier disk failure, if there was one. After a failed sync the content of the disk is
    /// unknown, and a second sync would report success without writing anything (D5).
    fn check_failed(&self) -> Result<(), WriteError> {
        self.failed.clone().map_or(Ok(()), |failure| Err(WriteError::Failed(failure)))
    }

    /// Stores a disk failure, after which all further calls fail too.
    fn remember_failure<T>(&mut self, result: Result<T, WriteError>) -> Result<T, WriteError> {
        if let Err(WriteError::Failed(failure)) = &result {
            self.failed = Some(failure.clone());
        }
        result
    }

    /// The number of waiting writes that fit into one batch, and their total size in bytes.
    fn measure_batch(&self, waiting: &[LogWrite]) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        for write in waiting {
            // A new start of the log begins a new batch.
            if bytes >= self.options.batch_bytes || write.start.is_some() {
                break;
            }
            count += 1;
            bytes += write_bytes(write);
        }
        (count, bytes)
    }

    /// How many bytes must remain in the segment after a batch of the first `count` waiting writes (see
    /// [`LogSizes::reserve_bytes`]).
    fn bytes_to_reserve(&self, waiting: &[LogWrite], count: usize) -> u64 {
        let (batch, later) = waiting.split_at(count);
        let has_entries = batch.iter().any(|write| write.entries.is_some());
        // A new start of the log can free space, but it must be written after the entries.
        let is_log_start_next = later.first().is_some_and(|write| write.start.is_some());
        match (has_entries, is_log_start_next) {
            (false, _) => 0,
            (true, true) => self.options.reserve_bytes / 2,
            (true, false) => self.options.reserve_bytes,
        }
    }

    /// Writes and syncs a record. `fill` adds the content of the record, which has `parts_bytes`. Starts a
    /// new segment if fewer than `reserved` bytes would remain in the current one.
    fn append(
        &mut self,
        parts_bytes: usize,
        reserved: u64,
        fill: impl FnOnce(&mut RecordBuilder),
    ) -> Result<(), WriteError> {
        // With the term and vote in every record, they survive damage in any earlier one (R38).
        let repeated = self.protection.as_ref().map(|_| self.state.hard_state);
        let bytes = record_bytes(repeated.map_or(0, |_| HARD_STATE_BYTES) + parts_bytes);
        let fits = self.active.offset + bytes as u64 + reserved <= self.active.length;
        self.record.reset();
        let result = if fits {
            repeated.into_iter().for_each(|hard_state| self.record.add_hard_state(hard_state));
            fill(&mut self.record);
            self.write_record().map_err(WriteError::from)
        } else {
            self.state.write_preamble(&mut self.record);
            fill(&mut self.record);
            self.rotate(parts_bytes)
        };
        let result = result.map(|location| self.index_record(location));
        self.record.shrink(2 * parts_bytes.max(KEPT_BYTES / 2).min(self.options.batch_bytes));
        self.remember_failure(result)
    }

    /// Adds the entries of the record that was just written to the sparse index.
    fn index_record(&mut self, location: RecordLocation) {
        self.written += self.record.len() as u64;
        let mut next = self.state.next;
        for part in self.record.entry_parts() {
            let first_entry = IndexedEntry { index: part.first, location, part_offset: part.part_offset };
            self.reader.sparse_index.insert(first_entry, next);
            next = part.next;
        }
    }

    /// Appends the record in `self.record` to the active segment, and syncs it. Returns its location.
    fn write_record(&mut self) -> Result<RecordLocation, DiskFailure> {
        let active = &mut self.active;
        let checksum = self.record.finish(active.segment.header_checksum, active.link);
        let number = active.segment.number;
        // The name is only formatted for an error.
        let failed = |operation, error| Err::<(), _>(error).during(operation, &number.file_name());
        let end = active.offset + self.record.len() as u64;
        // One large record among small ones must not count for long.
        let counted = self.record.len().min(AVERAGED_RECORDS * SMALL_RECORD_BYTES);
        self.average_record_bytes =
            (self.average_record_bytes * (AVERAGED_RECORDS - 1) + counted) / AVERAGED_RECORDS;
        let zero_count = zeros_ahead(active, end, self.average_record_bytes);
        let pieces = self.record.pieces().chain(zeros(zero_count));
        self.disk.append(&mut active.file, active.offset, pieces).or_else(|error| failed("write", error))?;
        self.disk.sync(&active.file).or_else(|error| failed("sync", error))?;
        let location =
            RecordLocation { segment: active.segment.number, offset: active.offset, link: active.link };
        (active.offset, active.written) = (end, active.written.max(end + zero_count));
        active.link = Link { previous: checksum, batch: active.link.batch + 1 };
        Ok(location)
    }

    /// Starts the next segment, and writes the record in `self.record` to it. The record contains the
    /// preamble (see [`LogState::write_preamble`]) and one batch. `parts_bytes` is the size of the batch; the
    /// segment is made larger if the batch needs that.
    fn rotate(&mut self, parts_bytes: usize) -> Result<RecordLocation, WriteError> {
        let first_record_end = SEGMENT_HEADER_BYTES + record_bytes(PREAMBLE_BYTES + parts_bytes);
        let length_min = first_record_end as u64 + self.options.reserve_bytes;
        let prepared =
            self.with_fitting_size(|log, size| log.segment_pool.take(&mut log.disk, size.max(length_min)))?;
        let header = Header {
            identity: self.identity,
            number: self.active.segment.number.next(),
            first_index: self.state.next,
            link: self.active.link,
        };
        let next = begin_segment(&mut self.disk, prepared, &header, &mut self.record)?;
        let link = Link { previous: next.segment.header_checksum, batch: header.link.batch };
        let location = RecordLocation { segment: header.number, offset: SEGMENT_HEADER_BYTES as u64, link };
        let ActiveSegment { segment, offset: end, length, .. } = mem::replace(&mut self.active, next);
        self.sealed.push_back(SealedSegment { segment, end, length });
        self.choose_segment_size()?;
        Ok(location)
    }

    /// Deletes or recycles segments that are not needed. A segment is not needed if the following one begins
    /// at or before the first entry of the log: its own entries have then been deleted or replaced.
    ///
    /// Only segments of the present size are recycled. One for a large record would waste space, and a
    /// smaller one would have to grow while others wait.
    fn purge(&mut self) -> Result<(), DiskFailure> {
        let first_entry = self.state.start.index.next();
        let (mut removed, mut recycled) = (Vec::new(), Vec::new());
        while let Some(oldest) = self.sealed.front() {
            let following = self.sealed.get(1).map_or(self.active.segment, |sealed| sealed.segment);
            if following.first_index > first_entry {
                break;
            }
            let (number, file) = (oldest.segment.number, oldest.segment.number.file_name());
            self.reader.close_below(following.number);
            let renamed = self.disk.rename(&file, &number.recycled_name());
            if renamed.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
                self.sealed.pop_front();
                continue;
            }
            renamed.during("rename", &file)?;
            if oldest.length == self.options.segment_bytes {
                recycled.push(number);
            } else {
                removed.push(number);
            }
            self.sealed.pop_front();
        }
        if removed.is_empty() && recycled.is_empty() {
            return Ok(());
        }

        self.disk.sync_directory().during("sync", "the log's directory")?;
        self.segment_pool.add_recycled(recycled);
        self.remove_surplus(removed)
    }

    /// Deletes the recycled segments that the pool gives up, together with these old segments.
    fn remove_surplus(&mut self, mut removed: Vec<SegmentNumber>) -> Result<(), DiskFailure> {
        removed.extend(self.segment_pool.take_surplus(self.sealed.len() + 1, self.options.segment_bytes));
        if removed.is_empty() {
            return Ok(());
        }

        let names: Vec<String> = removed.into_iter().map(SegmentNumber::recycled_name).collect();
        self.disk.remove_later(&names).during("remove", "old segments")
    }
}

impl LogState {
    /// Adds the term, the vote and the start of the log, with which every segment begins. So recovery does
    /// not need older segments for them.
    fn write_preamble(&self, record: &mut RecordBuilder) {
        record.add_hard_state(self.hard_state);
        record.add_log_start(LogStart { after: self.start, keeps_tail: true });
    }

    /// The state after `batch` was written. A new start of the log is not part of the batch: it was already
    /// written before. Panics if the consensus core has violated an invariant.
    fn after(mut self, batch: &[LogWrite]) -> LogState {
        assert!(batch.is_sorted_by_key(|write| write.sequence), "writes must be in order (R2)");
        for write in batch {
            if let Some(hard_state) = write.hard_state {
                assert!(hard_state.term >= self.hard_state.term, "terms never decrease (S11)");
                self.hard_state = hard_state;
            }
            if let Some(append) = &write.entries {
                self.append_entries(append);
            }
        }
        self
    }

    /// Checks that the new entries continue the log or replace its end, and updates the index of the next
    /// entry.
    fn append_entries(&mut self, append: &LogAppend) {
        let LogAppend { first, entries, .. } = append;
        assert!(
            *first <= self.next,
            "entry {} would leave a gap: the next one is {} (S22)",
            first.0,
            self.next.0
        );
        assert!(*first > self.start.index, "entry {} is before the start of the log (S14)", first.0);
        assert!(entries.is_sorted_by_key(|entry| entry.term), "terms in a log never decrease (S15)");
        let last = entries.last().expect("an append has at least one entry");
        assert!(last.term <= self.hard_state.term, "the entry has a higher term than the stored one (S15)");
        self.next = Index(first.0 + entries.len() as u64);
    }
}

/// Reports the writes of a durable batch: the sequence number of the last one, and the messages of all.
fn durable_batch(mut batch: impl Iterator<Item = LogWrite>) -> DurableBatch {
    let first = batch.next().expect("a batch has at least one write");
    let (mut last_sequence, mut then_send) = (first.sequence, first.then_send);
    for mut write in batch {
        last_sequence = write.sequence;
        then_send.append(&mut write.then_send);
    }
    DurableBatch { ack: WriteAck(last_sequence), then_send }
}

/// Writes the header and the first record to a prepared file and renames it to its segment name. After a
/// crash, there is either no segment of that name or a valid one.
pub(super) fn begin_segment<D: Disk>(
    disk: &mut D,
    prepared: PreparedFile<D::File>,
    header: &Header,
    record: &mut RecordBuilder,
) -> Result<ActiveSegment<D::File>, DiskFailure> {
    let PreparedFile { mut file, length, written, .. } = prepared;
    let (head, header_checksum) = header.encode();
    let link = Link { previous: header_checksum, batch: header.link.batch };
    let checksum = record.finish(header_checksum, link);
    let name = header.number.file_name();
    let offset = (SEGMENT_HEADER_BYTES + record.len()) as u64;
    let pieces = iter::once(&head[..]).chain(record.pieces()).chain(zeros(terminator(offset, length)));
    disk.append(&mut file, 0, pieces).during("write", PREPARED_NAME)?;
    disk.sync(&file).during("sync", PREPARED_NAME)?;
    disk.rename(PREPARED_NAME, &name).during("rename the prepared segment to", &name)?;
    disk.sync_directory().during("sync the directory of", &name)?;
    Ok(ActiveSegment {
        segment: Segment { number: header.number, first_index: header.first_index, header_checksum },
        file,
        offset,
        link: Link { previous: checksum, batch: link.batch + 1 },
        length,
        written,
    })
}

/// The number of zeros after the last record, which mark the end of the log: the size of a record's header,
/// or fewer at the end of the file. After them, the file may contain old records. `end` is where the last
/// record ends, and `file_length` the size of the file.
fn terminator(end: u64, file_length: u64) -> u64 {
    file_length.saturating_sub(end).min(RECORD_HEADER_BYTES as u64)
}

/// The number of zeros to write after a record that ends at `end`. A sync after a write to space that was
/// only allocated also commits metadata of the file system. So a record that gets there is followed by many
/// zeros if records are small, and the next ones overwrite them.
fn zeros_ahead<F>(active: &ActiveSegment<F>, end: u64, average_record_bytes: usize) -> u64 {
    let terminator = terminator(end, active.length);
    if average_record_bytes < SMALL_RECORD_BYTES && end + terminator > active.written {
        (active.length - end).min(ZEROS_PER_CALL)
    } else {
        terminator
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_raft::{Entry, LogAppend, NodeId, Payload, Term, WriteSequence};

    use super::*;
    use crate::disk::SimDisk;

    fn identity(incarnation: u64) -> Identity {
        Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(incarnation) }
    }

    #[test]
    fn zeros_are_written_ahead_of_small_records_that_reach_unwritten_space() {
        let mut active = create(SimDisk::new(), identity(1), LogSizes::default()).unwrap().active;
        active.written = 1_000;
        let terminator = RECORD_HEADER_BYTES as u64;
        assert_eq!(zeros_ahead(&active, 1_000 - terminator, 100), terminator);
        assert_eq!(zeros_ahead(&active, 1_000, 100), ZEROS_PER_CALL);
        assert_eq!(zeros_ahead(&active, 1_000, SMALL_RECORD_BYTES), terminator);
        assert_eq!(zeros_ahead(&active, active.length - 8, 100), 8, "the file does not grow");
    }

    #[test]
    fn zeros_are_written_again_when_small_records_follow_large_ones() {
        let sizes = LogSizes { segment_bytes: 2 << 20, ..LogSizes::default() };
        let mut writer = create(SimDisk::new(), identity(1), sizes).unwrap();
        let mut sequence = WriteSequence::default();
        for (count, bytes, has_zeros) in [(5, 256 << 10, false), (40, 100, true)] {
            for _ in 0..count {
                sequence.0 += 1;
                let entry = Entry { term: Term(1), payload: Payload::Command(vec![1; bytes].into()) };
                let entries =
                    Some(LogAppend { first: Index(sequence.0), entries: vec![entry], commit: Index(0) });
                let hard_state = Some(HardState { term: Term(1), vote: None });
                let write = LogWrite { sequence, hard_state, start: None, entries, then_send: Vec::new() };
                writer.write(&mut vec![write]).unwrap();
            }
            assert_eq!(writer.active.written > writer.active.offset + RECORD_HEADER_BYTES as u64, has_zeros);
        }
    }

    #[test]
    fn the_next_segment_is_ready_only_after_the_last_step_of_its_preparation() {
        let sizes = LogSizes { segment_bytes: 1 << 20, ..LogSizes::default() };
        let mut writer = create(SimDisk::new(), identity(1), sizes).unwrap();
        while writer.prepare().unwrap() == NextSegment::Preparing {
            assert!(!writer.is_next_segment_ready());
        }
        assert!(writer.is_next_segment_ready());
    }

    #[test]
    fn only_a_log_without_content_is_replaced() {
        let disk = SimDisk::new();
        let create = |incarnation| create(disk.clone(), identity(incarnation), LogSizes::default());
        create(1).unwrap();
        let mut writer = create(2).unwrap();
        let hard_state = Some(HardState { term: Term(1), vote: None });
        let sequence = WriteSequence::default();
        let write = LogWrite { sequence, hard_state, start: None, entries: None, then_send: Vec::new() };
        writer.write(&mut vec![write]).unwrap();
        assert_matches!(create(3).map(drop), Err(OpenError::AlreadyExists { .. }));
        assert!(super::super::open(disk, identity(2), LogSizes::default()).is_ok());
    }
}
