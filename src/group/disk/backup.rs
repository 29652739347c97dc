//! Backups: a client copies a snapshot of this node, chunk by chunk.
//!
//! `quorate backup` sends three kinds of requests, and each is short, like every other request:
//!
//! 1. `RAFT.BACKUP` returns the index of the leader's last applied entry. The backup must include this entry:
//!    then it includes all writes that were confirmed before the request.
//! 2. `RAFT.BACKUP index` takes a snapshot that includes this index, unless there is one. Until the snapshot
//!    is complete, the reply is nil. Then the reply contains the index and the term of the snapshot's last
//!    entry, and the size of the snapshot in bytes.
//! 3. `RAFT.BACKUP index term offset` returns the next chunk of this snapshot. The chunk is at most as large
//!    as a reply may be at that time, and empty at the end of the snapshot.
//!
//! The client requests the next chunk when it has stored the last one, so this node buffers nothing for a
//! slow client. A snapshot is kept until no client has read from it for [`IDLE_MAX`].
//!
//! A node cannot know whether the chunks have become a backup. So the client reports that with a write,
//! `RAFT.BACKUP VERIFIED bytes`; see [`BackupState`](quorate_store::BackupState).
//!
//! Known limitation: only the leader knows the latest permissions, and it checks only the first request.

use quorate_base::limits::BACKUP_READS_MAX;
use quorate_base::time::{Instant, Span, WallClock};
use quorate_raft::{Index, Position, SnapshotId};
use quorate_replica::RequestNumber;

use crate::requests::pending::BUSY;
use crate::workers::SnapshotRequest;

/// How long a snapshot is kept after a client has read from it, unless newer ones replace it.
const IDLE_MAX: Span = Span::milliseconds(60_000);

/// Maximum number of old snapshots that are kept for clients.
const KEPT_MAX: usize = 2;

pub(crate) const DELETED: &str = "ERR this node no longer has the snapshot; start the backup again";
pub(crate) const NOT_TAKEN: &str =
    "MISCONF the disk of this node has no space for a snapshot; free some space, or back up another node";

/// A `RAFT.BACKUP` request with arguments, which needs only this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupRequest {
    /// Find or take a snapshot that includes this index.
    Find(Index),
    /// Read a chunk at this offset, from the snapshot whose last entry has this position.
    Read(Position, u64),
    /// Read log entries from this index on, for an archive.
    Entries(Index),
    /// Return the random id of the cluster, for an archive.
    Id,
}

/// A backup that a client has verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompletedBackup {
    /// When the client has reported it.
    pub at: WallClock,
    /// The size of the snapshot.
    pub bytes: u64,
}

/// The snapshots that clients are reading.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The snapshots, and when each was read last.
    kept: Vec<(SnapshotId, Instant)>,
    /// The reads that the snapshot worker has not completed.
    pending_reads: Vec<RequestNumber>,
    /// Reads for the snapshot worker.
    pub(crate) requests: Vec<SnapshotRequest>,
}

impl Backups {
    /// A client is about to read this snapshot, so it must not be deleted for a while.
    pub(crate) fn keep(&mut self, now: Instant, id: SnapshotId) {
        self.kept.retain(|(kept, _)| *kept != id);
        self.kept.push((id, now));
        if self.kept.len() > KEPT_MAX {
            self.kept.remove(0);
        }
    }

    /// Requests a chunk of the snapshot whose last entry is `last` from the snapshot worker. Each read
    /// restarts the time for which that snapshot is kept.
    ///
    /// # Errors
    ///
    /// The error reply if too many clients are reading.
    pub(crate) fn read(
        &mut self,
        now: Instant,
        request: RequestNumber,
        (last, offset): (Position, u64),
        bytes_max: usize,
    ) -> Result<(), &'static str> {
        if self.pending_reads.len() >= BACKUP_READS_MAX {
            return Err(BUSY);
        }
        if let Some((_, read_at)) = self.kept.iter_mut().find(|(id, _)| id.last == last) {
            *read_at = now;
        }
        self.pending_reads.push(request);
        self.requests.push(SnapshotRequest::ReadForBackup { request: request.0, last, offset, bytes_max });
        Ok(())
    }

    /// The snapshot worker has completed a read.
    pub(crate) fn read_completed(&mut self, request: RequestNumber) {
        self.pending_reads.retain(|pending| *pending != request);
    }

    /// The snapshots that must not be deleted, because clients are still reading them.
    pub(crate) fn pinned(&mut self, now: Instant) -> impl Iterator<Item = SnapshotId> {
        self.kept.retain(|(_, read_at)| now < *read_at + IDLE_MAX);
        self.kept.iter().map(|(id, _)| *id)
    }
}
