//! The encoding of records, which contain one batch each.
//!
//! A record has a header and several parts, and is padded with zeros to a multiple of eight bytes. The
//! checksum covers everything except itself. [`Record::parse`] checks one record and the segment it belongs
//! to. Callers also compare its [`Link`] with the previous record.

use std::sync::Arc;

use quorate_base::codec;
use quorate_base::limits::WAL_RECORD_BYTES_MAX;
use quorate_raft::{
    Entry, HardState, Index, LogAppend, LogStart, LogWrite, Membership, NodeId, Payload, Position, Term,
};

use super::segment::{Link, u16_at, u32_at, u64_at};

/// A record's header: length, checksums (its own, the segment header's, the previous record's), batch number.
pub(super) const RECORD_HEADER_BYTES: usize = 24;

/// Records start at multiples of this number of bytes. So recovery searches for records only there.
pub(super) const ALIGNMENT: usize = 8;

/// Size of a part with the term and the vote.
pub(super) const HARD_STATE_BYTES: usize = 16;

/// Size of a part with the start of the log.
pub(super) const LOG_START_BYTES: usize = 24;

/// Size of a part with entries, without the entries.
const ENTRIES_HEADER_BYTES: usize = 16;

/// Size of an entry without its payload.
const ENTRY_HEADER_BYTES: usize = 16;

// The first byte of a part: what the part contains.
const KIND_HARD_STATE: u8 = 1;
const KIND_ENTRIES: u8 = 2;
const KIND_LOG_START: u8 = 3;

// The type of an entry's payload.
const PAYLOAD_NOOP: u8 = 0;
const PAYLOAD_COMMAND: u8 = 1;
const PAYLOAD_MEMBERSHIP: u8 = 2;

/// Payloads up to this size are copied into the record's buffer. Larger ones are written directly from the
/// entry, which saves a copy, but needs a further slice in the write call.
const COPIED_BYTES_MAX: usize = 512;

/// Size of the parts at the start of every segment: the term and vote, and the start of the log.
pub(super) const PREAMBLE_BYTES: usize = HARD_STATE_BYTES + LOG_START_BYTES;

/// The size on disk of a record whose parts have `parts_bytes` in total.
pub(super) fn record_bytes(parts_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + parts_bytes).next_multiple_of(ALIGNMENT)
}

/// The size of the parts that contain one write, in bytes.
pub(super) fn write_bytes(write: &LogWrite) -> usize {
    let hard_state = write.hard_state.map_or(0, |_| HARD_STATE_BYTES);
    hard_state + write.entries.as_ref().map_or(0, entries_bytes)
}

/// The size of the part that contains these entries, in bytes.
fn entries_bytes(append: &LogAppend) -> usize {
    let entry_bytes = |entry: &Entry| {
        let (_, payload) = encode_payload(&entry.payload);
        ENTRY_HEADER_BYTES + payload.len()
    };
    ENTRIES_HEADER_BYTES + append.entries.iter().map(entry_bytes).sum::<usize>()
}

/// Returns the type and the encoded bytes of a payload. Commands are not copied.
fn encode_payload(payload: &Payload) -> (u8, EncodedBytes<'_>) {
    match payload {
        Payload::Noop => (PAYLOAD_NOOP, EncodedBytes::Owned(Vec::new())),
        Payload::Command(bytes) => (PAYLOAD_COMMAND, EncodedBytes::Shared(bytes)),
        Payload::Membership(membership) => {
            (PAYLOAD_MEMBERSHIP, EncodedBytes::Owned(codec::encode(&**membership)))
        }
    }
}

/// An encoded payload.
enum EncodedBytes<'a> {
    Owned(Vec<u8>),
    /// The bytes of a command, which the log entry shares with the consensus core.
    Shared(&'a Arc<[u8]>),
}

impl EncodedBytes<'_> {
    fn len(&self) -> usize {
        match self {
            EncodedBytes::Owned(bytes) => bytes.len(),
            EncodedBytes::Shared(bytes) => bytes.len(),
        }
    }
}

/// Builds a record. The next record reuses the buffers.
#[derive(Debug, Default)]
pub(super) struct RecordBuilder {
    /// The header, the parts and the padding, without large payloads.
    bytes: Vec<u8>,
    /// Large payloads, each with its position in `bytes`.
    large_payloads: Vec<(usize, Arc<[u8]>)>,
    /// The total size of `large_payloads`.
    large_payload_bytes: usize,
    /// The parts that contain entries.
    entry_parts: Vec<EntriesPart>,
}

/// The location of a part that contains entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct EntriesPart {
    /// The index of the first entry.
    pub(super) first: Index,
    /// The index after the last entry.
    pub(super) next: Index,
    /// Where the part starts, in bytes after the record's header.
    pub(super) part_offset: usize,
}

impl RecordBuilder {
    /// Starts a new record.
    pub(super) fn reset(&mut self) {
        self.bytes.clear();
        self.bytes.resize(RECORD_HEADER_BYTES, 0);
        self.clear_entries();
    }

    /// Removes everything about entries that is stored outside of `bytes`.
    fn clear_entries(&mut self) {
        self.large_payloads.clear();
        self.large_payload_bytes = 0;
        self.entry_parts.clear();
    }

    /// Drops the content after the record was written. Frees buffers that are much larger than `bytes_kept`,
    /// so that a single large record does not use memory forever.
    pub(super) fn shrink(&mut self, bytes_kept: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(bytes_kept);
        self.clear_entries();
        self.large_payloads.shrink_to(bytes_kept / COPIED_BYTES_MAX);
        self.entry_parts.shrink_to(bytes_kept / (ENTRIES_HEADER_BYTES + ENTRY_HEADER_BYTES));
    }

    /// Adds a part with the term and vote.
    pub(super) fn add_hard_state(&mut self, hard_state: HardState) {
        self.bytes.extend([KIND_HARD_STATE, u8::from(hard_state.vote.is_some())]);
        self.bytes.extend(hard_state.vote.map_or(0, |node| node.0).to_le_bytes());
        self.bytes.extend([0; 4]);
        self.bytes.extend(hard_state.term.0.to_le_bytes());
    }

    /// Adds a part with the start of the log.
    pub(super) fn add_log_start(&mut self, LogStart { after, keeps_tail }: LogStart) {
        self.bytes.extend([KIND_LOG_START, u8::from(keeps_tail), 0, 0, 0, 0, 0, 0]);
        self.bytes.extend(after.index.0.to_le_bytes());
        self.bytes.extend(after.term.0.to_le_bytes());
    }

    /// Adds the parts of a write. The term comes first, because no entry may have a higher term than the
    /// stored one (S15).
    pub(super) fn add_write(&mut self, write: &LogWrite) {
        if let Some(hard_state) = write.hard_state {
            self.add_hard_state(hard_state);
        }
        if let Some(append) = &write.entries {
            self.add_entries(append);
        }
    }

    /// Adds a part with entries. Large payloads are not copied.
    fn add_entries(&mut self, append: &LogAppend) {
        let next = Index(append.first.0 + append.entries.len() as u64);
        let part_offset = self.len() - RECORD_HEADER_BYTES;
        self.entry_parts.push(EntriesPart { first: append.first, next, part_offset });
        let [low, middle, high] = encode_commit(append);
        self.bytes.extend([KIND_ENTRIES, low, middle, high]);
        self.bytes.extend(length_field(append.entries.len()).to_le_bytes());
        self.bytes.extend(append.first.0.to_le_bytes());
        for entry in &append.entries {
            let (payload_type, payload) = encode_payload(&entry.payload);
            self.bytes.extend(entry.term.0.to_le_bytes());
            self.bytes.extend(length_field(payload.len()).to_le_bytes());
            self.bytes.extend([payload_type, 0, 0, 0]);
            match payload {
                EncodedBytes::Shared(bytes) if bytes.len() > COPIED_BYTES_MAX => {
                    self.large_payloads.push((self.bytes.len(), Arc::clone(bytes)));
                    self.large_payload_bytes += bytes.len();
                }
                EncodedBytes::Shared(bytes) => self.bytes.extend(&**bytes),
                EncodedBytes::Owned(bytes) => self.bytes.extend(&*bytes),
            }
        }
    }

    /// Adds the padding, and fills in the header of the record. Returns the record's checksum.
    /// `header_checksum` is that of the segment's header.
    pub(super) fn finish(&mut self, header_checksum: u32, link: Link) -> u32 {
        let parts_bytes = self.len() - RECORD_HEADER_BYTES;
        assert!(parts_bytes > 0, "an empty record would mark the end of the log");
        let padding = record_bytes(parts_bytes) - RECORD_HEADER_BYTES - parts_bytes;
        self.bytes.extend(&[0; ALIGNMENT][..padding]);
        self.bytes[0..4].copy_from_slice(&length_field(parts_bytes).to_le_bytes());
        self.bytes[8..12].copy_from_slice(&header_checksum.to_le_bytes());
        self.bytes[12..16].copy_from_slice(&link.previous.to_le_bytes());
        self.bytes[16..24].copy_from_slice(&link.batch.to_le_bytes());
        // The checksum covers everything except itself, at bytes 4 to 7.
        let length_checksum = crc32c::crc32c(&self.bytes[0..4]);
        let mut pieces = self.pieces();
        let first_piece = pieces.next().expect("there is a header");
        let first_checksum = crc32c::crc32c_append(length_checksum, &first_piece[8..]);
        let checksum = pieces.fold(first_checksum, crc32c::crc32c_append);
        self.bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
        checksum
    }

    /// The size of the record so far, in bytes.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() + self.large_payload_bytes
    }

    /// The parts that contain entries, in the order in which they take effect.
    pub(super) fn entry_parts(&self) -> &[EntriesPart] {
        &self.entry_parts
    }

    /// The record as a sequence of byte slices: `bytes`, with each large payload inserted at its position.
    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> + Clone {
        let mut previous_position = 0;
        let up_to_last_payload = self.large_payloads.iter().flat_map(move |(position, payload)| {
            let before_payload = &self.bytes[previous_position..*position];
            previous_position = *position;
            [before_payload, &payload[..]]
        });
        let last_position = self.large_payloads.last().map_or(0, |(position, _)| *position);
        let after_last_payload = &self.bytes[last_position..];
        up_to_last_payload.chain([after_last_payload]).filter(|piece| !piece.is_empty())
    }
}

/// Encodes the commit index as its distance from the first entry of the record, in three bytes. 0 means that
/// the commit index is unknown or too far away. Early versions always wrote 0.
fn encode_commit(append: &LogAppend) -> [u8; 3] {
    // When a follower catches up, the new entries are often committed already. Then the entry before them is
    // stored as the commit index, because recovery may only use a commit index whose entry is on disk.
    let distance = append.first.0.saturating_sub(append.commit.0).max(1);
    let [low, middle, high, higher @ ..] = distance.to_le_bytes();
    let fits_three_bytes = higher == [0; 5];
    if fits_three_bytes { [low, middle, high] } else { [0; 3] }
}

/// Decodes the result of [`encode_commit`].
fn decode_commit([low, middle, high]: [u8; 3], first: Index) -> Result<Index, Malformed> {
    match u32::from_le_bytes([low, middle, high, 0]) {
        0 => Ok(Index(0)),
        distance => first.0.checked_sub(u64::from(distance)).map(Index).ok_or(Malformed),
    }
}

/// Converts a number of bytes or entries to the type that records contain.
fn length_field(count: usize) -> u32 {
    assert!(count <= WAL_RECORD_BYTES_MAX, "the consensus core has created a write of {count} bytes");
    u32::try_from(count).expect("the maximum size of a record fits into 32 bits")
}

/// A valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record<'a> {
    /// The checksum of the previous record and the batch number, as stored in this record.
    pub(super) link: Link,
    /// The checksum of this record.
    pub(super) checksum: u32,
    /// The encoded parts.
    pub(super) parts: &'a [u8],
}

impl<'a> Record<'a> {
    /// The record at the start of `bytes`, if it is valid and belongs to the segment with this header
    /// checksum.
    pub(super) fn parse(bytes: &'a [u8], header_checksum: u32) -> Option<Record<'a>> {
        let head = bytes.first_chunk::<RECORD_HEADER_BYTES>()?;
        if u32_at(head, 8) != header_checksum {
            return None;
        }
        let parts_bytes = usize::try_from(u32_at(head, 0)).ok()?;
        let total = record_bytes(parts_bytes);
        if parts_bytes == 0 || total > bytes.len() {
            return None;
        }
        let length_checksum = crc32c::crc32c(&head[0..4]);
        let checksum = crc32c::crc32c_append(length_checksum, &bytes[8..total]);
        let link = Link { previous: u32_at(head, 12), batch: u64_at(head, 16) };
        let parts = &bytes[RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + parts_bytes];
        (checksum == u32_at(head, 4)).then_some(Record { link, checksum, parts })
    }

    /// The size of a record according to its header, which was not verified.
    pub(super) fn claimed_bytes(record_header: &[u8]) -> usize {
        usize::try_from(u32_at(record_header, 0)).map_or(usize::MAX, record_bytes)
    }

    /// The size on disk, with header and padding.
    pub(super) fn len(&self) -> usize {
        record_bytes(self.parts.len())
    }

    /// The link that the next record must have.
    pub(super) fn next_link(&self) -> Link {
        Link { previous: self.checksum, batch: self.link.batch + 1 }
    }
}

/// A decoded part of a record. The entries' payloads are not copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Part<'a> {
    /// A new term or vote.
    HardState(HardState),
    /// New entries. They replace all entries from `first` on.
    Entries {
        first: Index,
        entries: Vec<EncodedEntry<'a>>,
        /// The commit index when they were written. 0: unknown.
        commit: Index,
    },
    /// A new start of the log.
    LogStart(LogStart),
}

/// A record with a valid checksum that this program cannot decode.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Malformed;

/// Decodes the first part of a record, and removes it from `bytes`, which must not be empty.
pub(super) fn take_part<'a>(bytes: &mut &'a [u8]) -> Result<Part<'a>, Malformed> {
    match bytes[0] {
        KIND_HARD_STATE => {
            let part = take(bytes, HARD_STATE_BYTES)?;
            let vote = (part[1] == 1).then(|| NodeId(u16_at(part, 2)));
            Ok(Part::HardState(HardState { term: Term(u64_at(part, 8)), vote }))
        }
        KIND_LOG_START => {
            let part = take(bytes, LOG_START_BYTES)?;
            let after = Position { index: Index(u64_at(part, 8)), term: Term(u64_at(part, 16)) };
            Ok(Part::LogStart(LogStart { after, keeps_tail: part[1] == 1 }))
        }
        KIND_ENTRIES => {
            let head = take(bytes, ENTRIES_HEADER_BYTES)?;
            let (count, first) = (u32_at(head, 4), Index(u64_at(head, 8)));
            let commit = decode_commit([head[1], head[2], head[3]], first)?;
            let entries = (0..count).map(|_| take_entry(bytes)).collect::<Result<_, Malformed>>()?;
            Ok(Part::Entries { first, entries, commit })
        }
        _ => Err(Malformed),
    }
}

/// An entry in a record. Its payload is not copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct EncodedEntry<'a> {
    pub(super) term: Term,
    pub(super) payload: EncodedPayload<'a>,
}

/// The payload of an entry in a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EncodedPayload<'a> {
    Noop,
    Command(&'a [u8]),
    /// An encoded membership, which was already validated.
    Membership(&'a [u8]),
}

impl EncodedEntry<'_> {
    /// Copies the payload and decodes the entry.
    pub(super) fn decode(self) -> Entry {
        let payload = match self.payload {
            EncodedPayload::Noop => Payload::Noop,
            EncodedPayload::Command(bytes) => Payload::Command(Arc::from(bytes)),
            EncodedPayload::Membership(bytes) => {
                let membership: Membership = codec::decode(bytes).expect("it was validated before");
                Payload::Membership(Arc::new(membership))
            }
        };
        Entry { term: self.term, payload }
    }
}

/// Decodes the first entry, and removes it from `bytes`.
fn take_entry<'a>(bytes: &mut &'a [u8]) -> Result<EncodedEntry<'a>, Malformed> {
    let head = take(bytes, ENTRY_HEADER_BYTES)?;
    let length = usize::try_from(u32_at(head, 8)).map_err(|_| Malformed)?;
    let content = take(bytes, length)?;
    let payload = match head[12] {
        PAYLOAD_NOOP if content.is_empty() => EncodedPayload::Noop,
        PAYLOAD_COMMAND => EncodedPayload::Command(content),
        PAYLOAD_MEMBERSHIP if codec::decode::<Membership>(content).is_ok() => {
            EncodedPayload::Membership(content)
        }
        _ => return Err(Malformed),
    };
    Ok(EncodedEntry { term: Term(u64_at(head, 0)), payload })
}

/// Removes the first `count` bytes from `bytes`, and returns them.
fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Result<&'a [u8], Malformed> {
    let (taken, rest) = bytes.split_at_checked(count).ok_or(Malformed)?;
    *bytes = rest;
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use quorate_raft::WriteSequence;

    use super::*;

    /// The checksum in the header of the segment to which the records belong.
    const HEADER_CHECKSUM: u32 = 0x5e60_3e47;
    const LINK: Link = Link { previous: 99, batch: 7 };

    /// An entry with a command of this size.
    fn command_of(bytes: usize) -> Entry {
        Entry { term: Term(4), payload: Payload::Command(vec![0xab; bytes].into()) }
    }

    fn write(entries: Vec<Entry>) -> LogWrite {
        LogWrite {
            sequence: WriteSequence(1),
            hard_state: Some(HardState { term: Term(4), vote: Some(NodeId(2)) }),
            entries: Some(LogAppend { first: Index(3), entries, commit: Index(1) }),
            start: None,
            then_send: Vec::new(),
        }
    }

    /// A record that contains this write.
    fn encoded(write: &LogWrite) -> Vec<u8> {
        let mut record = RecordBuilder::default();
        record.reset();
        record.add_write(write);
        assert_eq!(record.len(), RECORD_HEADER_BYTES + write_bytes(write));
        record.finish(HEADER_CHECKSUM, LINK);
        record.pieces().flatten().copied().collect()
    }

    /// Decodes the entries of the next part. Panics if the part differs from what `write` creates: entries
    /// from index 3 on, written when entry 1 was committed.
    fn decoded(parts: &mut &[u8]) -> Vec<Entry> {
        match take_part(parts) {
            Ok(Part::Entries { first: Index(3), entries, commit: Index(1) }) => {
                entries.into_iter().map(EncodedEntry::decode).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn payloads_of_all_sizes_can_be_read_back() {
        let noop = Entry { term: Term(4), payload: Payload::Noop };
        let entries =
            vec![command_of(600), command_of(3), noop, command_of(0), command_of(9_000), command_of(513)];
        let write = write(entries.clone());
        let bytes = encoded(&write);
        assert_eq!(bytes.len(), record_bytes(write_bytes(&write)));
        let record = Record::parse(&bytes, HEADER_CHECKSUM).unwrap();
        assert_eq!((record.link, record.len()), (LINK, bytes.len()));
        let mut parts = record.parts;
        assert_eq!(take_part(&mut parts), Ok(Part::HardState(write.hard_state.unwrap())));
        assert_eq!(decoded(&mut parts), entries);
        assert!(parts.is_empty());
    }

    #[test]
    fn a_commit_index_is_below_the_entries_and_unknown_if_far_away() {
        // Encodes and decodes the commit index `commit`, which was stored with entries from `first` on.
        let stored = |first, commit| {
            let append = LogAppend { first: Index(first), entries: Vec::new(), commit: Index(commit) };
            decode_commit(encode_commit(&append), append.first)
        };
        assert_eq!([stored(1, 0), stored(9, 8), stored(9, 0)], [Ok(Index(0)), Ok(Index(8)), Ok(Index(0))]);
        assert_eq!(stored(9, 20), Ok(Index(8)), "only what is before the entries");
        assert_eq!(stored(1 << 24, 1), Ok(Index(1)));
        assert_eq!(stored(1 << 25, 1), Ok(Index(0)), "the distance does not fit into three bytes");
        assert_eq!(decode_commit([0; 3], Index(9)), Ok(Index(0)), "written by early builds");
        assert_eq!(decode_commit([9, 0, 0], Index(8)), Err(Malformed));
    }

    #[test]
    fn a_record_contains_the_offsets_of_its_entries() {
        let mut record = RecordBuilder::default();
        record.reset();
        let (small, large) = (write(vec![command_of(9)]), write(vec![command_of(600), command_of(700)]));
        record.add_write(&small);
        record.add_write(&large);
        let entries_at = |next, part_offset| EntriesPart { first: Index(3), next: Index(next), part_offset };
        // Each write begins with its term and vote.
        let second_offset = write_bytes(&small) + HARD_STATE_BYTES;
        assert_eq!(record.entry_parts(), [entries_at(4, HARD_STATE_BYTES), entries_at(5, second_offset)]);
        record.finish(HEADER_CHECKSUM, LINK);
        let bytes: Vec<u8> = record.pieces().flatten().copied().collect();
        let record = Record::parse(&bytes, HEADER_CHECKSUM).unwrap();
        assert_eq!(Record::claimed_bytes(&bytes), bytes.len());
        assert_eq!(decoded(&mut &record.parts[second_offset..]), large.entries.unwrap().entries);
    }

    #[test]
    fn parts_that_end_early_are_malformed() {
        let bytes = encoded(&write(vec![command_of(13)]));
        // Two parts: the term and vote, and the entries.
        let parts = Record::parse(&bytes, HEADER_CHECKSUM).unwrap().parts;
        for length in 1..parts.len() {
            let mut rest = &parts[..length];
            let mut result = Ok(());
            while result.is_ok() && !rest.is_empty() {
                result = take_part(&mut rest).map(drop);
            }
            let ends_after_first_part = length == HARD_STATE_BYTES;
            assert!(result == Err(Malformed) || ends_after_first_part, "{length}");
        }
    }
}
