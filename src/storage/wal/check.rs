//! Verifies the checksums of a segment in small steps.

use super::record::{RECORD_HEADER_BYTES, Record};
use super::segment::{SEGMENT_HEADER_BYTES, SegmentNumber, u32_at};
use crate::disk::{CheckProgress, ChecksumCursor, Disk, read_uncached};

/// How far a segment was checked.
#[derive(Debug)]
pub(super) struct SegmentCheck {
    pub(super) segment: SegmentNumber,
    cursor: ChecksumCursor,
}

impl SegmentCheck {
    pub(super) fn at(segment: SegmentNumber) -> SegmentCheck {
        SegmentCheck { segment, cursor: ChecksumCursor::default() }
    }

    /// Checks the next bytes of the segment, whose records end at `end`.
    pub(super) fn step<D: Disk>(
        &mut self,
        disk: &mut D,
        header_checksum: u32,
        end: u64,
        bytes_max: usize,
    ) -> CheckProgress<String> {
        let (name, cursor) = (self.segment.file_name(), &mut self.cursor);
        let bytes = match read_uncached(disk, &name, cursor.offset..end, bytes_max.max(SEGMENT_HEADER_BYTES))
        {
            Ok(bytes) => bytes,
            Err(progress) => return progress,
        };
        if cursor.offset == 0 {
            let (content, stored) = (crc32c::crc32c(&bytes[..60]), u32_at(&bytes, 60));
            if [content, stored] != [header_checksum; 2] {
                return CheckProgress::Damaged(format!("{name} is damaged at byte 0"));
            }
            *cursor = ChecksumCursor::at(SEGMENT_HEADER_BYTES as u64, header_checksum);
            return CheckProgress::Continues;
        }
        cursor.check(&name, &bytes, end, |head: &[u8; RECORD_HEADER_BYTES], previous| {
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[..4]), &head[8..]);
            let rest = Record::claimed_bytes(head) - RECORD_HEADER_BYTES;
            (u32_at(head, 12) == previous).then_some((rest as u64, checksum, u32_at(head, 4)))
        })
    }
}
