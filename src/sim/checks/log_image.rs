//! Reads the files of a log as docs/internals/disk-format.md describes them, without the code of the nodes.
//! So the simulator has its own opinion on which entries have survived damage.

use std::collections::BTreeSet;

use quorate_raft::{Index, Position, Term};
use quorate_storage::disk::SimDisk;
use quorate_storage::wal::SYNC_MARK_NAME;

/// The file that says where a damaged log has ended.
pub(crate) const REPAIR_FILE: &str = "ffffffffffffffff.wal";

/// What the valid records of a log contain.
#[derive(Debug, Default)]
pub(crate) struct LogImage {
    /// The entries, also replaced ones.
    pub(crate) entries: BTreeSet<Position>,
    /// The entries for which the same records also state the term of the entry before.
    pub(crate) linked: BTreeSet<Position>,
    /// The last entry before the start of the log. The entries up to there stay until their segment goes.
    start: Index,
    /// The file and the offset of each record with new entries.
    pub(crate) records: Vec<(String, usize)>,
    /// The file and the bytes of the last record.
    pub(crate) last_record: Option<(String, usize, usize)>,
    /// The highest batch numbers of a record, of a segment's header, and of the sync mark; 0 for none.
    last_batch: u64,
    header_batch: u64,
    marked: u64,
    /// Whether the newest segment has a valid header.
    has_header: bool,
}

fn number(bytes: &[u8], offset: usize, length: usize) -> u64 {
    bytes[offset..offset + length].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn size(bytes: &[u8], offset: usize) -> usize {
    usize::try_from(number(bytes, offset, 4)).expect("32 bits")
}

/// Whether the first `length` bytes are followed by their checksum.
fn has_checksum(bytes: &[u8], length: usize) -> bool {
    bytes.len() >= length + 4 && u64::from(crc32c::crc32c(&bytes[..length])) == number(bytes, length, 4)
}

impl LogImage {
    pub(crate) fn of(disk: &SimDisk) -> LogImage {
        let mark = disk.content(SYNC_MARK_NAME).filter(|mark| has_checksum(mark, 64));
        let mut image = LogImage { marked: mark.map_or(0, |it| number(&it, 8, 8)), ..LogImage::default() };
        let mut run = Vec::new();
        for name in disk.file_names().iter().filter(|name| name.ends_with(".wal") && *name != REPAIR_FILE) {
            let bytes = disk.content(name).expect("the file is listed");
            image.has_header = has_checksum(&bytes, 60);
            if image.has_header {
                image.header_batch = number(&bytes, 48, 8);
                image.read_segment(name, &bytes, &mut run);
            }
        }
        image
    }

    /// `run`: the positions that the records since the last damage have stated, as they are in the log.
    fn read_segment(&mut self, name: &str, bytes: &[u8], run: &mut Vec<Position>) {
        let mut offset = 64;
        while let Some(rest) = bytes.get(offset..).filter(|rest| rest.len() >= 24) {
            let length = (24 + size(rest, 0)).next_multiple_of(8);
            let checksum = |record: &[u8]| crc32c::crc32c_append(crc32c::crc32c(&record[..4]), &record[8..]);
            let is_valid = rest[8..12] == bytes[60..64]
                && rest.get(..length).is_some_and(|record| u64::from(checksum(record)) == number(rest, 4, 4));
            if is_valid {
                if std::mem::replace(&mut self.last_batch, number(rest, 16, 8)) + 1 != self.last_batch {
                    run.clear();
                }
                let entries_before = self.entries.len();
                self.read_parts(&rest[24..24 + size(rest, 0)], run);
                if self.entries.len() > entries_before {
                    self.records.push((name.to_owned(), offset));
                }
                self.last_record = Some((name.to_owned(), offset, offset + length));
            }
            offset += if is_valid { length } else { 8 };
        }
    }

    fn read_parts(&mut self, mut parts: &[u8], run: &mut Vec<Position>) {
        while let [kind, keeps_tail, ..] = *parts {
            let (count, first) = (if kind == 2 { number(parts, 4, 4) } else { 0 }, number(parts, 8, 8));
            if kind == 3 {
                self.start = Index(first);
                if keeps_tail == 0 || run.is_empty() {
                    *run = vec![Position { index: self.start, term: Term(number(parts, 16, 8)) }];
                }
            }
            parts = &parts[if kind == 3 { 24 } else { 16 }..];
            for index in first..first + count {
                let position = Position { index: Index(index), term: Term(number(parts, 0, 8)) };
                run.truncate(run.partition_point(|other| other.index.0 < index));
                if index == 1 || run.last().is_some_and(|previous| previous.index.0 + 1 == index) {
                    self.linked.insert(position);
                }
                self.entries.insert(position);
                run.push(position);
                parts = &parts[16 + size(parts, 8)..];
            }
        }
    }

    /// Leaves out the entries that were compacted.
    pub(crate) fn without_compacted(mut self) -> LogImage {
        self.entries.retain(|entry| entry.index > self.start);
        self.linked.retain(|entry| entry.index > self.start);
        self
    }

    /// The highest batch number of which the files show that it was written.
    pub(crate) fn known_batch(&self) -> u64 {
        self.last_batch.max(self.marked)
    }

    /// Whether the last record that was synced is invalid.
    pub(crate) fn is_mark_ahead(&self) -> bool {
        self.marked > self.last_batch
    }

    /// Whether the sync mark states the end of the log, so that a node must be able to start.
    pub(crate) fn has_known_end(&self) -> bool {
        self.has_header && self.marked >= self.last_batch.max(self.header_batch)
    }
}
