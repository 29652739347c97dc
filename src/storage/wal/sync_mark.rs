//! The file `synced`: which record was synced last, and the state of the log after it.
//!
//! The writer overwrites the mark after each sync, before anything is acknowledged. So an invalid record
//! that the mark includes is damaged, and no torn write. The mark itself is never synced: after a power
//! failure it can be older than the log, but never newer.

use std::iter;

use quorate_raft::{HardState, Index, NodeId, Position, Term};

use super::Identity;
use super::segment::{SegmentNumber, u16_at, u32_at, u64_at};
use crate::disk::{Disk, DiskFailure, During, write_pieces};

/// The name of the file with the mark.
pub const SYNC_MARK_NAME: &str = "synced";

const MARK_BYTES: usize = 68;

/// The end of the synced records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SyncMark {
    /// The batch number of the last record.
    pub(super) batch: u64,
    /// Its segment, the checksum of that segment's header, and the offset after the record.
    pub(super) segment: SegmentNumber,
    pub(super) header_checksum: u32,
    pub(super) end: u64,
    pub(super) hard_state: HardState,
    /// The last entry.
    pub(super) last: Position,
}

impl SyncMark {
    /// The mark in a directory with these files. `None` if it is missing, invalid, or from another log.
    pub(super) fn read<D: Disk>(
        disk: &mut D,
        names: &[String],
        identity: Identity,
    ) -> Result<Option<SyncMark>, DiskFailure> {
        if !names.iter().any(|name| name == SYNC_MARK_NAME) {
            return Ok(None);
        }
        let (mut bytes, file) = (Vec::new(), disk.open(SYNC_MARK_NAME).during("open", SYNC_MARK_NAME)?);
        disk.read(&file, &mut bytes).during("read", SYNC_MARK_NAME)?;
        let Some(bytes) = bytes.first_chunk::<MARK_BYTES>() else { return Ok(None) };
        let vote = (bytes[62] == 1).then(|| NodeId(u16_at(bytes, 60)));
        let mark = SyncMark {
            batch: u64_at(bytes, 8),
            segment: SegmentNumber(u64_at(bytes, 16)),
            end: u64_at(bytes, 24),
            last: Position { index: Index(u64_at(bytes, 32)), term: Term(u64_at(bytes, 40)) },
            hard_state: HardState { term: Term(u64_at(bytes, 48)), vote },
            header_checksum: u32_at(bytes, 56),
        };
        Ok((mark.encode(identity) == *bytes).then_some(mark))
    }

    /// Overwrites the mark in its file. On a full disk, the old mark remains.
    pub(super) fn write<D: Disk>(
        &self,
        disk: &mut D,
        file: &D::File,
        identity: Identity,
    ) -> Result<(), DiskFailure> {
        let written = write_pieces(disk, file, 0, iter::once(&self.encode(identity)[..]));
        match written.during("write", SYNC_MARK_NAME) {
            Err(failure) if failure.is_full() => Ok(()),
            result => result,
        }
    }

    fn encode(&self, identity: Identity) -> [u8; MARK_BYTES] {
        let SyncMark { batch, segment, header_checksum, end, hard_state, last } = *self;
        let numbers =
            [identity.incarnation.0, batch, segment.0, end, last.index.0, last.term.0, hard_state.term.0];
        let mut bytes = [0; MARK_BYTES];
        for (field, number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
            *field = number.to_le_bytes();
        }
        bytes[56..60].copy_from_slice(&header_checksum.to_le_bytes());
        bytes[60..62].copy_from_slice(&hard_state.vote.map_or(0, |node| node.0).to_le_bytes());
        bytes[62] = u8::from(hard_state.vote.is_some());
        let checksum = crc32c::crc32c(&bytes[..64]);
        bytes[64..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }
}
