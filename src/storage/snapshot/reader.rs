//! Reads snapshot files: only the header and footer, or all blocks.

use std::{fmt, io};

use quorate_base::limits::{SNAPSHOT_BLOCK_BYTES_MAX, SNAPSHOT_MEMBERSHIP_BYTES_MAX};
use quorate_raft::SnapshotId;

use super::SnapshotError;
use super::file::{
    BLOCK_HEAD_BYTES, Chain, FILE_BYTES_MIN, FOOTER_BYTES, HEADER_BYTES, Header, digest_of_footer,
    length_of_block,
};
use crate::disk::{Disk, During};

/// Reads and checks an open snapshot file.
pub(super) struct Reader<'a, D: Disk> {
    pub(super) disk: &'a mut D,
    pub(super) file: &'a D::File,
    pub(super) name: &'a str,
    /// The header that the file must have.
    pub(super) expected: Header,
}

impl<D: Disk> Reader<'_, D> {
    /// Checks the header and the footer. Returns the id that the file has if its blocks are valid too.
    pub(super) fn inspect(&mut self) -> Result<SnapshotId, SnapshotError> {
        let bytes = self.disk.length(self.file).during("read the length of", self.name)?;
        if bytes < FILE_BYTES_MIN {
            return Err(self.damaged(bytes, "the file is shorter than its header and footer"));
        }
        self.read_header()?;
        let footer_offset = bytes - FOOTER_BYTES as u64;
        let digest = digest_of_footer(&self.read_array(footer_offset)?, bytes);
        let digest = digest.ok_or_else(|| self.damaged(footer_offset, "the footer is invalid"))?;
        Ok(SnapshotId { last: self.expected.last, bytes, digest })
    }

    fn damaged(&self, offset: u64, what: impl Into<String>) -> SnapshotError {
        SnapshotError::damaged(self.name, offset, what)
    }

    /// Verifies the whole file. The first block is the membership, and is returned. Each of the others is
    /// passed to `handle_block` after it was checked.
    pub(super) fn verify<E: fmt::Display>(
        &mut self,
        id: SnapshotId,
        mut handle_block: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Vec<u8>, SnapshotError> {
        if self.inspect()? != id {
            return Err(self.damaged(id.bytes, "the footer belongs to another snapshot"));
        }
        let end = id.bytes - FOOTER_BYTES as u64;
        let mut offset = HEADER_BYTES as u64;
        let mut chain = Chain::after_header(&self.read_header()?);
        let (mut membership, mut buffer) = (None, Vec::new());
        while offset < end {
            let bytes_max =
                if membership.is_none() { SNAPSHOT_MEMBERSHIP_BYTES_MAX } else { SNAPSHOT_BLOCK_BYTES_MAX };
            chain = self.read_block(offset, end, bytes_max, chain, &mut buffer)?;
            if membership.is_none() {
                membership = Some(buffer.clone());
            } else if let Err(error) = handle_block(&buffer) {
                return Err(self.damaged(offset, format!("the block cannot be decoded: {error}")));
            }
            offset += (BLOCK_HEAD_BYTES + buffer.len()) as u64;
        }
        let footer: [u8; FOOTER_BYTES] = self.read_array(end)?;
        if footer != chain.footer(id.bytes) || chain.id(id.last, id.bytes) != id {
            return Err(self.damaged(end, "the footer does not match the blocks"));
        }
        membership.ok_or_else(|| self.damaged(offset, "the membership is missing"))
    }

    /// Reads the content of the block at `offset` into `buffer`, and checks that it continues `chain`.
    /// Returns the chain after this block. The blocks of the file end at `end`.
    fn read_block(
        &mut self,
        offset: u64,
        end: u64,
        bytes_max: usize,
        chain: Chain,
        buffer: &mut Vec<u8>,
    ) -> Result<Chain, SnapshotError> {
        let data_offset = offset + BLOCK_HEAD_BYTES as u64;
        if data_offset > end {
            return Err(self.damaged(offset, "the last block header is incomplete"));
        }
        let block_header = self.read_array(offset)?;
        let length = length_of_block(&block_header);
        if length > bytes_max || data_offset + length as u64 > end {
            return Err(self.damaged(offset, "the block length is out of range"));
        }
        buffer.clear();
        buffer.resize(length, 0);
        self.fill(data_offset, buffer)?;
        let (expected_header, chain) = chain.append_block(buffer);
        if block_header != expected_header {
            return Err(self.damaged(offset, "the block does not match its checksum"));
        }
        Ok(chain)
    }

    /// Reads and checks the header.
    fn read_header(&mut self) -> Result<[u8; HEADER_BYTES], SnapshotError> {
        let header = self.read_array(0)?;
        self.expected.check(self.name, &header)?;
        Ok(header)
    }

    /// Reads `COUNT` bytes from `offset` on.
    fn read_array<const COUNT: usize>(&mut self, offset: u64) -> Result<[u8; COUNT], SnapshotError> {
        let mut bytes = [0; COUNT];
        self.fill(offset, &mut bytes)?;
        Ok(bytes)
    }

    /// Fills the buffer with the bytes of the file from `offset` on.
    fn fill(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), SnapshotError> {
        match self.disk.read_at(self.file, offset, buffer) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.damaged(offset, "the file ends too early"))
            }
            result => Ok(result.during("read", self.name)?),
        }
    }
}
