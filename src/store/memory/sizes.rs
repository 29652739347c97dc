//! The sizes of a key with its value. They only depend on the content, so they are equal on all nodes.

use std::ops::{AddAssign, SubAssign};

use crate::Rule;
use crate::version::ClusterVersion;

/// Moving an allocation takes as long as copying this many further bytes.
pub(crate) const ALLOCATION_BYTES: usize = 512;

/// Larger allocations have pages of their own, so a defragmentation does not move them. In bytes.
pub(crate) const MOVED_BYTES_MAX: usize = 512 << 10;

/// The sizes of one or many keys, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Sizes {
    /// The memory that release 0.3.0 needs. The steps of scripts depend on it, so it never changes.
    pub(crate) counted: usize,
    /// The memory in cluster version 6. MEMORY USAGE returns it in log entries, so it never changes.
    pub(crate) allocated: usize,
    /// The memory in cluster version 7. For an entry, it is never above `allocated`.
    pub(crate) packed: usize,
    /// About the memory that this build needs. The rooms of cluster version 8 depend on it. For an entry, it
    /// is never above `packed`.
    pub(crate) real: usize,
    /// The sum of the fourth powers of the lengths of strings, in whole MiB. It stands in for the longest
    /// length, which a removal could not update. No result depends on it.
    pub(crate) long_strings: usize,
}

impl Sizes {
    /// The sizes of something that needs the same memory in all cluster versions from 6 on.
    #[inline]
    pub(crate) const fn new(counted: usize, real: usize) -> Sizes {
        Sizes { counted, allocated: real, packed: real, real, long_strings: 0 }
    }

    /// The sizes of a string with an allocation of its own.
    #[inline]
    pub(crate) fn of_string(length: usize) -> Sizes {
        Sizes { long_strings: (length >> 20).pow(4), ..Sizes::new(length, allocated(length)) }
    }

    /// About the length of the longest string. It is twice as much if 16 strings have that length.
    pub(crate) fn longest_string(self) -> usize {
        self.long_strings.isqrt().isqrt() << 20
    }

    /// The size for `maxmemory`, INFO and MEMORY USAGE.
    pub(crate) fn memory(self, version: ClusterVersion) -> usize {
        if version.has(Rule::CompactListSizes) {
            self.real
        } else if version.has(Rule::PackedSizes) {
            self.packed
        } else if version.has(Rule::AllocatedSizes) {
            self.allocated
        } else {
            self.counted
        }
    }
}

impl AddAssign for Sizes {
    fn add_assign(&mut self, other: Sizes) {
        self.counted += other.counted;
        self.allocated += other.allocated;
        self.packed += other.packed;
        self.real += other.real;
        self.long_strings += other.long_strings;
    }
}

impl SubAssign for Sizes {
    fn sub_assign(&mut self, other: Sizes) {
        self.counted -= other.counted;
        self.allocated -= other.allocated;
        self.packed -= other.packed;
        self.real -= other.real;
        self.long_strings -= other.long_strings;
    }
}

/// The size of the block that the allocator provides for this many bytes. It has four sizes for each power of
/// two, and gives whole pages to large allocations.
#[inline]
pub(crate) fn allocated(bytes: usize) -> usize {
    let step = (bytes.next_power_of_two() / 8).clamp(16, 16 << 10);
    (bytes + step - 1) & !(step - 1)
}
