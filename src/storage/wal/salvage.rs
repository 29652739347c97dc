//! Reads what remains of a damaged log: the entries around the damage, and where the log ended (R38).
//!
//! A *hole* is a sequence of records that cannot be read. It may have contained anything. So after a hole,
//! the term, the vote and the last entry are unknown until a later record or the sync mark states them.

use quorate_base::limits::ENTRY_READ_BYTES;
use quorate_raft::{Entry, HardState, Index, LogFragment, LogOutline, LogStart, Position, Term};

use super::Identity;
use super::error::OpenError;
use super::extent::Extent;
use super::record::{ALIGNMENT, EncodedEntry, Part, RECORD_HEADER_BYTES, Record, take_part};
use super::segment::{Header, SEGMENT_HEADER_BYTES, SegmentNumber, u32_at};
use super::sync_mark::SyncMark;
use crate::disk::{Disk, DiskFailure, During};

/// Records are read in pieces of about this size.
const PIECE_BYTES: usize = 64 << 10;

/// The readable entries of some segments.
#[derive(Debug)]
pub(super) struct Salvage {
    pub(super) segments: Vec<SegmentNumber>,
    /// The one with the most up-to-date end first.
    runs: Vec<Run>,
    /// The term and vote at the end of the log; `None` if they are lost.
    pub(super) hard_state: Option<HardState>,
    /// The last entry of the log; `None` if that is unknown.
    pub(super) last: Option<Position>,
    /// The batch number after the last known one.
    pub(super) next_batch: u64,
}

/// The entries between two holes.
#[derive(Debug)]
struct Run {
    extent: Extent,
    pieces: Vec<Piece>,
}

/// Consecutive records of a segment. They contain the entries from `first` up to the next piece.
#[derive(Clone, Copy, Debug)]
struct Piece {
    first: Index,
    segment: SegmentNumber,
    header_checksum: u32,
    offset: usize,
    end: usize,
    /// Where the part with `first` starts in the first record.
    part_offset: usize,
}

/// The state while the segments are read.
struct Scanner {
    salvage: Salvage,
    mark: Option<SyncMark>,
    /// The entries since the last hole.
    run: Option<Run>,
    /// The start of the log, if a record since the last hole has stated it.
    start: Option<Position>,
}

impl Salvage {
    /// Reads these segments, oldest first, and changes nothing.
    pub(super) fn scan<D: Disk>(
        disk: &mut D,
        identity: Identity,
        segments: Vec<SegmentNumber>,
        mark: Option<SyncMark>,
    ) -> Result<Salvage, OpenError> {
        let salvage =
            Salvage { segments: Vec::new(), runs: Vec::new(), hard_state: None, last: None, next_batch: 0 };
        let (mut scanner, mut bytes) = (Scanner { salvage, mark, run: None, start: None }, Vec::new());
        let mut is_end_readable = true;
        for number in &segments {
            let name = number.file_name();
            let file = disk.open(&name).during("open", &name)?;
            disk.read(&file, &mut bytes).during("read", &name)?;
            is_end_readable = scanner.scan_segment(identity, *number, &bytes)?;
        }
        if let Some(mark) = mark.filter(|mark| mark.batch >= scanner.salvage.next_batch) {
            scanner.skip_to(mark.batch + 1);
        }
        scanner.end_run();
        let mut salvage = Salvage { segments, ..scanner.salvage };
        salvage.last = salvage.last.filter(|_| is_end_readable);
        salvage.runs.sort_by_key(|run| std::cmp::Reverse(run.extent.last()));
        Ok(salvage)
    }

    /// Where a log that consists of this snapshot ends after all entries were added that continue it.
    pub(super) fn reach(&self, snapshot: Position) -> Position {
        let mut outline = LogOutline { commit: snapshot, term_ends: vec![snapshot] };
        while let Some(run) =
            self.runs.iter().find(|run| run.extent.link(&outline) == Some(outline.term_ends[0]))
        {
            outline.term_ends[0] = run.extent.last();
        }
        outline.term_ends[0]
    }

    /// Reads entries that continue another log at a position that `is_wanted` accepts: about `bytes_max`, and
    /// at least one.
    pub(super) fn read<D: Disk>(
        &self,
        disk: &mut D,
        outline: &LogOutline,
        is_wanted: impl Fn(Position) -> bool,
        bytes_max: usize,
    ) -> Result<Option<LogFragment>, DiskFailure> {
        for run in &self.runs {
            let Some(previous) = run.extent.link(outline).filter(|link| is_wanted(*link)) else { continue };
            let entries = run.read(disk, previous.index.next(), bytes_max)?;
            if !entries.is_empty() {
                return Ok(Some(LogFragment { previous, entries, commit: run.extent.commit }));
            }
        }
        Ok(None)
    }

    /// Passes all readable entries to `visit`, in parts with the index of their first entry.
    pub(super) fn visit<D: Disk>(
        &self,
        disk: &mut D,
        mut visit: impl FnMut(Index, &[Entry]),
    ) -> Result<(), DiskFailure> {
        for run in &self.runs {
            let mut next = run.extent.first;
            while next < run.extent.next {
                let entries = run.read(disk, next, ENTRY_READ_BYTES)?;
                if entries.is_empty() {
                    // A record was damaged after the scan.
                    break;
                }

                visit(next, &entries);
                next.0 += entries.len() as u64;
            }
        }
        Ok(())
    }
}

impl Run {
    /// The entries from `first` on. They end early at a record that was damaged after the scan.
    fn read<D: Disk>(&self, disk: &mut D, first: Index, bytes_max: usize) -> Result<Vec<Entry>, DiskFailure> {
        let (mut entries, mut size) = (Vec::new(), 0);
        let start = self.pieces.partition_point(|piece| piece.first <= first) - 1;
        for (number, piece) in self.pieces.iter().enumerate().skip(start) {
            let next = self.pieces.get(number + 1).map_or(self.extent.next, |piece| piece.first);
            let (name, mut bytes) = (piece.segment.file_name(), vec![0; piece.end - piece.offset]);
            let file = disk.open(&name).during("open", &name)?;
            disk.read_at(&file, piece.offset as u64, &mut bytes).during("read", &name)?;
            let found = (piece.first.0..next.0).zip(piece.entries(&bytes));
            for (_, entry) in found.filter(|(index, _)| *index >= first.0) {
                let entry = entry.decode();
                size += entry.size();
                if size > bytes_max && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
            }
            if first.0 + (entries.len() as u64) < next.0 {
                break;
            }
        }
        Ok(entries)
    }
}

impl Piece {
    /// The consecutive entries from `first` on in `bytes`, which are the records of this piece.
    fn entries<'a>(&self, mut bytes: &'a [u8]) -> Vec<EncodedEntry<'a>> {
        let (mut found, mut part_offset) = (Vec::new(), self.part_offset);
        while let Some(record) = Record::parse(bytes, self.header_checksum) {
            let mut parts = record.parts.get(std::mem::take(&mut part_offset)..).unwrap_or_default();
            while !parts.is_empty() {
                match take_part(&mut parts) {
                    Ok(Part::Entries { first, entries, .. })
                        if first.0 == self.first.0 + found.len() as u64 =>
                    {
                        found.extend(entries);
                    }
                    Ok(Part::HardState(_) | Part::LogStart(_)) => {}
                    _ => return found,
                }
            }
            bytes = &bytes[record.len()..];
        }
        found
    }
}

impl Scanner {
    /// Applies the valid records of a segment. Returns `false` if it is unknown which records it has had.
    fn scan_segment(
        &mut self,
        identity: Identity,
        segment: SegmentNumber,
        bytes: &[u8],
    ) -> Result<bool, OpenError> {
        let (header_checksum, first_batch) = match Header::decode(bytes, identity, segment) {
            Ok((header, checksum)) => (Some(checksum), Some(header.link.batch)),
            Err(OpenError::Damaged { .. }) => (self.guess_header_checksum(segment, bytes), None),
            Err(error) => return Err(error),
        };
        let Some(header_checksum) = header_checksum else { return Ok(false) };
        first_batch.into_iter().for_each(|batch| self.skip_to(batch));
        let (mut offset, mut has_record) = (SEGMENT_HEADER_BYTES, false);
        while offset + RECORD_HEADER_BYTES <= bytes.len() {
            let record = Record::parse(&bytes[offset..], header_checksum);
            let Some(record) = record.filter(|record| record.link.batch >= self.salvage.next_batch) else {
                offset += ALIGNMENT;
                continue;
            };
            self.skip_to(record.link.batch);
            let end = offset + record.len();
            let piece = Piece { first: Index(0), segment, header_checksum, offset, end, part_offset: 0 };
            self.apply_record(&record, piece).ok_or_else(|| OpenError::Damaged {
                file: segment.file_name(),
                offset: offset as u64,
                what: "the record contradicts earlier ones".to_owned(),
            })?;
            self.salvage.next_batch += 1;
            self.use_mark();
            (offset, has_record) = (end, true);
        }
        // The first record of a segment is never a torn write.
        let is_marked = first_batch.zip(self.mark).is_some_and(|(batch, mark)| mark.batch >= batch);
        Ok(has_record || is_marked)
    }

    /// The checksum that the records of a segment with a damaged header contain.
    fn guess_header_checksum(&self, segment: SegmentNumber, bytes: &[u8]) -> Option<u32> {
        let marked = self.mark.filter(|mark| mark.segment == segment).map(|mark| mark.header_checksum);
        marked.or_else(|| {
            let first = bytes.get(SEGMENT_HEADER_BYTES..).filter(|rest| rest.len() >= RECORD_HEADER_BYTES)?;
            // The first record names the header twice.
            let checksum = u32_at(first, 8);
            Record::parse(first, checksum).filter(|record| record.link.previous == checksum).map(|_| checksum)
        })
    }

    /// Continues with the record that has this batch number. The records that are skipped are a hole.
    fn skip_to(&mut self, batch: u64) {
        if batch > self.salvage.next_batch {
            self.end_run();
            (self.salvage.hard_state, self.salvage.next_batch, self.start) = (None, batch, None);
            // A new log has no entries.
            self.salvage.last = (batch == 1).then(Position::default);
            self.use_mark();
        }
    }

    /// Takes the state from the sync mark if it was written at this point of the log.
    fn use_mark(&mut self) {
        if let Some(mark) = self.mark.filter(|mark| mark.batch + 1 == self.salvage.next_batch) {
            (self.salvage.hard_state, self.salvage.last) = (Some(mark.hard_state), Some(mark.last));
        }
    }

    fn end_run(&mut self) {
        self.salvage.runs.extend(self.run.take());
    }

    /// Applies a record, whose location is in `piece`. `None`: no writer can have written it here.
    fn apply_record(&mut self, record: &Record<'_>, piece: Piece) -> Option<()> {
        let mut rest = record.parts;
        while !rest.is_empty() {
            let part_offset = record.parts.len() - rest.len();
            match take_part(&mut rest).ok()? {
                Part::HardState(new) if self.salvage.hard_state.is_some_and(|old| new.term < old.term) => {
                    return None;
                }
                Part::HardState(new) => self.salvage.hard_state = Some(new),
                Part::LogStart(start) => self.apply_start(start),
                Part::Entries { first, entries, commit } => {
                    let terms: Vec<Term> = entries.iter().map(|entry| entry.term).collect();
                    self.apply_entries(Piece { first, part_offset, ..piece }, &terms, commit)?;
                }
            }
        }
        Some(())
    }

    fn apply_start(&mut self, LogStart { after, keeps_tail }: LogStart) {
        self.start = Some(after);
        if !keeps_tail {
            self.end_run();
            self.salvage.last = Some(after);
        } else if let Some(Run { extent, .. }) = &mut self.run {
            extent.commit = extent.commit.max(after.index.min(extent.next.previous()));
        }
    }

    fn apply_entries(&mut self, piece: Piece, terms: &[Term], commit: Index) -> Option<()> {
        let first = Some(piece.first).filter(|first| (1..u64::MAX >> 1).contains(&first.0))?;
        // If these entries replace the whole run, the term before them is unknown again.
        self.run.take_if(|run| first < run.extent.first);
        let start = self.start.filter(|start| start.index.next() == first);
        let previous = start.map(|start| start.term).or((first == Index(1)).then_some(Term(0)));
        let Run { extent, pieces } =
            self.run.get_or_insert_with(|| Run { extent: Extent::new(first, previous), pieces: Vec::new() });
        let is_ordered = extent.term_at(first.previous()).iter().chain(terms).is_sorted();
        if first > extent.next || terms.is_empty() || !is_ordered {
            return None;
        }
        pieces.truncate(pieces.partition_point(|other| other.first < first));
        let is_near = |last: &Piece| last.end == piece.end || piece.end - last.offset <= PIECE_BYTES;
        match pieces.last_mut() {
            Some(last) if first == extent.next && last.segment == piece.segment && is_near(last) => {
                last.end = piece.end;
            }
            _ => pieces.push(piece),
        }
        extent.append(first, terms.iter().copied(), commit);
        self.salvage.last = Some(extent.last());
        Some(())
    }
}
