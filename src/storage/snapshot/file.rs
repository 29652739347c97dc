//! The format of snapshot files: name, header, block headers and footer.

use quorate_base::identity::ClusterId;
use quorate_raft::{Index, Position, SnapshotId, Term};

use super::SnapshotError;

/// The only format version that this program reads and writes.
pub(super) const FORMAT_VERSION: u32 = 1;

/// Size of the header, in this and all later versions. Its last four bytes are always the checksum of the
/// others. So a later version can be distinguished from a damaged header.
pub(super) const HEADER_BYTES: usize = 48;

/// Size of the length and the checksum that precede each block.
pub(super) const BLOCK_HEAD_BYTES: usize = 8;

/// Size of the footer, which is at the end of the file.
pub(super) const FOOTER_BYTES: usize = 40;

/// The size of a file with an empty membership and no other blocks.
pub(super) const FILE_BYTES_MIN: u64 = (HEADER_BYTES + BLOCK_HEAD_BYTES + FOOTER_BYTES) as u64;

/// The temporary name of a snapshot that this node is creating.
pub(super) const BUILDING_NAME: &str = "building";

/// The temporary name of a snapshot that a leader is sending.
pub(super) const RECEIVING_NAME: &str = "receiving";

/// The first bytes of every snapshot file.
const HEADER_MAGIC: [u8; 8] = *b"quorsnp\n";

/// The first bytes of every footer.
const FOOTER_MAGIC: [u8; 8] = *b"quorend\n";

/// The end of the names of complete snapshot files.
const SUFFIX: &str = ".snapshot";

/// The file name for a position. In alphabetical order, the newest snapshot is last.
pub(super) fn file_name(last: Position) -> String {
    format!("{:016x}-{:016x}{SUFFIX}", last.index.0, last.term.0)
}

/// The position of the snapshot with this file name, if it is one.
pub(super) fn position_of_file(name: &str) -> Option<Position> {
    let (index, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let number = |digits| u64::from_str_radix(digits, 16).ok();
    let last = Position { index: Index(number(index)?), term: Term(number(term)?) };
    (file_name(last) == name).then_some(last)
}

/// The header of a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) cluster: ClusterId,
    /// The last log entry that the snapshot includes.
    pub(super) last: Position,
}

impl Header {
    pub(super) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0..8].copy_from_slice(&HEADER_MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.cluster.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.last.index.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.last.term.0.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..HEADER_BYTES - 4]);
        bytes[HEADER_BYTES - 4..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Returns the format version and the header, which is only meaningful if this program supports the
    /// version. The error says why the bytes are not a valid header.
    pub(super) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<(u32, Header), &'static str> {
        if bytes[0..8] != HEADER_MAGIC {
            return Err("the file is not a snapshot");
        }
        if checksum_of_header(bytes) != crc32c::crc32c(&bytes[..HEADER_BYTES - 4]) {
            return Err("the header does not match its checksum");
        }
        let last = Position { index: Index(u64_at(bytes, 24)), term: Term(u64_at(bytes, 32)) };
        Ok((u32_at(bytes, 8), Header { cluster: ClusterId(u64_at(bytes, 16)), last }))
    }

    /// Checks that `bytes`, the header in `file`, is equal to this expected header.
    pub(super) fn check(&self, file: &str, bytes: &[u8; HEADER_BYTES]) -> Result<(), SnapshotError> {
        let decoded = Header::decode(bytes).map_err(|what| SnapshotError::damaged(file, 0, what));
        let (version, Header { cluster: found, .. }) = decoded?;
        if version != FORMAT_VERSION {
            return Err(SnapshotError::Newer { file: file.to_owned(), version });
        }
        let expected = self.cluster;
        if found != expected {
            return Err(SnapshotError::Foreign { file: file.to_owned(), found, expected });
        }
        if *bytes != self.encode() {
            return Err(SnapshotError::damaged(file, 24, "the header belongs to another snapshot"));
        }
        Ok(())
    }
}

/// The checksum that is stored in a header.
pub(super) fn checksum_of_header(bytes: &[u8; HEADER_BYTES]) -> u32 {
    u32_at(bytes, HEADER_BYTES - 4)
}

/// The checksums and digest of the file up to some block. The checksum of the next block includes that of the
/// previous one, so missing and misplaced blocks are detected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Chain {
    /// The checksum of the previous block, or of the header.
    checksum: u32,
    /// A hash of the header and all blocks.
    digest: u64,
    /// The number of blocks.
    blocks: u64,
}

impl Chain {
    /// The chain of a file that only has a header.
    pub(super) fn after_header(header: &[u8; HEADER_BYTES]) -> Chain {
        Chain { checksum: checksum_of_header(header), digest: digest(header, 0), blocks: 0 }
    }

    /// Returns the header for the next block, and the chain after this block.
    pub(super) fn append_block(self, block: &[u8]) -> ([u8; BLOCK_HEAD_BYTES], Chain) {
        let length = u32::try_from(block.len()).expect("blocks are bounded").to_le_bytes();
        // The checksum covers the previous checksum, the length and the content.
        let checksum = crc32c::crc32c(&self.checksum.to_le_bytes());
        let checksum = crc32c::crc32c_append(checksum, &length);
        let checksum = crc32c::crc32c_append(checksum, block);
        let mut block_header = [0; BLOCK_HEAD_BYTES];
        block_header[0..4].copy_from_slice(&length);
        block_header[4..8].copy_from_slice(&checksum.to_le_bytes());
        let chain = Chain { checksum, digest: digest(block, self.digest), blocks: self.blocks + 1 };
        (block_header, chain)
    }

    /// The footer for a file that ends after these blocks, and has `file_bytes` with the footer.
    pub(super) fn footer(&self, file_bytes: u64) -> [u8; FOOTER_BYTES] {
        let mut footer = [0; FOOTER_BYTES];
        footer[0..8].copy_from_slice(&FOOTER_MAGIC);
        footer[8..16].copy_from_slice(&self.blocks.to_le_bytes());
        footer[16..24].copy_from_slice(&file_bytes.to_le_bytes());
        footer[24..32].copy_from_slice(&self.digest.to_le_bytes());
        footer[32..36].copy_from_slice(&self.checksum.to_le_bytes());
        let checksum = crc32c::crc32c(&footer[..36]);
        footer[36..40].copy_from_slice(&checksum.to_le_bytes());
        footer
    }

    /// The id of a snapshot that ends after these blocks, with the size of its file.
    pub(super) fn id(&self, last: Position, file_bytes: u64) -> SnapshotId {
        SnapshotId { last, bytes: file_bytes, digest: self.digest }
    }
}

/// The digest in the footer of a file with `file_bytes`. `None` if the footer is invalid.
pub(super) fn digest_of_footer(footer: &[u8; FOOTER_BYTES], file_bytes: u64) -> Option<u64> {
    let is_valid = footer[0..8] == FOOTER_MAGIC
        && u32_at(footer, 36) == crc32c::crc32c(&footer[..36])
        && u64_at(footer, 16) == file_bytes;
    is_valid.then(|| u64_at(footer, 24))
}

/// Whether a footer starts with these bytes. Otherwise, they are the header of a block. A block header never
/// looks like a footer, because the length in it would exceed the limit.
pub(super) fn is_footer(first_bytes: &[u8; BLOCK_HEAD_BYTES]) -> bool {
    *first_bytes == FOOTER_MAGIC
}

/// The length in a block header.
pub(super) fn length_of_block(block_header: &[u8; BLOCK_HEAD_BYTES]) -> usize {
    usize::try_from(u32_at(block_header, 0)).expect("32 bits fit")
}

/// Hashes a block, with the digest of the previous ones as the seed. Unlike a single hash of all blocks, this
/// needs no hasher state.
fn digest(block: &[u8], previous: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(block, previous)
}

fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(*bytes[offset..].first_chunk().expect("the structure is long enough"))
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(*bytes[offset..].first_chunk().expect("the structure is long enough"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Position = Position { term: Term(3), index: Index(0x1f) };
    const HEADER: Header = Header { cluster: ClusterId(0xc1), last: LAST };

    #[test]
    fn only_valid_names_are_snapshots() {
        let name = "000000000000001f-0000000000000003.snapshot";
        assert_eq!((file_name(LAST).as_str(), position_of_file(name)), (name, Some(LAST)));
        for name in [
            "000000000000001F-0000000000000003.snapshot",
            "1f-3.snapshot",
            "000000000000001f.snapshot",
            "000000000000001f-0000000000000003",
            "building",
        ] {
            assert_eq!(position_of_file(name), None, "{name}");
        }
    }

    #[test]
    fn different_block_boundaries_give_different_digests() {
        let chain = Chain::after_header(&HEADER.encode());
        let (one, other) = (
            chain.append_block(b"ab").1.append_block(b"c").1,
            chain.append_block(b"a").1.append_block(b"bc").1,
        );
        assert_ne!(one.digest, other.digest);
        assert_ne!(one.checksum, other.checksum);
    }
}
