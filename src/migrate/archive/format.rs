//! The files with log entries. docs/internals/disk-format.md describes them.

use std::io::{self, Read};

use quorate_base::identity::ClusterId;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_base::time::WallClock;
use quorate_commands::Update;
use quorate_raft::{Index, Position, Term};
use quorate_store::WallOffset;

const MAGIC: u64 = u64::from_le_bytes(*b"quorarc\n");
const FORMAT_VERSION: u64 = 1;

/// The size of the header of a file, and of the header of a record: seven numbers and their checksum.
pub(super) const HEADER_BYTES: usize = 60;

/// The header of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FileHeader {
    pub(super) cluster: ClusterId,
    /// The random id of the cluster, if it had one when the file was created.
    pub(super) unique_id: Option<ClusterId>,
    /// The first entry in the file.
    pub(super) first: u64,
    /// All entries after this one were archived, up to this file.
    pub(super) unbroken_after: u64,
}

/// Consecutive log entries of one term. There can be none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Record {
    pub(super) first: u64,
    pub(super) count: u64,
    pub(super) term: u64,
    /// Wall-clock time minus cluster time, in milliseconds.
    pub(super) wall_offset: i64,
    /// All writes that were acknowledged before this time are in this record or an earlier one. 0: unknown.
    pub(super) complete_until: u64,
    /// The entries, each after its length.
    pub(super) bytes: Vec<u8>,
}

/// A log entry in a record.
pub(super) struct Entry<'a> {
    pub(super) position: Position,
    /// The encoded [`Update`]. Empty if the entry has no commands.
    pub(super) bytes: &'a [u8],
    /// When the leader has created it. `None` if it has no commands, or renews all leases for a new leader.
    pub(super) time: Option<WallClock>,
}

/// Why a part of a file cannot be used.
#[derive(Debug)]
pub(super) enum ReadError {
    Failed(io::Error),
    /// The rest of the file cannot be read.
    Damaged(&'static str),
    /// The entries of a record are damaged, and the file continues with the next one. Contains their number.
    DamagedEntries(u64),
    /// The same, because they do not continue the log before them.
    ForeignEntries(u64),
}

fn encode_header(numbers: [u64; 7]) -> Vec<u8> {
    let mut bytes = numbers.map(u64::to_le_bytes).as_flattened().to_vec();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// `None` if the checksum is wrong.
fn decode_header(bytes: &[u8]) -> Option<[u64; 7]> {
    let numbers: [[u8; 8]; 7] = bytes.as_chunks().0.try_into().ok()?;
    let numbers = numbers.map(u64::from_le_bytes);
    (encode_header(numbers) == bytes).then_some(numbers)
}

/// Reads this number of bytes. `None` if the file ends before.
fn read_bytes(input: &mut impl Read, count: u64) -> Result<Option<Vec<u8>>, ReadError> {
    let mut bytes = Vec::new();
    input.take(count).read_to_end(&mut bytes).map_err(ReadError::Failed)?;
    Ok((bytes.len() as u64 == count).then_some(bytes))
}

impl FileHeader {
    pub(super) fn encode(self) -> Vec<u8> {
        let unique_id = self.unique_id.map_or(0, |id| id.0);
        encode_header([MAGIC, FORMAT_VERSION, self.cluster.0, self.first, self.unbroken_after, unique_id, 0])
    }

    pub(super) fn read(input: &mut impl Read) -> Result<FileHeader, ReadError> {
        match read_bytes(input, HEADER_BYTES as u64)?.as_deref().and_then(decode_header) {
            Some([MAGIC, FORMAT_VERSION, cluster, first, unbroken_after, unique_id, _]) => {
                let unique_id = (unique_id != 0).then_some(ClusterId(unique_id));
                Ok(FileHeader { cluster: ClusterId(cluster), unique_id, first, unbroken_after })
            }
            Some([MAGIC, ..]) => {
                Err(ReadError::Failed(io::Error::other("it needs a later release of quorate")))
            }
            _ => Err(ReadError::Damaged("the header of the file is not valid")),
        }
    }
}

/// Splits the bytes of a record into its entries. Stops at an incomplete one.
fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_le_bytes(*bytes.split_off(..4)?.as_array()?);
        bytes.split_off(..usize::try_from(length).ok()?)
    })
}

/// The number of entries in the bytes of a record. `None` if they are not valid.
pub(super) fn count_entries(bytes: &[u8]) -> Option<u64> {
    let (count, size) = split(bytes).fold((0, 0), |(count, size), entry| (count + 1, size + 4 + entry.len()));
    (size == bytes.len()).then_some(count)
}

impl Record {
    /// The index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + self.count
    }

    /// Whether one log can have these entries after an entry of this term. Terms never decrease, and each
    /// begins with an entry without commands.
    pub(super) fn can_follow(&self, term: u64) -> bool {
        split(&self.bytes)
            .next()
            .is_none_or(|first| self.term == term || self.term > term && first.is_empty())
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let offset = WallOffset { milliseconds: self.wall_offset, is_doubtful: false };
        split(&self.bytes).zip(self.first..).map(move |(bytes, index)| Entry {
            position: Position { index: Index(index), term: Term(self.term) },
            bytes,
            time: Update::decode(bytes)
                .ok()
                .filter(|update| update.stamp.0 > 0)
                .map(|update| offset.wall(update.stamp)),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let Record { first, count, term, wall_offset, complete_until, ref bytes } = *self;
        let (offset, length, checksum) =
            (wall_offset.cast_unsigned(), bytes.len() as u64, crc32c::crc32c(bytes));
        let mut encoded =
            encode_header([first, count, term, offset, complete_until, length, checksum.into()]);
        encoded.extend_from_slice(bytes);
        encoded
    }

    /// Reads the record that begins with the entry `next`. `None` if the file ends before the end of the
    /// record: it is being written, or that was interrupted.
    pub(super) fn read(input: &mut impl Read, next: u64) -> Result<Option<Record>, ReadError> {
        let Some(header) = read_bytes(input, HEADER_BYTES as u64)? else { return Ok(None) };
        let Some([first, count, term, offset, complete_until, length, checksum]) = decode_header(&header)
        else {
            return Err(ReadError::Damaged("the header of a record does not match its checksum"));
        };
        if first != next || length > FRAME_BYTES_MAX as u64 || count > length {
            return Err(ReadError::Damaged("a record does not continue the one before it"));
        }
        let Some(bytes) = read_bytes(input, length)? else { return Ok(None) };
        if u64::from(crc32c::crc32c(&bytes)) != checksum || count_entries(&bytes) != Some(count) {
            return Err(ReadError::DamagedEntries(count));
        }
        Ok(Some(Record { first, count, term, wall_offset: offset.cast_signed(), complete_until, bytes }))
    }
}
