//! The large writes that a follower has forwarded. They may wait in the memory of the leader.

use quorate_replica::RequestNumber;

/// Smaller writes are not counted, in bytes.
pub(crate) const LARGE_WRITE_BYTES: usize = 4 << 10;

/// The writes with their sizes in bytes.
#[derive(Debug, Default)]
pub(crate) struct ForwardedWrites {
    writes: Vec<(RequestNumber, usize)>,
    bytes: usize,
}

impl ForwardedWrites {
    /// The sum of their sizes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, number: RequestNumber, bytes: usize) {
        self.writes.push((number, bytes));
        self.bytes += bytes;
    }

    /// Removes the writes that are no longer at the leader.
    pub(crate) fn retain(&mut self, mut is_forwarded: impl FnMut(RequestNumber) -> bool) {
        let ended = self.writes.extract_if(.., |(number, _)| !is_forwarded(*number));
        self.bytes -= ended.map(|(_, bytes)| bytes).sum::<usize>();
    }
}
