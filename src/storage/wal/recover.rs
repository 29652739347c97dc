//! Recovery: opens the log after a shutdown or crash.
//!
//! There are three steps. First, choose the segments: the consecutive numbers up to the newest. Second, read
//! them and verify all records. If an invalid record is not at the end of the log, the log is damaged;
//! otherwise it is a torn write. Third, repair the log and make durable what was read. Nothing changes before
//! the third step, and each of its actions leaves a log with the same content, so recovery can be
//! interrupted.
//!
//! Segments before a gap in the numbers are left over from an interrupted deletion, provided that the later
//! segments do not need them. Otherwise, a segment is missing.
//!
//! Entries are verified but not kept in memory. [`Writer::read`] reads them again when they are needed.

use std::collections::VecDeque;
use std::iter;

use quorate_raft::{HardState, Index, LogStart, Position};

use super::error::OpenError;
use super::extent::Extent;
use super::record::{ALIGNMENT, EncodedEntry, Part, RECORD_HEADER_BYTES, Record, take_part};
use super::segment::{
    Header, Link, PLACEHOLDER_NAME, PREPARED_NAME, SEGMENT_HEADER_BYTES, SegmentNumber, is_recycled,
};
use super::sparse_index::{IndexedEntry, RecordLocation, SparseIndex};
use super::sync_mark::SyncMark;
use super::terms::Terms;
use super::writer::{ActiveSegment, LogState, OpenLog, SealedSegment, Segment, Writer};
use super::{Identity, LogSizes, RecoveredLog, TornTail};
use crate::disk::{Disk, DiskFailure, During, write_pieces, write_zeros};

/// Opens the log on `disk`. Returns its state and a writer that appends to it. Everything that is returned is
/// durable (D3).
///
/// # Errors
///
/// Any [`OpenError`] except [`OpenError::AlreadyExists`].
pub fn open<D: Disk>(
    mut disk: D,
    identity: Identity,
    options: LogSizes,
) -> Result<(RecoveredLog, Writer<D>), OpenError> {
    let names = disk.names().during("list", "the log's directory")?;
    verify(&mut disk, identity, options, &names)?.resume(disk, identity, options)
}

/// A log whose records were all read.
pub(super) struct VerifiedLog {
    names: Vec<String>,
    files: SegmentFiles,
    scan: ScanResult,
    /// The content of the newest segment.
    buffer: Vec<u8>,
}

/// Reads the log that consists of these files, and changes nothing.
pub(super) fn verify<D: Disk>(
    disk: &mut D,
    identity: Identity,
    options: LogSizes,
    names: &[String],
) -> Result<VerifiedLog, OpenError> {
    options.assert_valid();
    let files = SegmentFiles::of(names)?;
    let mut buffer = Vec::new();
    let scan = scan_segments(disk, identity, &files.consecutive, options.new_sparse_index(), &mut buffer)?;
    Ok(VerifiedLog { names: names.to_vec(), files, scan, buffer })
}

impl VerifiedLog {
    /// Checks that the log has all records that were synced; see [`open_for_repair`](super::open_for_repair).
    pub(super) fn compare_with(
        mut self,
        mark: Option<SyncMark>,
        has_peers: bool,
    ) -> Result<VerifiedLog, OpenError> {
        let Some(mark) = mark.filter(|mark| mark.batch >= self.scan.end.link.batch) else { return Ok(self) };
        let (file, offset) = (mark.segment.file_name(), self.scan.end.offset);
        if self.files.consecutive.last() != Some(&mark.segment) {
            return Err(OpenError::MissingSegment { file });
        }
        let synced = usize::try_from(mark.end).ok().and_then(|end| self.buffer.get(..end));
        if has_peers || !synced.is_some_and(|bytes| bytes.ends_with(&[0; 16])) {
            return Err(damaged(&file, offset, "the record was synced, but is invalid"));
        }
        self.scan.torn_tail = Some(TornTail { file, offset: offset as u64 });
        Ok(self)
    }

    /// The entries of the log.
    pub(super) fn extent(&self) -> Extent {
        let Replay { start, next, commit, ref terms, .. } = self.scan.replay;
        Extent { next, commit, terms: terms.clone(), ..Extent::new(start.index.next(), Some(start.term)) }
    }

    /// Makes the log durable, and returns its state and a writer.
    pub(super) fn resume<D: Disk>(
        self,
        mut disk: D,
        identity: Identity,
        options: LogSizes,
    ) -> Result<(RecoveredLog, Writer<D>), OpenError> {
        let VerifiedLog { names, files, scan, buffer } = self;
        let has_prepared = names.iter().any(|name| name == PREPARED_NAME);
        delete_unused(&mut disk, &names)?;
        let active = repair(&mut disk, options, &files, &scan, &buffer, has_prepared)?;
        let ScanResult { replay, segments: mut sealed, torn_tail, .. } = scan;
        let written = sealed.iter().map(|sealed| sealed.end - SEGMENT_HEADER_BYTES as u64).sum();
        // The newest segment is the active one.
        sealed.pop_back();
        let state = replay.state();
        let Replay { hard_state, start, next, commit, sparse_index, .. } = replay;
        let recovered = RecoveredLog { hard_state, start, last: next.previous(), commit, torn_tail };
        let open_log = OpenLog { sealed, active, state, sparse_index, written };
        Ok((recovered, Writer::resume(disk, identity, options, open_log)))
    }
}

/// Higher indexes are invalid. Calculations with them could overflow.
const INDEX_MAX: Index = Index(u64::MAX >> 1);

/// The segment files in the directory.
struct SegmentFiles {
    /// The newest segments, with consecutive numbers.
    consecutive: Vec<SegmentNumber>,
    /// Segments before a gap in the numbers, which an interrupted deletion has left.
    leftover: Vec<SegmentNumber>,
}

impl SegmentFiles {
    /// Finds the segments among the names of all files.
    fn of(names: &[String]) -> Result<SegmentFiles, OpenError> {
        let mut numbers = names.iter().filter_map(|name| SegmentNumber::of_file(name)).collect::<Vec<_>>();
        numbers.sort_unstable();
        if numbers.is_empty() {
            return Err(OpenError::NotFound);
        }
        let last_gap = numbers.windows(2).rposition(|pair| pair[0].next() != pair[1]);
        let consecutive = numbers.split_off(last_gap.map_or(0, |position| position + 1));
        Ok(SegmentFiles { consecutive, leftover: numbers })
    }
}

/// The result of reading all segments.
struct ScanResult {
    replay: Replay,
    /// All segments, oldest first.
    segments: VecDeque<SealedSegment>,
    /// Where the valid records of the newest segment end.
    end: RecordsEnd,
    torn_tail: Option<TornTail>,
}

/// Where the valid records of a segment end.
#[derive(Clone, Copy)]
struct RecordsEnd {
    /// The checksum of the segment's header, which all of its records contain.
    header_checksum: u32,
    offset: usize,
    /// The link that the next record must have.
    link: Link,
}

/// Reads and verifies all segments. Afterwards `buffer` contains the newest one.
fn scan_segments<D: Disk>(
    disk: &mut D,
    identity: Identity,
    numbers: &[SegmentNumber],
    sparse_index: SparseIndex,
    buffer: &mut Vec<u8>,
) -> Result<ScanResult, OpenError> {
    let mut replay = Replay::new(sparse_index);
    let mut segments = VecDeque::new();
    let mut previous_end: Option<RecordsEnd> = None;
    for number in numbers {
        let file = number.file_name();
        let handle = disk.open(&file).during("open", &file)?;
        disk.read(&handle, buffer).during("read", &file)?;
        let (header, header_checksum) = Header::decode(buffer, identity, *number)?;
        if let Some(end) = previous_end {
            let previous_file = number.previous().file_name();
            let checked = replay.check_continuation(&header, end);
            checked.map_err(|what| damaged(&previous_file, end.offset, what))?;
        } else if header.first_index <= INDEX_MAX {
            (replay.first_read, replay.next) = (header.first_index, header.first_index);
        } else {
            return Err(damaged(&file, 0, "the first index of the segment is too high"));
        }
        let link = Link { previous: header_checksum, batch: header.link.batch };
        let start = RecordsEnd { header_checksum, offset: SEGMENT_HEADER_BYTES, link };
        let end = replay.replay_segment(*number, buffer, start)?;
        let segment = Segment { number: *number, first_index: header.first_index, header_checksum };
        let length = buffer.len() as u64;
        segments.push_back(SealedSegment { segment, end: end.offset as u64, length });
        previous_end = Some(end);
    }
    let end = previous_end.expect("there is at least one segment");
    let newest = numbers.last().expect("there is at least one segment").file_name();
    let torn_tail = check_tail(&newest, buffer, end)?;
    replay.check_complete(numbers[0])?;
    Ok(ScanResult { replay, segments, end, torn_tail })
}

fn damaged(file: &str, offset: usize, what: impl Into<String>) -> OpenError {
    OpenError::Damaged { file: file.to_owned(), offset: offset as u64, what: what.into() }
}

/// Checks the space after the last valid record of the newest segment. It is unused, or contains a torn
/// write, or proves that the log is damaged.
///
/// Unused space starts with zeros. After them there can be records of a recycled segment, which have another
/// header checksum and lower batch numbers. A record is only written when the previous one is durable. So if
/// a valid record follows an invalid one, the invalid one was durable and may have been acknowledged (D7).
fn check_tail(file: &str, bytes: &[u8], end: RecordsEnd) -> Result<Option<TornTail>, OpenError> {
    let tail = &bytes[end.offset..];
    let offsets = (end.offset..bytes.len().saturating_sub(RECORD_HEADER_BYTES)).step_by(ALIGNMENT);
    // Skip zeros, to save time: a record begins with its length, which is never 0.
    for offset in offsets.filter(|offset| bytes[*offset..*offset + 4] != [0; 4]) {
        let record = Record::parse(&bytes[offset..], end.header_checksum);
        if record.is_some_and(|record| record.link.batch >= end.link.batch) {
            let what = format!("the record is invalid, but a valid one follows at byte {offset}");
            return Err(damaged(file, end.offset, what));
        }
    }
    let is_unused = tail.iter().take(RECORD_HEADER_BYTES).all(|byte| *byte == 0);
    Ok((!is_unused).then(|| TornTail { file: file.to_owned(), offset: end.offset as u64 }))
}

/// The state of the log, updated record by record.
struct Replay {
    hard_state: HardState,
    start: Position,
    /// The first entry that was read. At first there can be a gap between `start` and this entry, because the
    /// segments with the entries in between were deleted. Then a later record moves `start` to the end of the
    /// gap.
    first_read: Index,
    /// The index after the last entry.
    next: Index,
    /// The terms of the entries from `first_read` on.
    terms: Terms,
    /// The highest known commit index.
    commit: Index,
    sparse_index: SparseIndex,
}

impl Replay {
    fn new(sparse_index: SparseIndex) -> Replay {
        Replay {
            hard_state: HardState::default(),
            start: Position::default(),
            first_read: Index::default(),
            next: Index::default(),
            terms: Terms::default(),
            commit: Index::default(),
            sparse_index,
        }
    }

    fn state(&self) -> LogState {
        LogState { hard_state: self.hard_state, start: self.start, next: self.next }
    }

    /// Checks that the segment with this header continues the previous one, whose valid records end at `end`.
    /// Otherwise, records at the end of the previous segment are damaged.
    fn check_continuation(&self, header: &Header, end: RecordsEnd) -> Result<(), String> {
        if header.link != end.link {
            return Err("the valid records end here, but the next segment does not continue them".to_owned());
        }
        if header.first_index != self.next {
            return Err(format!(
                "entry {} should follow, but the next segment starts with entry {}",
                self.next.0, header.first_index.0
            ));
        }
        Ok(())
    }

    /// Applies the valid records of one segment, from `start` on. Returns where the last one ends.
    fn replay_segment(
        &mut self,
        number: SegmentNumber,
        bytes: &[u8],
        start: RecordsEnd,
    ) -> Result<RecordsEnd, OpenError> {
        let (file, mut end) = (number.file_name(), start);
        while let Some(record) = Record::parse(&bytes[end.offset..], end.header_checksum)
            && record.link == end.link
        {
            let location = RecordLocation { segment: number, offset: end.offset as u64, link: end.link };
            self.replay_record(&record, location).map_err(|what| damaged(&file, end.offset, what))?;
            end.link = record.next_link();
            end.offset += record.len();
        }
        if end.offset == SEGMENT_HEADER_BYTES {
            // This is no torn write: the first record was durable before the file got its name.
            return Err(damaged(&file, end.offset, "the first record of the segment is invalid"));
        }
        Ok(end)
    }

    /// Applies a record, and adds its entries to the sparse index.
    fn replay_record(&mut self, record: &Record<'_>, location: RecordLocation) -> Result<(), String> {
        let mut rest = record.parts;
        while !rest.is_empty() {
            let next = self.next;
            let part_offset = record.parts.len() - rest.len();
            let part = take_part(&mut rest).map_err(|_| "the record cannot be decoded".to_owned())?;
            if let Part::Entries { first, .. } = part {
                self.sparse_index.insert(IndexedEntry { index: first, location, part_offset }, next);
            }
            self.apply(part)?;
        }
        Ok(())
    }

    /// Applies a part of a record. The error says how this part contradicts earlier ones.
    fn apply(&mut self, part: Part<'_>) -> Result<(), String> {
        match part {
            Part::HardState(hard_state) if hard_state.term < self.hard_state.term => {
                Err("the term decreases".to_owned())
            }
            Part::HardState(hard_state) => {
                self.hard_state = hard_state;
                Ok(())
            }
            Part::Entries { first, entries, commit } => self.apply_entries(first, &entries, commit),
            Part::LogStart(start) => self.apply_log_start(start),
        }
    }

    /// Applies new entries. They replace all entries from `first` on.
    fn apply_entries(
        &mut self,
        first: Index,
        entries: &[EncodedEntry<'_>],
        commit: Index,
    ) -> Result<(), String> {
        if first > self.next || first <= self.start.index {
            return Err(format!("the entries from {} on do not continue the log", first.0));
        }
        if first <= self.commit {
            return Err(format!("the entries from {} on replace committed ones", first.0));
        }
        if first < self.first_read {
            // These entries replace some that could not be read, because their segment was deleted.
            self.first_read = first;
        }
        self.terms.truncate(first);
        let previous_term = self.terms.last().unwrap_or(self.start.term);
        let terms = entries.iter().map(|entry| entry.term);
        if !iter::once(previous_term).chain(terms.clone()).chain([self.hard_state.term]).is_sorted() {
            return Err(format!("the entries from {} on have terms in the wrong order", first.0));
        }
        self.next = first;
        for term in terms {
            self.terms.push(self.next, term);
            self.next = self.next.next();
        }
        self.commit = self.commit.max(commit);
        Ok(())
    }

    /// Applies a new start of the log, or the present one, which every segment repeats at its beginning.
    fn apply_log_start(&mut self, LogStart { after, keeps_tail }: LogStart) -> Result<(), String> {
        let contradiction = || {
            let after = after.index.0;
            Err(format!("the log starts after entry {after} here, which contradicts earlier records"))
        };
        let is_impossible = after.index < self.start.index
            || after.term > self.hard_state.term
            || after.index > INDEX_MAX
            || (keeps_tail && after.index >= self.next);
        if is_impossible {
            return contradiction();
        }
        if !keeps_tail {
            self.terms.clear();
            (self.first_read, self.next) = (after.index.next(), after.index.next());
            self.sparse_index.clear();
        } else if after.index >= self.first_read {
            // The entry before the new start was read, so its term is known.
            if self.terms.at(after.index) != Some(after.term) {
                return contradiction();
            }
            self.first_read = after.index.next();
        }
        self.start = after;
        // A snapshot only contains committed entries.
        self.commit = self.commit.max(after.index);
        self.sparse_index.truncate_before(after.index.next());
        Ok(())
    }

    /// Checks that all entries from the start of the log on were read. Otherwise, an older segment is missing
    /// (S22).
    fn check_complete(&self, oldest: SegmentNumber) -> Result<(), OpenError> {
        if self.first_read == self.start.index.next() {
            return Ok(());
        }
        if oldest == SegmentNumber(1) {
            return Err(damaged(
                &oldest.file_name(),
                0,
                "the first segment does not begin at the start of the log",
            ));
        }
        Err(OpenError::MissingSegment { file: oldest.previous().file_name() })
    }
}

/// Deletes old segments that an earlier process wanted to recycle. Their new names may not be durable, so
/// writing to them is not safe. Also deletes the placeholder, whose space the repair may need.
pub(super) fn delete_unused<D: Disk>(disk: &mut D, names: &[String]) -> Result<(), DiskFailure> {
    for name in names.iter().filter(|name| is_recycled(name) || *name == PLACEHOLDER_NAME) {
        disk.remove(name).during("remove", name)?;
    }
    Ok(())
}

/// Makes the log durable without changing its content. Can be interrupted after each step. `newest` is the
/// content of the newest segment file. `has_prepared`: the directory has a file that was prepared for the
/// next segment.
fn repair<D: Disk>(
    disk: &mut D,
    options: LogSizes,
    files: &SegmentFiles,
    scan: &ScanResult,
    newest: &[u8],
    has_prepared: bool,
) -> Result<ActiveSegment<D::File>, OpenError> {
    let (_, older) = files.consecutive.split_last().expect("there is at least one segment");
    for number in older {
        let file = number.file_name();
        let handle = disk.open(&file).during("open", &file)?;
        disk.sync(&handle).during("sync", &file)?;
    }
    let active = copy_newest_segment(disk, options, scan, newest, has_prepared)?;
    for number in &files.leftover {
        let file = number.file_name();
        disk.remove(&file).during("remove", &file)?;
    }
    disk.sync_directory().during("sync", "the log's directory")?;
    Ok(active)
}

/// Replaces the newest segment by a copy without the torn write. Syncing the original would not be safe:
/// after a failed sync, the kernel can show data that it will never write. Writes the copy to the
/// prepared file if there is one: its space is allocated, so this works on a full disk.
fn copy_newest_segment<D: Disk>(
    disk: &mut D,
    options: LogSizes,
    scan: &ScanResult,
    newest: &[u8],
    has_prepared: bool,
) -> Result<ActiveSegment<D::File>, OpenError> {
    let end = scan.end;
    let offset = end.offset as u64;
    let prepared = if has_prepared { disk.open(PREPARED_NAME) } else { disk.create(PREPARED_NAME) };
    let file = prepared.during("open", PREPARED_NAME).map_err(|failure| full_or_failed(failure, offset))?;
    let length = disk.length(&file).during("read the length of", PREPARED_NAME)?;
    // A segment that is larger than `segment_bytes` keeps its space for votes.
    let with_reserve = (offset + options.reserve_bytes).min(newest.len() as u64);
    let length = length.max(options.segment_bytes).max(with_reserve);
    let valid = iter::once(&newest[..end.offset]);
    let written = write_pieces(disk, &file, 0, valid).during("write", PREPARED_NAME);
    written.map_err(|failure| full_or_failed(failure, length))?;
    // The rest of a prepared file can contain old data, which must be overwritten.
    let allocated = if has_prepared { Ok(false) } else { disk.allocate(&file, length) };
    let allocated = allocated.during("write", PREPARED_NAME);
    let is_allocated = allocated.map_err(|failure| full_or_failed(failure, length - offset))?;
    let mut written_to = offset;
    while !is_allocated && written_to < length {
        let missing = length - written_to;
        let written = write_zeros(disk, &file, written_to, missing).during("write", PREPARED_NAME);
        written_to += written.map_err(|failure| full_or_failed(failure, missing))?;
    }
    disk.sync(&file).during("sync", PREPARED_NAME)?;
    let SealedSegment { segment, .. } = *scan.segments.back().expect("there is at least one segment");
    let name = segment.number.file_name();
    disk.rename(PREPARED_NAME, &name).during("rename the prepared segment to", &name)?;
    Ok(ActiveSegment { segment, file, offset, link: end.link, length, written: written_to })
}

/// Converts a failed write that needed this many bytes. Distinguishes a full disk from other failures.
pub(super) fn full_or_failed(failure: DiskFailure, bytes: u64) -> OpenError {
    if failure.is_full() { OpenError::Full { bytes } } else { OpenError::Failed(failure) }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Term;

    use super::*;
    use crate::wal::record::EncodedPayload;

    fn entries(first: u64, terms: &[u64]) -> Part<'static> {
        written_with_commit(first, terms, 0)
    }

    /// Entries from `first` on with these terms, which were written when the commit index was `commit`.
    fn written_with_commit(first: u64, terms: &[u64], commit: u64) -> Part<'static> {
        let entry = |term: &u64| EncodedEntry { term: Term(*term), payload: EncodedPayload::Noop };
        Part::Entries {
            first: Index(first),
            entries: terms.iter().map(entry).collect(),
            commit: Index(commit),
        }
    }

    fn log_start(index: u64, term: u64, keeps_tail: bool) -> Part<'static> {
        Part::LogStart(LogStart { after: Position { index: Index(index), term: Term(term) }, keeps_tail })
    }

    /// A log with term 5 and the entries 11 to 14, which starts after a snapshot.
    fn replay() -> Replay {
        let mut replay =
            Replay { first_read: Index(1), next: Index(1), ..Replay::new(SparseIndex::new(100)) };
        replay.apply(Part::HardState(HardState { term: Term(5), vote: None })).unwrap();
        replay.apply(log_start(10, 3, false)).unwrap();
        replay.apply(entries(11, &[3, 3, 4])).unwrap();
        replay.apply(written_with_commit(14, &[5], 12)).unwrap();
        replay
    }

    #[test]
    fn contradicting_records_are_rejected_even_if_their_checksums_match() {
        let contradictions = [
            ("a gap", entries(16, &[5])),
            ("entries in the snapshot", entries(10, &[5])),
            ("a term that decreases", entries(14, &[3])),
            ("a term below the snapshot's", entries(11, &[2])),
            ("a term that decreases within a record", entries(15, &[5, 4])),
            ("a term above the stored one", entries(15, &[6])),
            ("a stored term that decreases", Part::HardState(HardState { term: Term(4), vote: None })),
            ("committed entries replaced", entries(12, &[5])),
            ("a log start that decreases", log_start(9, 3, true)),
            ("a log start with the wrong term", log_start(12, 4, true)),
            ("a log start after the last entry", log_start(15, 5, true)),
            ("a log start with a higher term", log_start(20, 6, false)),
        ];
        for (what, part) in contradictions {
            assert!(replay().apply(part).is_err(), "{what}");
        }
    }

    #[test]
    fn the_commit_index_is_the_highest_that_was_written() {
        let mut replay = replay();
        assert_eq!(replay.commit, Index(12));
        replay.apply(entries(15, &[5])).unwrap();
        assert_eq!(replay.commit, Index(12), "a batch without a commit index changes nothing");
        replay.apply(log_start(13, 4, true)).unwrap();
        assert_eq!(replay.commit, Index(13), "a snapshot only contains committed entries");
    }

    #[test]
    fn a_log_start_keeps_or_drops_later_entries() {
        let mut kept = replay();
        kept.apply(log_start(12, 3, true)).unwrap();
        assert_eq!((kept.first_read, kept.next), (Index(13), Index(15)));
        let mut dropped = replay();
        dropped.apply(log_start(12, 4, false)).unwrap();
        assert_eq!((dropped.first_read, dropped.next), (Index(13), Index(13)));
    }
}
