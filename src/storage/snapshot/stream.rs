//! Reads a snapshot file sequentially, from any source: a backup on its way over the network, or a file that
//! belongs to another cluster.
//!
//! Each block is checked before it is returned. The caller must not use the blocks before it has reached the
//! end, because the file could be incomplete.

use std::collections::VecDeque;
use std::error::Error;
use std::fmt;
use std::io::{
    ErrorKind, Read, {self},
};

use quorate_base::identity::ClusterId;
use quorate_base::limits::SNAPSHOT_BLOCK_BYTES_MAX;
use quorate_raft::Position;

use super::file::{
    BLOCK_HEAD_BYTES, Chain, FOOTER_BYTES, FORMAT_VERSION, HEADER_BYTES, Header, is_footer, length_of_block,
};

/// A snapshot file that is being read.
#[derive(Debug)]
pub struct SnapshotStream<R> {
    input: R,
    header: Header,
    chain: Chain,
    /// The number of bytes read.
    offset: u64,
}

/// Why a snapshot cannot be read.
#[derive(Debug)]
pub enum StreamError {
    /// The source has failed.
    Failed(io::Error),
    /// The file is incomplete or was changed.
    Damaged {
        /// The position in the file.
        offset: u64,
        /// The problem.
        what: &'static str,
    },
    /// The file was written by a later version of this program.
    Newer {
        /// The format version.
        version: u32,
    },
}

impl<R: Read> SnapshotStream<R> {
    /// Reads the header.
    ///
    /// # Errors
    ///
    /// A [`StreamError`], for example if the file is not a snapshot.
    pub fn open(mut input: R) -> Result<SnapshotStream<R>, StreamError> {
        let mut header = [0; HEADER_BYTES];
        fill(&mut input, 0, &mut header)?;
        let damaged = |what| StreamError::Damaged { offset: 0, what };
        let (version, found) = Header::decode(&header).map_err(damaged)?;
        if version != FORMAT_VERSION {
            return Err(StreamError::Newer { version });
        }
        let (chain, offset) = (Chain::after_header(&header), HEADER_BYTES as u64);
        Ok(SnapshotStream { input, header: found, chain, offset })
    }

    /// The last log entry that the snapshot includes.
    pub fn last(&self) -> Position {
        self.header.last
    }

    /// The cluster that the snapshot belongs to.
    pub fn cluster(&self) -> ClusterId {
        self.header.cluster
    }

    /// The number of bytes read.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next block into `block`. The first one is the membership. Returns `false` at the end of the
    /// file, when all of it has been verified.
    ///
    /// # Errors
    ///
    /// A [`StreamError`].
    pub fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, StreamError> {
        self.next_block_within(block, usize::MAX)
    }

    /// Reads the next block, unless it has more than `bytes_max`.
    ///
    /// # Errors
    ///
    /// Those of [`SnapshotStream::next_block`], and `OutOfMemory` for such a block.
    pub fn next_block_within(&mut self, block: &mut Vec<u8>, bytes_max: usize) -> Result<bool, StreamError> {
        let mut block_header = [0; BLOCK_HEAD_BYTES];
        self.fill(&mut block_header)?;
        if is_footer(&block_header) {
            return self.finish(&block_header).map(|()| false);
        }
        let length = length_of_block(&block_header);
        if length > SNAPSHOT_BLOCK_BYTES_MAX {
            return Err(self.damaged("the block length is out of range"));
        }
        if length > bytes_max {
            return Err(StreamError::Failed(io::ErrorKind::OutOfMemory.into()));
        }
        block.clear();
        let read = (&mut self.input).take(length as u64).read_to_end(block).map_err(StreamError::Failed)?;
        if read < length {
            return Err(self.damaged(ENDS_EARLY));
        }
        let (expected_header, chain) = self.chain.append_block(block);
        if block_header != expected_header {
            return Err(self.damaged("a block does not match its checksum"));
        }
        self.chain = chain;
        self.offset += length as u64;
        Ok(true)
    }

    /// Checks the footer, whose first bytes were already read, and that nothing follows it.
    fn finish(&mut self, first_bytes: &[u8; BLOCK_HEAD_BYTES]) -> Result<(), StreamError> {
        let mut footer = [0; FOOTER_BYTES];
        footer[..BLOCK_HEAD_BYTES].copy_from_slice(first_bytes);
        self.fill(&mut footer[BLOCK_HEAD_BYTES..])?;
        if footer != self.chain.footer(self.offset) {
            return Err(self.damaged("the footer does not match the blocks"));
        }
        match self.input.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err(self.damaged("there are more bytes after the footer")),
            Err(error) => Err(StreamError::Failed(error)),
        }
    }

    /// Reads the next bytes of the file until the buffer is full.
    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), StreamError> {
        fill(&mut self.input, self.offset, buffer)?;
        self.offset += buffer.len() as u64;
        Ok(())
    }

    fn damaged(&self, what: &'static str) -> StreamError {
        StreamError::Damaged { offset: self.offset, what }
    }
}

/// A snapshot that arrives in chunks.
impl SnapshotStream<VecDeque<u8>> {
    /// Appends the next chunk.
    pub fn push(&mut self, chunk: &[u8]) {
        self.input.extend(chunk);
    }

    /// Whether the next block, or the footer, has arrived completely.
    pub fn has_next_block(&self) -> bool {
        let head: Vec<u8> = self.input.iter().copied().take(BLOCK_HEAD_BYTES).collect();
        let Ok(head) = head.try_into() else { return false };
        let length = length_of_block(&head).min(SNAPSHOT_BLOCK_BYTES_MAX);
        self.input.len() >= if is_footer(&head) { FOOTER_BYTES } else { BLOCK_HEAD_BYTES + length }
    }
}

const ENDS_EARLY: &str = "the file ends too early";

/// Reads until the buffer is full. `offset` is the position in the file, for the error.
fn fill(input: &mut impl Read, offset: u64, buffer: &mut [u8]) -> Result<(), StreamError> {
    input.read_exact(buffer).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => StreamError::Damaged { offset, what: ENDS_EARLY },
        _ => StreamError::Failed(error),
    })
}

impl fmt::Display for StreamError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamError::Failed(error) => error.fmt(formatter),
            StreamError::Damaged { offset, what } => write!(formatter, "damaged at byte {offset}: {what}"),
            StreamError::Newer { version } => write!(
                formatter,
                "format version {version}, but this program only supports {FORMAT_VERSION}; use a later \
                 release of quorate"
            ),
        }
    }
}

impl Error for StreamError {}
