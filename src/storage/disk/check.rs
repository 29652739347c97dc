//! Reads a file in small steps, and verifies its chain of checksums. A record of the log or a block of a
//! snapshot can be much larger than a step.

use std::io::ErrorKind;
use std::ops::Range;

use super::Disk;

/// The result of a step of a check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CheckProgress<T> {
    /// There is more to check.
    Continues,
    /// Everything was checked. The next step begins again.
    Complete,
    /// The step has found this damage.
    Damaged(T),
}

/// A position in a sequence of items, each of which has a header with its length and checksum.
#[derive(Debug, Default)]
pub(crate) struct ChecksumCursor {
    /// The next byte to read.
    pub(crate) offset: u64,
    /// Where the present item starts and ends.
    item: Range<u64>,
    /// The checksum of the item up to `offset`, and the one in its header.
    checksum: u32,
    expected: u32,
}

impl ChecksumCursor {
    /// A cursor at the start of an item. `previous`: the checksum of what precedes it.
    pub(crate) fn at(offset: u64, previous: u32) -> ChecksumCursor {
        ChecksumCursor { offset, item: offset..offset, checksum: previous, expected: previous }
    }

    /// Checks `bytes`, which the file `name` has at `offset`. Its items end at `end`. `parse` gets a header
    /// and the previous checksum. If the header is plausible, it returns the length of the rest of the item,
    /// the checksum so far, and the expected one.
    pub(crate) fn check<const HEADER_BYTES: usize>(
        &mut self,
        name: &str,
        mut bytes: &[u8],
        end: u64,
        parse: impl Fn(&[u8; HEADER_BYTES], u32) -> Option<(u64, u32, u32)>,
    ) -> CheckProgress<String> {
        let damaged = |offset| CheckProgress::Damaged(format!("{name} is damaged at byte {offset}"));
        loop {
            let missing = usize::try_from(self.item.end - self.offset).unwrap_or(usize::MAX);
            let (content, rest) = bytes.split_at(missing.min(bytes.len()));
            self.checksum = crc32c::crc32c_append(self.checksum, content);
            self.offset += content.len() as u64;
            if self.offset < self.item.end {
                return CheckProgress::Continues;
            }
            let content_start = self.offset + HEADER_BYTES as u64;
            if self.checksum != self.expected || (self.offset + 1..content_start).contains(&end) {
                return damaged(self.item.start);
            }
            let Some((header, rest)) = rest.split_first_chunk() else {
                return if self.offset == end { CheckProgress::Complete } else { CheckProgress::Continues };
            };
            let parsed = parse(header, self.checksum).filter(|(length, ..)| *length <= end - content_start);
            let Some((length, checksum, expected)) = parsed else { return damaged(self.offset) };
            let item = self.offset..content_start + length;
            (*self, bytes) = (ChecksumCursor { offset: content_start, item, checksum, expected }, rest);
        }
    }
}

/// Reads the start of a range of a file from the disk itself. A file that is missing or cannot be read is
/// damaged. If it cannot be opened for another reason, such as too many open files, the step is repeated.
pub(crate) fn read_uncached<D: Disk>(
    disk: &mut D,
    name: &str,
    range: Range<u64>,
    bytes_max: usize,
) -> Result<Vec<u8>, CheckProgress<String>> {
    let unreadable = |error| CheckProgress::Damaged(format!("{name} cannot be read: {error}"));
    let file = match disk.open(name) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(unreadable(error)),
        Err(_) => return Err(CheckProgress::Continues),
    };
    let mut bytes =
        vec![0; usize::try_from(range.end - range.start).map_or(bytes_max, |it| it.min(bytes_max))];
    disk.read_uncached(&file, range.start, &mut bytes).map_err(unreadable)?;
    Ok(bytes)
}
