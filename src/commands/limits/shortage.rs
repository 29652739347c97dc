//! The mark of a batch that the leader has appended while the memory or the disks were full.

/// What a batch says about the fullness when the leader appended it. Needs cluster version 8.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shortage {
    pub(crate) is_exhausted: bool,
    pub(crate) is_disk: bool,
}
