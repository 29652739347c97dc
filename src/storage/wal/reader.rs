//! Reads entries from the log files, for followers that need entries which the core no longer has in memory.
//!
//! A read starts at the last indexed entry before the requested ones. The entry that precedes them is read
//! too, because an append contains its term. Each record is verified before its content is used (D6). From an
//! unverified header, only the record's length is used, and only to read the rest of the record.
//!
//! The file is read in pieces that are as long as the interval of the sparse index. So a read processes at
//! most one interval more than necessary at each end, or one record if that is larger. The last piece stays
//! in memory, because the next read for the same follower usually continues there. It cannot become outdated:
//! written bytes never change, and segment numbers are never reused. At most one older segment is open.

use std::collections::VecDeque;
use std::ops::Range;

use quorate_raft::{Entry, EntryRange, Index, Position};

use super::error::ReadError;
use super::record::{EncodedEntry, EncodedPayload, Part, RECORD_HEADER_BYTES, Record, take_part};
use super::segment::SegmentNumber;
use super::sparse_index::{IndexedEntry, RecordLocation, SparseIndex};
use super::writer::{ActiveSegment, SealedSegment, Segment};
use crate::disk::{Disk, DiskFailure, During};

const UNREADABLE: &str = "a durable record cannot be read";

/// Finds log entries with the sparse index, and reads them from the segment files.
#[derive(Debug)]
pub(super) struct Reader<F> {
    pub(super) sparse_index: SparseIndex,
    /// The file of the older segment that was read last.
    open_segment: Option<(SegmentNumber, F)>,
    buffer: Buffer,
    /// Minimum number of bytes to read from a file at a time.
    read_bytes_min: u64,
}

/// All segments of the log.
pub(super) struct Segments<'a, F> {
    pub(super) sealed: &'a VecDeque<SealedSegment>,
    pub(super) active: &'a ActiveSegment<F>,
}

/// A part of a segment file in memory.
#[derive(Debug, Default)]
struct Buffer {
    /// `None` before the first read.
    segment: Option<SegmentNumber>,
    /// Where `bytes` starts in the file.
    offset: u64,
    bytes: Vec<u8>,
}

/// The segment that is being read.
struct SegmentFile<'a, F> {
    segment: Segment,
    file: &'a F,
    /// Where the last record ends.
    end: u64,
}

/// A read in progress.
pub(super) struct PendingRead {
    first: Index,
    /// The index after the last entry of the log.
    next: Index,
    /// Maximum size of the entries, in bytes. The first one may be larger.
    bytes_max: usize,
    /// The size of the entries that were read.
    bytes: usize,
    /// The position before `first`. `None` until it was read.
    previous: Option<Position>,
    entries: Vec<Entry>,
    /// Whether a limit is reached.
    is_full: bool,
    /// A larger record ends the read, in bytes.
    record_bytes_max: usize,
    /// The size of such a record.
    large_record: Option<usize>,
}

impl PendingRead {
    /// A request for the entries from `first` on. The log starts after `start`, ends before `next`, and must
    /// contain `first`.
    pub(super) fn new(
        first: Index,
        start: Position,
        next: Index,
        bytes_max: usize,
        record_bytes_max: usize,
    ) -> PendingRead {
        // The position before the first entry of the log is known. Otherwise, it has to be read.
        let previous = (first == start.index.next()).then_some(start);
        PendingRead {
            first,
            next,
            bytes_max,
            bytes: 0,
            previous,
            entries: Vec::new(),
            is_full: false,
            record_bytes_max,
            large_record: None,
        }
    }

    /// The first entry to read, which can be the entry before `first`.
    fn first_to_read(&self) -> Index {
        if self.previous.is_some() { self.first } else { self.first.previous() }
    }

    /// Adds the next entry that was read, unless `bytes_max` would be exceeded. Of the entry before `first`,
    /// only the term is needed.
    fn add_entry(&mut self, index: Index, entry: EncodedEntry<'_>) {
        if index < self.first {
            self.previous = Some(Position { index, term: entry.term });
            return;
        }
        let room = self.bytes_max.saturating_sub(self.bytes);
        if matches!(entry.payload, EncodedPayload::Command(bytes) if bytes.len() > room)
            && !self.entries.is_empty()
        {
            // It is not copied, because it can be large.
            self.is_full = true;
            return;
        }
        let entry = entry.decode();
        let bytes = self.bytes.saturating_add(entry.size());
        if self.entries.is_empty() || bytes <= self.bytes_max {
            self.entries.push(entry);
        }
        self.bytes = bytes;
        self.is_full = bytes >= self.bytes_max;
    }

    /// The entries, or the size of the record that has ended the read before the first one.
    fn finish(self) -> Result<EntryRange, usize> {
        if let Some(bytes) = self.large_record.filter(|_| self.entries.is_empty()) {
            return Err(bytes);
        }
        let previous = self.previous.expect("the read started with the previous entry");
        assert!(!self.entries.is_empty(), "the read includes the first entry");
        Ok(EntryRange { previous, entries: self.entries })
    }
}

impl<F> Reader<F> {
    pub(super) fn new(sparse_index: SparseIndex, read_bytes_min: u64) -> Reader<F> {
        Reader { sparse_index, open_segment: None, buffer: Buffer::default(), read_bytes_min }
    }

    /// Closes the open file if its segment is older than `oldest_kept`. That segment is being deleted, and
    /// its disk space is only freed when no process has the file open.
    pub(super) fn close_below(&mut self, oldest_kept: SegmentNumber) {
        self.open_segment.take_if(|(number, _)| *number < oldest_kept);
    }

    /// Frees the buffer if an unusually large record made it larger than `bytes_kept`.
    pub(super) fn shrink(&mut self, bytes_kept: usize) {
        if self.buffer.bytes.capacity() > bytes_kept {
            self.buffer = Buffer::default();
        }
    }

    /// Reads the requested entries. At each indexed entry, continues at the location in the index, because
    /// the entries that follow in the file may have been replaced later (see `sparse_index`).
    pub(super) fn read<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        segments: &Segments<'_, F>,
        mut request: PendingRead,
    ) -> Result<Result<EntryRange, usize>, ReadError> {
        let mut index = request.first_to_read();
        while index < request.next && !request.is_full {
            let (start, next_indexed) = self.sparse_index.find_entry(index);
            let end = next_indexed.unwrap_or(request.next);
            self.read_from(disk, segments, start, index..end, &mut request)?;
            index = end;
        }
        Ok(request.finish())
    }

    /// Reads the entries in `range`, which are between the indexed entry `start` and the next indexed one.
    fn read_from<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        segments: &Segments<'_, F>,
        start: IndexedEntry,
        range: Range<Index>,
        request: &mut PendingRead,
    ) -> Result<(), ReadError> {
        let IndexedEntry { mut index, mut location, mut part_offset } = start;
        let source = segments.find(disk, &mut self.open_segment, location.segment)?;
        while index < range.end && !request.is_full {
            let bytes = self.buffer.record_bytes(disk, &source, location, self.read_bytes_min)?;
            if bytes > request.record_bytes_max {
                (request.is_full, request.large_record) = (true, Some(bytes));
                break;
            }
            let invalid = |what| source.damaged(location.offset, what);
            let bytes = self.buffer.bytes_at(disk, &source, location.offset, bytes, self.read_bytes_min)?;
            let record = Record::parse(bytes, source.segment.header_checksum)
                .filter(|record| record.link == location.link)
                .ok_or_else(|| invalid(UNREADABLE))?;
            let mut parts =
                record.parts.get(part_offset..).ok_or_else(|| invalid("the record is too short"))?;
            while !parts.is_empty() && index < range.end && !request.is_full {
                let part = take_part(&mut parts).map_err(|_| invalid("the record cannot be decoded"))?;
                let Part::Entries { first, entries, .. } = part else { continue };
                if first != index {
                    return Err(invalid("the record contains other entries than expected"));
                }
                for entry in entries {
                    if index == range.end || request.is_full {
                        break;
                    }
                    if index >= range.start {
                        request.add_entry(index, entry);
                    }
                    index = index.next();
                }
            }
            let next_offset = location.offset + record.len() as u64;
            location = RecordLocation { offset: next_offset, link: record.next_link(), ..location };
            part_offset = 0;
        }
        Ok(())
    }
}

impl<'a, F> Segments<'a, F> {
    /// Finds the segment with this number. Opens its file, and stores it in `open_segment`, unless the file
    /// is already open.
    fn find<'b, D: Disk<File = F>>(
        &self,
        disk: &mut D,
        open_segment: &'b mut Option<(SegmentNumber, F)>,
        number: SegmentNumber,
    ) -> Result<SegmentFile<'b, F>, DiskFailure>
    where
        'a: 'b,
    {
        let ActiveSegment { segment, file, offset, .. } = self.active;
        if segment.number == number {
            return Ok(SegmentFile { segment: *segment, file, end: *offset });
        }
        let position = self.sealed.partition_point(|sealed| sealed.segment.number < number);
        let SealedSegment { segment, end, .. } = self.sealed[position];
        assert_eq!(segment.number, number, "a segment with indexed entries exists");
        if open_segment.as_ref().is_none_or(|(other, _)| *other != number) {
            let name = number.file_name();
            *open_segment = Some((number, disk.open(&name).during("open", &name)?));
        }
        let (_, file) = open_segment.as_ref().expect("the segment is open");
        Ok(SegmentFile { segment, file, end })
    }
}

impl<F> SegmentFile<'_, F> {
    fn damaged(&self, offset: u64, what: &str) -> ReadError {
        ReadError::Damaged { file: self.segment.number.file_name(), offset, what: what.to_owned() }
    }
}

impl Buffer {
    /// The size of the record at this location, according to its header.
    fn record_bytes<D: Disk>(
        &mut self,
        disk: &mut D,
        source: &SegmentFile<'_, D::File>,
        location: RecordLocation,
        read_bytes_min: u64,
    ) -> Result<usize, ReadError> {
        let invalid = || source.damaged(location.offset, UNREADABLE);
        let remaining = usize::try_from(source.end - location.offset).unwrap_or(usize::MAX);
        if remaining < RECORD_HEADER_BYTES {
            return Err(invalid());
        }
        let header = self.bytes_at(disk, source, location.offset, RECORD_HEADER_BYTES, read_bytes_min)?;
        Some(Record::claimed_bytes(header)).filter(|bytes| *bytes <= remaining).ok_or_else(invalid)
    }

    /// Returns `count` bytes at `offset`, which must be within the segment. If the buffer does not contain
    /// all of them, reads at least `read_bytes_min` more bytes from the file.
    fn bytes_at<D: Disk>(
        &mut self,
        disk: &mut D,
        source: &SegmentFile<'_, D::File>,
        offset: u64,
        count: usize,
        read_bytes_min: u64,
    ) -> Result<&[u8], DiskFailure> {
        let buffered = self.offset..=self.offset + self.bytes.len() as u64;
        if self.segment != Some(source.segment.number) || !buffered.contains(&offset) {
            self.bytes.clear();
            (self.segment, self.offset) = (Some(source.segment.number), offset);
        }
        let mut start = usize::try_from(offset - self.offset).expect("the offset is in the buffer");
        if self.bytes.len() < start + count {
            // Keep some bytes before `offset`: the next read usually starts at an indexed entry there. The
            // distance between two indexed entries is about `read_bytes_min`.
            let discarded = start.saturating_sub(usize::try_from(read_bytes_min).unwrap_or(usize::MAX));
            self.bytes.drain(..discarded);
            self.offset += discarded as u64;
            start -= discarded;
            self.extend(disk, source, start + count, read_bytes_min)?;
        }
        Ok(&self.bytes[start..start + count])
    }

    /// Extends the buffer to at least `count` bytes. Reads at least `read_bytes_min` bytes, unless the
    /// segment ends before.
    fn extend<D: Disk>(
        &mut self,
        disk: &mut D,
        source: &SegmentFile<'_, D::File>,
        count: usize,
        read_bytes_min: u64,
    ) -> Result<(), DiskFailure> {
        let buffered = self.bytes.len();
        let from = self.offset + buffered as u64;
        let missing = (count - buffered) as u64;
        let read_bytes = missing.max(read_bytes_min).min(source.end - from);
        let read_bytes = usize::try_from(read_bytes).expect("a record fits in memory");
        self.bytes.reserve_exact(read_bytes);
        self.bytes.resize(buffered + read_bytes, 0);
        disk.read_at(source.file, from, &mut self.bytes[buffered..])
            .during("read", &source.segment.number.file_name())
    }
}
