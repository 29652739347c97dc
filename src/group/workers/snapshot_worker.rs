//! Writes, reads, receives and loads snapshots.
//!
//! A snapshot is written block by block. The node creates the next block when the last one is on disk, so a
//! slow disk does not fill the memory, and reads for followers are executed between two blocks. If the disk
//! is full, the snapshot is cancelled and taken again later. Every other disk error ends the process, as for
//! the log.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use log::{info, warn};
use quorate_base::codec;
use quorate_raft::{Membership, NodeId, Position, SnapshotChunk, SnapshotId};
use quorate_storage::disk::{CheckProgress, Disk};
use quorate_storage::snapshot::{DIVERGED_NAME, Received, SnapshotError, Snapshots};

use crate::disk::recovery;
use crate::disk::recovery::ReplicatedState;

/// A request to the snapshot worker.
#[derive(Debug)]
pub enum SnapshotRequest {
    /// Begin a snapshot that contains all entries up to this position, with the membership there.
    Begin(Position, Membership),
    /// Write the next block.
    Block(Vec<u8>),
    /// Complete the snapshot, and delete old ones.
    Finish {
        /// Snapshots that followers have received in part, or that backups are reading. They are kept.
        pinned: Vec<SnapshotId>,
    },
    /// Complete the snapshot as the copy of a diverged store.
    FinishDiverged,
    /// Cancel the snapshot.
    Cancel,
    /// Read a chunk for a follower.
    Read {
        /// The follower.
        to: NodeId,
        /// The snapshot.
        id: SnapshotId,
        /// The offset of the chunk.
        offset: u64,
    },
    /// Read a chunk for a backup.
    ReadForBackup {
        /// The number of the client's request.
        request: u64,
        /// The last entry in the snapshot.
        last: Position,
        /// The offset of the chunk.
        offset: u64,
        /// The maximum size of the chunk, in bytes.
        bytes_max: usize,
    },
    /// Store a chunk of the leader's snapshot.
    Store(SnapshotChunk),
    /// The same, but the memory has no room to load the snapshot beside the present store.
    StoreOnly(SnapshotChunk),
    /// Delete all snapshots but the newest, because the disk is short of space.
    DeleteOlder {
        /// Snapshots that are kept, as for `Finish`.
        pinned: Vec<SnapshotId>,
    },
    /// Verify this many further bytes of the stored snapshots.
    Check(usize),
}

/// A report of the snapshot worker.
#[derive(Debug)]
pub enum SnapshotReport {
    /// The worker has begun a snapshot or written a block, and the next block can follow.
    Ready,
    /// A snapshot was completed. The second field is the position of the previous snapshot: log entries up to
    /// it can be deleted. `None`: no entries can be deleted.
    Taken(SnapshotId, Option<Position>),
    /// The snapshot up to this position has failed, or was the copy of a diverged store.
    NotTaken(Position),
    /// A chunk for a follower.
    Read {
        /// The follower.
        to: NodeId,
        /// The snapshot.
        id: SnapshotId,
        /// The offset of the chunk.
        offset: u64,
        /// The chunk; `None` if the snapshot was deleted or is damaged.
        bytes: Option<Arc<[u8]>>,
    },
    /// A chunk for a backup.
    ReadForBackup {
        /// The number of the client's request.
        request: u64,
        /// The chunk; `None` if the snapshot was deleted.
        bytes: Option<Vec<u8>>,
    },
    /// The leader's snapshot was stored up to this offset.
    Stored(SnapshotId, u64),
    /// The leader's snapshot was received completely. This is its content.
    Received(SnapshotId, Box<ReplicatedState>),
    /// The leader's snapshot was received completely, and a restart must load it.
    NotLoaded,
    /// The result of [`SnapshotRequest::Check`].
    Checked(CheckProgress<String>),
}

/// Executes requests for snapshots, one after the other.
pub struct SnapshotWorker<D: Disk> {
    snapshots: Snapshots<D>,
    /// Size of the chunks for followers.
    chunk_bytes: usize,
    /// The position of the snapshot that was begun last.
    last_begun: Position,
    /// For each follower: the snapshot from which the last chunk was read, and the offset after this chunk.
    sent_to: BTreeMap<NodeId, (SnapshotId, u64)>,
    /// Whether a damaged snapshot was found since the last one was taken.
    found_damage: bool,
}

/// The report about a request, if there is one. An error ends the process.
type WorkResult = io::Result<Option<SnapshotReport>>;

impl<D: Disk> SnapshotWorker<D> {
    /// The worker for these snapshots.
    pub fn new(snapshots: Snapshots<D>, chunk_bytes: usize) -> SnapshotWorker<D> {
        let last_begun = Position::default();
        let sent_to = BTreeMap::new();
        SnapshotWorker { snapshots, chunk_bytes, last_begun, sent_to, found_damage: false }
    }

    /// All snapshots, newest first.
    pub fn ids(&self) -> impl Iterator<Item = SnapshotId> {
        self.snapshots.ids()
    }

    /// Executes one request on the snapshot thread, and returns its report, if it has one. The node takes a
    /// snapshot with `Begin`, a `Block` after each report `Ready`, and `Finish`. The other requests read
    /// chunks for followers and backups, store chunks from the leader, or check and delete files. `pinned`
    /// lists snapshots that are still being read, and must not be deleted.
    ///
    /// A full disk only cancels the snapshot. Any other failure of the disk is an error, which ends the
    /// process.
    pub fn work(&mut self, request: SnapshotRequest) -> WorkResult {
        match request {
            SnapshotRequest::Begin(last, membership) => {
                self.last_begun = last;
                let begun = self.snapshots.begin(last, &codec::encode(&membership));
                self.report_progress(begun)
            }
            // The snapshot was cancelled, but the node sent this request before it received the report.
            SnapshotRequest::Block(_) | SnapshotRequest::Finish { .. } | SnapshotRequest::FinishDiverged
                if !self.snapshots.is_building() =>
            {
                Ok(None)
            }
            SnapshotRequest::Block(bytes) => {
                let written = self.snapshots.append_block(&bytes);
                self.report_progress(written)
            }
            SnapshotRequest::Finish { pinned } => self.finish(&pinned),
            // The snapshot is a copy of a store that differs from that of the majority.
            SnapshotRequest::FinishDiverged => match self.snapshots.finish_as_diverged() {
                Ok(()) => {
                    warn!("kept the diverged data of this node in the file snapshots/{DIVERGED_NAME}");
                    // The copy is only for the operator, and must not let the log shrink.
                    Ok(Some(SnapshotReport::NotTaken(self.last_begun)))
                }
                Err(error) => self.report_cancellation(&error),
            },
            SnapshotRequest::Cancel => {
                self.snapshots.abandon();
                Ok(None)
            }
            SnapshotRequest::DeleteOlder { pinned } => {
                self.snapshots.delete_older(pinned);
                Ok(None)
            }
            SnapshotRequest::Read { to, id, offset } => self.read(to, id, offset),
            SnapshotRequest::ReadForBackup { request, last, offset, bytes_max } => {
                // A backup knows only the last entry of its snapshot. The pin keeps the file for the next
                // chunks.
                let id = self.snapshots.ids().find(|id| id.last == last);
                if let Some(id) = id {
                    self.snapshots.pin(id);
                }
                let bytes_max = bytes_max.min(self.chunk_bytes);
                let bytes = id.map_or(Ok(None), |id| self.read_chunk(id, offset, bytes_max))?;
                Ok(Some(SnapshotReport::ReadForBackup { request, bytes }))
            }
            SnapshotRequest::Check(bytes_max) => {
                let progress = self.snapshots.check_next(bytes_max);
                self.found_damage |= matches!(progress, CheckProgress::Damaged(_));
                Ok(Some(SnapshotReport::Checked(progress)))
            }
            // The flag says whether the complete snapshot is loaded. If memory is short, a restart does that.
            SnapshotRequest::Store(chunk) => self.store(chunk, true),
            SnapshotRequest::StoreOnly(chunk) => self.store(chunk, false),
        }
    }

    /// Reports that the next block can follow, or that the snapshot was cancelled.
    fn report_progress(&self, result: Result<(), SnapshotError>) -> WorkResult {
        match result {
            Ok(()) => Ok(Some(SnapshotReport::Ready)),
            Err(error) => self.report_cancellation(&error),
        }
    }

    /// Completes the snapshot, and determines which log entries are no longer needed.
    fn finish(&mut self, pinned: &[SnapshotId]) -> WorkResult {
        // The log may already start after the snapshot before this one.
        self.found_damage |= self.snapshots.ids().any(|id| id.last == self.last_begun);
        match self.snapshots.finish(pinned) {
            Ok(id) => {
                info!("took a snapshot up to entry {}, {} bytes", id.last.index.0, id.bytes);
                // The log keeps the entries after the previous snapshot: if the new snapshot is damaged
                // later, the node recovers from the previous one and these entries. But after a damaged
                // snapshot was found, the previous intact one may be so old that the entries directly after
                // it were already deleted. The node could not recover from it, so no more entries are deleted
                // this time.
                let was_damaged = std::mem::take(&mut self.found_damage);
                let previous =
                    self.snapshots.ids().find(|other| !was_damaged && other.last.index < id.last.index);
                Ok(Some(SnapshotReport::Taken(id, previous.map(|previous| previous.last))))
            }
            Err(error) => self.report_cancellation(&error),
        }
    }

    /// Reports that the snapshot was cancelled, for example because the disk is full. Returns an error if a
    /// disk operation has failed.
    fn report_cancellation(&self, error: &SnapshotError) -> WorkResult {
        if matches!(error, SnapshotError::Failed(_)) {
            return Err(io::Error::other(error.to_string()));
        }
        warn!("the snapshot was cancelled and will be taken again later: {error}");
        Ok(Some(SnapshotReport::NotTaken(self.last_begun)))
    }

    /// Reads part of a snapshot file for a follower or a backup. `None`: the snapshot was deleted or found
    /// damaged. An error ends the process.
    fn read_chunk(&mut self, id: SnapshotId, offset: u64, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let chunk = self.snapshots.read_chunk(id, offset, bytes_max);
        chunk.map_err(|error| io::Error::other(error.to_string()))
    }

    /// Reads a chunk for a follower.
    fn read(&mut self, to: NodeId, id: SnapshotId, offset: u64) -> WorkResult {
        let has_sent_all = self.sent_to.get(&to) == Some(&(id, id.bytes));
        if offset == 0 && has_sent_all {
            // The follower has received the whole file, but asks for it again. So the file may be damaged.
            self.check_snapshot(to, id)?;
        }
        let bytes = self.read_chunk(id, offset, self.chunk_bytes)?;
        if let Some(bytes) = &bytes {
            let previous = self.sent_to.insert(to, (id, offset + bytes.len() as u64));
            if previous.is_none_or(|(previous_id, _)| previous_id != id) {
                let last = id.last.index.0;
                let bytes = id.bytes;
                info!("sending node {} the snapshot up to entry {last}, {bytes} bytes", to.0);
            }
        }
        Ok(Some(SnapshotReport::Read { to, id, offset, bytes: bytes.map(Arc::from) }))
    }

    /// Reads the whole snapshot, for which the follower `to` has asked again. If it is damaged, it is not
    /// sent any more.
    fn check_snapshot(&mut self, to: NodeId, id: SnapshotId) -> io::Result<()> {
        match self.snapshots.load(id, |_| Ok::<(), Infallible>(())) {
            Err(SnapshotError::Failed(failure)) => return Err(io::Error::other(failure.to_string())),
            Err(error @ SnapshotError::Damaged { .. }) => {
                warn!("{error}. Node {} will get another snapshot instead", to.0);
                self.found_damage = true;
            }
            _ => {}
        }
        Ok(())
    }

    /// Stores a chunk of the leader's snapshot, and loads the snapshot when it is complete.
    fn store(&mut self, chunk: SnapshotChunk, may_load: bool) -> WorkResult {
        let SnapshotChunk { id: sent, offset, bytes, .. } = chunk;
        let report = match self.snapshots.receive(sent, offset, &bytes) {
            Ok(Received::Partial { next_offset }) => SnapshotReport::Stored(sent, next_offset),
            Ok(Received::Complete { .. }) if !may_load => SnapshotReport::NotLoaded,
            Ok(Received::Complete { id: stored }) => self.load_received(sent, stored)?,
            Err(SnapshotError::Failed(failure)) => return Err(io::Error::other(failure.to_string())),
            Err(error) => {
                warn!("cannot store the leader's snapshot, asking for it again: {error}");
                SnapshotReport::Stored(sent, 0)
            }
        };
        Ok(Some(report))
    }

    /// Loads the leader's snapshot, `sent`, after its last chunk was stored. If this node already had a
    /// snapshot at the same position, `stored` is this snapshot, and is loaded instead. If loading fails, the
    /// leader must send its snapshot again from offset 0.
    fn load_received(&mut self, sent: SnapshotId, stored: SnapshotId) -> io::Result<SnapshotReport> {
        match recovery::load_snapshot(&mut self.snapshots, stored) {
            Ok(state) => {
                info!("received the snapshot up to entry {}, {} bytes", stored.last.index.0, stored.bytes);
                Ok(SnapshotReport::Received(stored, Box::new(state)))
            }
            Err(SnapshotError::Failed(failure)) => Err(io::Error::other(failure.to_string())),
            Err(error) => {
                warn!("cannot load the leader's snapshot, asking for it again: {error}");
                Ok(SnapshotReport::Stored(sent, 0))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_base::identity::ClusterId;
    use quorate_raft::{Index, Term};
    use quorate_storage::disk::SimDisk;

    use super::*;

    /// Takes a snapshot up to this index. Returns its id, and the position up to which log entries can be
    /// deleted.
    fn take(worker: &mut SnapshotWorker<SimDisk>, index: u64) -> (SnapshotId, Option<Position>) {
        let last = Position { index: Index(index), term: Term(1) };
        let begin = SnapshotRequest::Begin(last, Membership::of_voters(&[NodeId(1)]));
        for request in [begin, SnapshotRequest::Block(vec![7; 100])] {
            assert_matches!(worker.work(request), Ok(Some(SnapshotReport::Ready)));
        }
        let taken = worker.work(SnapshotRequest::Finish { pinned: Vec::new() }).unwrap();
        let Some(SnapshotReport::Taken(id, keep_after)) = taken else { panic!("{taken:?}") };
        (id, keep_after)
    }

    /// Reads the file for a follower. Returns whether it could be read.
    fn send(worker: &mut SnapshotWorker<SimDisk>, id: SnapshotId) -> bool {
        let offsets = (0..id.bytes).step_by(worker.chunk_bytes);
        let mut chunks = offsets.map(|offset| {
            let report = worker.work(SnapshotRequest::Read { to: NodeId(2), id, offset });
            let Ok(Some(SnapshotReport::Read { bytes, .. })) = report else { panic!("{report:?}") };
            bytes.is_some()
        });
        chunks.all(|is_read| is_read)
    }

    #[test]
    fn a_damaged_snapshot_is_not_sent_again() {
        let disk = SimDisk::new();
        let (snapshots, _) = Snapshots::open(disk.clone(), ClusterId(1)).unwrap();
        let mut worker = SnapshotWorker::new(snapshots, 50);
        let (first, _) = take(&mut worker, 1);
        let (second, keep_after) = take(&mut worker, 2);
        assert_eq!(keep_after, Some(first.last));
        assert!(send(&mut worker, second) && send(&mut worker, second), "another follower may be faulty");
        let names = disk.file_names();
        disk.flip(names.last().expect("the second snapshot"), 150, 0);
        assert!(!send(&mut worker, second));
        assert_eq!(take(&mut worker, 3).1, None, "the log may start after the damaged snapshot");
        assert_eq!(take(&mut worker, 4).1.map(|last| last.index), Some(Index(3)));
    }
}
