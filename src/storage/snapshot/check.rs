//! Verifies the checksums of the stored snapshots in small steps.

use quorate_raft::SnapshotId;

use super::file::{BLOCK_HEAD_BYTES, FOOTER_BYTES, HEADER_BYTES, Header, checksum_of_header, file_name};
use super::file::{digest_of_footer, length_of_block};
use crate::disk::{CheckProgress, ChecksumCursor, Disk, read_uncached};

/// How far a snapshot was checked.
#[derive(Debug)]
pub(super) struct SnapshotCheck {
    pub(super) id: SnapshotId,
    cursor: ChecksumCursor,
}

impl SnapshotCheck {
    pub(super) fn new(id: SnapshotId) -> SnapshotCheck {
        SnapshotCheck { id, cursor: ChecksumCursor::default() }
    }

    /// Checks the next bytes of the snapshot, which must have this header.
    pub(super) fn step<D: Disk>(
        &mut self,
        disk: &mut D,
        header: Header,
        bytes_max: usize,
    ) -> Result<CheckProgress<String>, CheckProgress<String>> {
        let (id, name) = (self.id, file_name(self.id.last));
        let end = id.bytes - FOOTER_BYTES as u64;
        if self.cursor.offset == 0 {
            let header = header.encode();
            let found = read_uncached(disk, &name, 0..end, HEADER_BYTES)?;
            let footer = read_uncached(disk, &name, end..id.bytes, FOOTER_BYTES)?;
            let digest = footer.first_chunk().and_then(|footer| digest_of_footer(footer, id.bytes));
            if found != header || digest != Some(id.digest) {
                let offset = if found == header { end } else { 0 };
                return Err(CheckProgress::Damaged(format!("{name} is damaged at byte {offset}")));
            }
            self.cursor = ChecksumCursor::at(HEADER_BYTES as u64, checksum_of_header(&header));
        }
        let bytes = read_uncached(disk, &name, self.cursor.offset..end, bytes_max.max(BLOCK_HEAD_BYTES))?;
        Ok(self.cursor.check(&name, &bytes, end, |head: &[u8; BLOCK_HEAD_BYTES], previous| {
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&previous.to_le_bytes()), &head[..4]);
            Some((length_of_block(head) as u64, checksum, u32::from_le_bytes(*head.last_chunk()?)))
        }))
    }
}
