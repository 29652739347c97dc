//! Requests that were received from a client that does not read its replies yet, or waits for an element.

use std::collections::VecDeque;

/// The size of a chunk. All have the same one, so a new chunk fits exactly into the memory of an old one.
const CHUNK_BYTES: usize = 16 << 10;

/// Input that follows the input buffer of a connection. It is stored in chunks, so that hundreds of megabytes
/// are never copied at once.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    chunks: VecDeque<Vec<u8>>,
    /// The number of bytes that were taken from the first chunk.
    taken: usize,
    len: usize,
    /// Whether more input is read from the socket now.
    pub(super) is_growing: bool,
    /// Whether the end of the input follows these bytes.
    pub(super) has_ended: bool,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn push(&mut self, mut bytes: &[u8]) {
        self.len += bytes.len();
        if let Some(last) = self.chunks.back_mut() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - last.len()));
            last.reserve_exact(CHUNK_BYTES - last.len());
            last.extend_from_slice(fitting);
            bytes = rest;
        }
        self.chunks.extend(bytes.chunks(CHUNK_BYTES).map(<[u8]>::to_vec));
    }

    /// Removes and returns up to `count` bytes.
    pub(super) fn take(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(count.min(self.len));
        while let Some(first) = self.chunks.front().filter(|_| bytes.len() < count) {
            let end = first.len().min(self.taken + count - bytes.len());
            bytes.extend_from_slice(&first[self.taken..end]);
            self.taken = end;
            if end == first.len() {
                self.chunks.pop_front();
                self.taken = 0;
            }
        }
        self.len -= bytes.len();
        bytes
    }
}
