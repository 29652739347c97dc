//! The names and headers of segment files.

use quorate_raft::{Index, NodeId};

use super::error::OpenError;
use super::{ClusterId, Identity, Incarnation};

/// The only format version that this program reads and writes.
pub(super) const FORMAT_VERSION: u32 = 1;

/// Size of the header, in this and all later versions. Its last four bytes are always the checksum of the
/// others. So a later version can be distinguished from a damaged header.
pub(super) const SEGMENT_HEADER_BYTES: usize = 64;

/// The first bytes of every segment.
const MAGIC: [u8; 8] = *b"quorwal\n";

/// The name of the file that is being prepared as the next segment. Recovery also copies the last segment to
/// it.
pub(super) const PREPARED_NAME: &str = "spare";

/// The name of the file that holds the space for that copy while the log is in use. It has no content.
pub(super) const PLACEHOLDER_NAME: &str = "placeholder";

/// The end of the names of segment files.
const SUFFIX: &str = ".wal";

/// The end of the names of old segments that will be recycled or deleted.
const RECYCLED_SUFFIX: &str = ".old";

/// The number of a segment, from 1. The file name contains it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SegmentNumber(pub(super) u64);

impl SegmentNumber {
    pub(super) fn next(self) -> SegmentNumber {
        SegmentNumber(self.0 + 1)
    }

    pub(super) fn previous(self) -> SegmentNumber {
        SegmentNumber(self.0 - 1)
    }

    pub(super) fn file_name(self) -> String {
        format!("{:016x}{SUFFIX}", self.0)
    }

    /// The name of the file while it waits to be recycled or deleted.
    pub(super) fn recycled_name(self) -> String {
        format!("{:016x}{RECYCLED_SUFFIX}", self.0)
    }

    /// The segment with this file name, if it is one.
    pub(super) fn of_file(name: &str) -> Option<SegmentNumber> {
        let number = u64::from_str_radix(name.strip_suffix(SUFFIX)?, 16).ok().map(SegmentNumber)?;
        (number.0 > 0 && number.file_name() == name).then_some(number)
    }
}

/// Whether this is the name of a segment.
pub fn is_segment(name: &str) -> bool {
    SegmentNumber::of_file(name).is_some()
}

/// Whether this is the name of a recycled segment.
pub fn is_recycled(name: &str) -> bool {
    name.ends_with(RECYCLED_SUFFIX)
}

/// What a record must contain if it directly follows a certain other record. Otherwise it is old or
/// misplaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Link {
    /// The checksum of the previous record, or of the segment's header.
    pub(super) previous: u32,
    /// The number of the batch in the record. Each record has the next higher number.
    pub(super) batch: u64,
}

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) identity: Identity,
    pub(super) number: SegmentNumber,
    /// The index after the last entry when the segment was started.
    pub(super) first_index: Index,
    /// The checksum of the previous segment's last record, and the batch number of this segment's first one.
    pub(super) link: Link,
}

impl Header {
    /// The encoded header and its checksum.
    pub(super) fn encode(&self) -> ([u8; SEGMENT_HEADER_BYTES], u32) {
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        bytes[0..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes[12..14].copy_from_slice(&self.identity.node.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.identity.cluster.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.identity.incarnation.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.number.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.first_index.0.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.link.batch.to_le_bytes());
        bytes[56..60].copy_from_slice(&self.link.previous.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..60]);
        bytes[60..64].copy_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Decodes the header at the start of `bytes`, and checks that it is the header of segment `number` of
    /// the `expected` node. Returns it with its checksum.
    ///
    /// A file gets its segment name after the header is durable, so an invalid header is always damage and
    /// never a torn write.
    pub(super) fn decode(
        bytes: &[u8],
        expected: Identity,
        number: SegmentNumber,
    ) -> Result<(Header, u32), OpenError> {
        let file = number.file_name();
        let damaged =
            |offset, what: &str| OpenError::Damaged { file: file.clone(), offset, what: what.to_owned() };
        let Some(bytes) = bytes.first_chunk::<SEGMENT_HEADER_BYTES>() else {
            return Err(damaged(bytes.len() as u64, "the file is shorter than its header"));
        };
        if bytes[0..8] != MAGIC {
            return Err(damaged(0, "the file is not a log segment"));
        }
        let checksum = u32_at(bytes, 60);
        if checksum != crc32c::crc32c(&bytes[..60]) {
            return Err(damaged(60, "the header does not match its checksum"));
        }
        let version = u32_at(bytes, 8);
        if version != FORMAT_VERSION {
            return Err(OpenError::Newer { file, version });
        }
        let identity = identity_in(bytes);
        if identity != expected {
            return Err(OpenError::Foreign { file, found: identity, expected });
        }
        if u64_at(bytes, 32) != number.0 {
            return Err(damaged(32, "the header belongs to another segment"));
        }
        let link = Link { previous: u32_at(bytes, 56), batch: u64_at(bytes, 48) };
        Ok((Header { identity, number, first_index: Index(u64_at(bytes, 40)), link }, checksum))
    }
}

/// The node that has written a segment. `None` if its header is unreadable or damaged.
#[doc(hidden)]
pub fn author_of(mut segment: impl std::io::Read) -> Option<Identity> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    segment.read_exact(&mut bytes).ok()?;
    let decoded = Header::decode(&bytes, identity_in(&bytes), SegmentNumber(u64_at(&bytes, 32)));
    decoded.ok().map(|(header, _)| header.identity)
}

fn identity_in(header: &[u8]) -> Identity {
    Identity {
        cluster: ClusterId(u64_at(header, 16)),
        node: NodeId(u16_at(header, 12)),
        incarnation: Incarnation(u64_at(header, 24)),
    }
}

pub(super) fn u16_at(bytes: &[u8], offset: usize) -> u16 {
    u16::from_le_bytes(array_at(bytes, offset))
}

pub(super) fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, offset))
}

pub(super) fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(array_at(bytes, offset))
}

fn array_at<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    *bytes[offset..].first_chunk().expect("the caller has checked the length")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_names_are_segments() {
        assert_eq!(SegmentNumber::of_file("000000000000001f.wal"), Some(SegmentNumber(31)));
        for name in ["000000000000001F.wal", "1f.wal", "0000000000000000.wal", "spare", "000000000000001f"] {
            assert_eq!(SegmentNumber::of_file(name), None, "{name}");
        }
    }
}
