//! Receives a snapshot from a leader in chunks.
//!
//! The leader sends the file as it is. Only the next expected chunk is accepted. Every reply contains the
//! offset of the next chunk, so duplicates are harmless and missing chunks are sent again. After the last
//! chunk, the whole file is verified against the announced id.

use std::convert::Infallible;

use quorate_raft::SnapshotId;

use super::SnapshotError;
use super::file::{FILE_BYTES_MIN, Header, RECEIVING_NAME, file_name};
use super::pending_file::PendingFile;
use super::reader::Reader;
use super::snapshots::Snapshots;
use crate::disk::Disk;

/// A snapshot that is being received.
#[derive(Debug)]
pub(super) struct IncomingTransfer<F> {
    pub(super) id: SnapshotId,
    output: PendingFile<F>,
}

/// The progress of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Received {
    /// More chunks are needed.
    Partial {
        /// The offset of the next chunk.
        next_offset: u64,
    },
    /// The snapshot is complete, verified and durable.
    Complete {
        /// The id of the stored snapshot. It differs from the leader's if there already was a snapshot at the
        /// same position.
        id: SnapshotId,
    },
}

impl<D: Disk> Snapshots<D> {
    /// Stores a chunk of the snapshot `id`. A chunk of another snapshot cancels the current transfer and
    /// starts a new transfer. The last chunk takes longer, because the whole file is verified.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::InvalidTransfer`], [`SnapshotError::Foreign`], [`SnapshotError::Newer`],
    /// [`SnapshotError::Full`], [`SnapshotError::Failed`]. All of them cancel the transfer; the next chunk
    /// starts a new transfer.
    pub fn receive(&mut self, id: SnapshotId, offset: u64, bytes: &[u8]) -> Result<Received, SnapshotError> {
        if let Some(stored) = self.find_position(id.last) {
            // For example, this node has taken a snapshot at the same position. The rest is not needed.
            if self.transfer.as_ref().is_some_and(|transfer| transfer.id.last == id.last) {
                self.stop_receiving();
            }
            return Ok(Received::Complete { id: stored });
        }
        let result = self.store_chunk(id, offset, bytes);
        if result.is_err() {
            self.stop_receiving();
        }
        result
    }

    /// Cancels the current transfer, if there is one.
    pub fn stop_receiving(&mut self) {
        if self.transfer.take().is_some() {
            self.discard(RECEIVING_NAME);
        }
    }

    /// Stores a chunk if it is the next one. Otherwise returns the offset of the chunk that is expected.
    fn store_chunk(&mut self, id: SnapshotId, offset: u64, bytes: &[u8]) -> Result<Received, SnapshotError> {
        if self.transfer.as_ref().is_some_and(|transfer| transfer.id != id) {
            self.stop_receiving();
        }
        if id.bytes < FILE_BYTES_MIN {
            return Err(invalid_transfer(0, "the announced size is too small for a snapshot"));
        }
        let transfer = match &mut self.transfer {
            Some(transfer) => transfer,
            None => {
                let output = PendingFile::create(&mut self.disk, RECEIVING_NAME)?;
                self.transfer.insert(IncomingTransfer { id, output })
            }
        };
        let next_offset = transfer.output.length;
        if offset != next_offset {
            return Ok(Received::Partial { next_offset });
        }
        if bytes.len() as u64 > id.bytes - offset {
            return Err(invalid_transfer(id.bytes, "the file is larger than announced"));
        }
        transfer.output.append(&mut self.disk, [bytes, &[]])?;
        if transfer.output.length < id.bytes {
            return Ok(Received::Partial { next_offset: transfer.output.length });
        }
        self.complete()
    }

    /// Ends the transfer after its last chunk: verifies the file, syncs it and renames it.
    fn complete(&mut self) -> Result<Received, SnapshotError> {
        let IncomingTransfer { id, output } = self.transfer.as_mut().expect("a transfer is complete");
        let id = *id;
        let expected = Header { cluster: self.cluster, last: id.last };
        let file = &output.file;
        let mut reader = Reader { disk: &mut self.disk, file, name: RECEIVING_NAME, expected };
        let verified = reader.verify(id, |_| Ok::<(), Infallible>(()));
        verified.map_err(|error| match error {
            SnapshotError::Damaged { offset, what, .. } => SnapshotError::InvalidTransfer { offset, what },
            other => other,
        })?;
        output.sync(&mut self.disk)?;
        output.publish(&mut self.disk, &file_name(id.last))?;
        self.transfer = None;
        self.add(id);
        Ok(Received::Complete { id })
    }
}

/// The error for a transfer whose file is invalid at this offset.
fn invalid_transfer(offset: u64, what: &str) -> SnapshotError {
    SnapshotError::InvalidTransfer { offset, what: what.to_owned() }
}
