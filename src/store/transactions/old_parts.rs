//! The overwritten parts of a string. With its present bytes, they give the string as it was before.

use std::ops::Range;

use quorate_base::portable::counted_size;

use crate::bytes::Bytes;

/// The memory for a part besides its bytes.
const PART_BYTES: usize = counted_size::<(usize, Bytes)>(48);

/// What undoes the changes of a string that was only overwritten in places, or has grown.
#[derive(Clone, Debug)]
pub(crate) struct OldParts {
    /// The length before the changes.
    length: usize,
    /// The offset and the bytes of each part, in the order of the changes.
    parts: Vec<(usize, Bytes)>,
    /// The memory of `parts`, in bytes.
    bytes: usize,
}

impl OldParts {
    /// For an unchanged string of this length.
    pub(crate) fn new(length: usize) -> OldParts {
        OldParts { length, parts: Vec::new(), bytes: 0 }
    }

    /// The length before the changes.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// The memory of the parts, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Must be called before these ranges of `string` are overwritten. Returns `false` if the parts would
    /// need more memory than a copy. Then the caller must copy the string.
    pub(crate) fn save(&mut self, string: &[u8], ranges: &[Range<usize>]) -> bool {
        for range in ranges.iter().filter(|range| range.start < self.length) {
            let part = &string[range.start..range.end.min(self.length)];
            if self.bytes + PART_BYTES + part.len() > self.length {
                return false;
            }
            self.bytes += PART_BYTES + part.len();
            self.parts.push((range.start, part.into()));
        }
        true
    }

    /// The parts with their places, in the order in which they must be written back.
    pub(crate) fn latest_first(&self) -> impl Iterator<Item = (Range<usize>, &[u8])> {
        self.parts.iter().rev().map(|(offset, part)| (*offset..offset + part.len(), &**part))
    }

    /// Writes the parts back into a copy of the changed string.
    pub(crate) fn write_back(&self, copy: &mut [u8]) {
        self.latest_first().for_each(|(range, part)| copy[range].copy_from_slice(part));
    }
}
