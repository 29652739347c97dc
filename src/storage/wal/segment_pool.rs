//! Prepares the files for the next segments.
//!
//! One file is prepared at a time, in small steps. It is either a recycled segment, or a new file whose space
//! is allocated and synced. If the disk cannot allocate space, the file is filled with zeros. `mod.rs`
//! explains the reasons, and when a recycled segment may be written to.

use std::collections::VecDeque;
use std::io::ErrorKind;

use quorate_base::limits::{WAL_RECYCLED_MAX, WAL_ZEROS_SYNC_BYTES};

use super::error::WriteError;
use super::segment::{PREPARED_NAME, SegmentNumber};
use crate::disk::{Disk, DiskFailure, During, write_zeros};

/// The file in preparation, and segments that can be recycled.
#[derive(Debug)]
pub(super) struct SegmentPool<F> {
    preparing: Option<PreparedFile<F>>,
    /// Old segments that were durably renamed by this process.
    recycled: VecDeque<SegmentNumber>,
    /// How many bytes of the disk they may use. [`WAL_RECYCLED_MAX`] segments are allowed in any case.
    pub(super) recycled_bytes_max: u64,
}

/// The file in preparation.
#[derive(Debug)]
pub(super) struct PreparedFile<F> {
    pub(super) file: F,
    /// How many bytes of the file have their space on the disk.
    pub(super) length: u64,
    /// How many of these bytes have been written.
    pub(super) written: u64,
    /// How many of these bytes are not durable yet.
    unsynced: u64,
}

impl<F> PreparedFile<F> {
    /// Allocates the space for this length, or else writes some zeros.
    fn extend<D: Disk<File = F>>(&mut self, disk: &mut D, length: u64) -> Result<(), DiskFailure> {
        let mut added = length - self.length;
        if !disk.allocate(&self.file, length).during("write", PREPARED_NAME)? {
            added = write_zeros(disk, &self.file, self.length, added).during("write", PREPARED_NAME)?;
            self.written += added;
        }
        self.length += added;
        self.unsynced += added;
        Ok(())
    }
}

/// The state of the next segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextSegment {
    /// More calls of [`Writer::prepare`](super::Writer::prepare) are needed.
    Preparing,
    /// The next segment can be started without allocating space.
    Ready,
}

impl<F> SegmentPool<F> {
    pub(super) fn new() -> SegmentPool<F> {
        SegmentPool { preparing: None, recycled: VecDeque::new(), recycled_bytes_max: 0 }
    }

    /// Adds segments whose new names are durable. Other segments must not be recycled: after a power failure,
    /// they could reappear under their old names with new content.
    pub(super) fn add_recycled(&mut self, segments: Vec<SegmentNumber>) {
        self.recycled.extend(segments);
    }

    /// Gives up the segments that are not worth their space, and returns them. The caller deletes them.
    ///
    /// After a snapshot, the log contains the interval since the previous one, in `log_segments`. The next
    /// interval will need about as many, or a quarter more if its snapshot waits for those of other nodes.
    pub(super) fn take_surplus(&mut self, log_segments: usize, segment_bytes: u64) -> Vec<SegmentNumber> {
        let needed = log_segments + log_segments.div_ceil(4);
        let allowed = usize::try_from(self.recycled_bytes_max / segment_bytes).unwrap_or(usize::MAX);
        let kept = needed.min(allowed).max(WAL_RECYCLED_MAX);

        self.recycled.drain(kept.min(self.recycled.len())..).collect()
    }

    /// Does one step towards a file of this length: opens a recycled segment or creates a file, extends it,
    /// or syncs it.
    pub(super) fn prepare<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        length: u64,
    ) -> Result<NextSegment, WriteError> {
        self.step(disk, length, WAL_ZEROS_SYNC_BYTES)
    }

    /// Like [`SegmentPool::prepare`]. Syncs after `sync_bytes` zeros, and at the end.
    fn step<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        length: u64,
        sync_bytes: u64,
    ) -> Result<NextSegment, WriteError> {
        let Some(prepared) = &mut self.preparing else {
            self.preparing = match self.recycled.pop_front() {
                Some(number) => open_recycled(disk, number)?,
                None => {
                    Some(PreparedFile { file: create(disk, length)?, length: 0, written: 0, unsynced: 0 })
                }
            };
            return Ok(NextSegment::Preparing);
        };
        if prepared.length < length && prepared.unsynced < sync_bytes {
            let missing = length - prepared.length;
            let extended = prepared.extend(disk, length);
            if !self.recycled.is_empty() && extended.as_ref().is_err_and(DiskFailure::is_full) {
                // The next call replaces the incomplete file by a recycled segment, which needs no space.
                self.preparing = None;
                return Ok(NextSegment::Preparing);
            }
            extended.map_err(|failure| full_or_failed(failure, missing))?;
            return Ok(NextSegment::Preparing);
        }
        if prepared.unsynced > 0 {
            disk.sync(&prepared.file).during("sync", PREPARED_NAME)?;
            prepared.unsynced = 0;
        }
        Ok(if prepared.length < length { NextSegment::Preparing } else { NextSegment::Ready })
    }

    /// Creates the file in preparation again if it is new. That frees what a failed allocation has taken.
    pub(super) fn restart_if_empty(&mut self) {
        self.preparing.take_if(|prepared| prepared.length == 0);
    }

    /// The length of the file in preparation, in bytes.
    pub(super) fn prepared_bytes(&self) -> u64 {
        self.preparing.as_ref().map_or(0, |prepared| prepared.length)
    }

    /// Whether a file of this length is ready.
    pub(super) fn is_ready(&self, length: u64) -> bool {
        self.preparing.as_ref().is_some_and(|prepared| prepared.unsynced == 0 && prepared.length >= length)
    }

    /// Returns the prepared file, after doing any remaining work to prepare it. The caller waits for all
    /// of that, so one sync is enough.
    pub(super) fn take<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        length: u64,
    ) -> Result<PreparedFile<F>, WriteError> {
        while self.step(disk, length, u64::MAX)? == NextSegment::Preparing {}
        Ok(self.preparing.take().expect("the file is ready"))
    }
}

/// Creates the file for the next segment. If the disk is full, the error contains `length`, the size that the
/// file would need.
fn create<D: Disk>(disk: &mut D, length: u64) -> Result<D::File, WriteError> {
    let file = disk.create(PREPARED_NAME).during("create", PREPARED_NAME);
    file.map_err(|failure| full_or_failed(failure, length))
}

/// Turns a recycled segment into the file in preparation. It needs no zeros: its blocks are allocated, and
/// its old records do not match a new header. `None`: an operator has deleted the file.
fn open_recycled<D: Disk>(
    disk: &mut D,
    number: SegmentNumber,
) -> Result<Option<PreparedFile<D::File>>, DiskFailure> {
    let name = number.recycled_name();
    match disk.rename(&name, PREPARED_NAME) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        renamed => renamed.during("rename", &name)?,
    }

    let file = disk.open(PREPARED_NAME).during("open", PREPARED_NAME)?;
    let length = disk.length(&file).during("read the length of", PREPARED_NAME)?;
    Ok(Some(PreparedFile { file, length, written: length, unsynced: 0 }))
}

/// Converts a failed operation that needed this many bytes. Distinguishes a full disk from other failures.
fn full_or_failed(failure: DiskFailure, bytes: u64) -> WriteError {
    if failure.is_full() { WriteError::Full { bytes } } else { WriteError::Failed(failure) }
}
