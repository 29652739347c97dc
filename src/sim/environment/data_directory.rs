//! The data directory of a node on simulated disks, and its storage workers.
//!
//! The workers are those of the server without their threads: the caller decides when each step runs and when
//! its report arrives.

use std::collections::VecDeque;
use std::io;

use quorate_base::limits::MAILBOX_BATCHES_MAX;
use quorate_group::StorageRequests;
use quorate_group::recovery::{Storage, StorageError};
use quorate_group::workers::{
    IDLE, LogReport, LogRequest, LogWorker, SnapshotReport, SnapshotRequest, SnapshotWorker,
};
use quorate_raft::{Config, Index, Recovered};
use quorate_storage::disk::{SimDisk, Survival};
use quorate_storage::snapshot::Snapshots;
use quorate_storage::wal::{
    Identity, LogSizes, OpenError, Writer, {self},
};
use quorate_store::SupportedVersions;

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The configuration of the consensus core.
    pub config: Config,
    /// The cluster id, the node id and the incarnation.
    pub identity: Identity,
    /// Sizes of the log's files and batches.
    pub options: LogSizes,
    /// The minimum growth of the log between two snapshots, in bytes.
    pub snapshot_bytes: u64,
    /// The size of a snapshot chunk in a message, in bytes.
    pub chunk_bytes: usize,
    /// The maximum size of a read from the log for a follower, in bytes.
    pub read_back_bytes: usize,
    /// The cluster versions that the node supports.
    pub versions: SupportedVersions,
}

/// A data directory whose parts are on separate disks, so that a fault can affect only one of them.
pub struct DataDirectory {
    /// The settings of the node.
    pub settings: NodeSettings,
    /// The log.
    pub log_disk: SimDisk,
    /// The snapshots.
    pub snapshot_disk: SimDisk,
    /// The files `identity` and `peers`.
    pub file_disk: SimDisk,
}

impl DataDirectory {
    /// Creates an empty directory.
    pub fn new(settings: NodeSettings) -> DataDirectory {
        let (log_disk, snapshot_disk, file_disk) = (SimDisk::new(), SimDisk::new(), SimDisk::new());
        DataDirectory { settings, log_disk, snapshot_disk, file_disk }
    }

    /// All disks.
    pub fn disks(&self) -> [&SimDisk; 3] {
        [&self.log_disk, &self.snapshot_disk, &self.file_disk]
    }

    /// Creates the log, like the first start of a new node. Replaces an incomplete log that was left by a
    /// crash.
    ///
    /// # Errors
    ///
    /// See [`wal::create`].
    pub fn format(&self) -> Result<(), OpenError> {
        wal::create(self.log_disk.clone(), self.settings.identity, self.settings.options).map(drop)
    }

    /// Opens the log and the snapshots, like every start.
    ///
    /// # Errors
    ///
    /// See [`StorageError`].
    pub fn open(&self) -> Result<Storage<SimDisk>, StorageError> {
        open(&self.settings, self.log_disk.clone(), self.snapshot_disk.clone())
    }

    /// Opens a copy of the storage as a restart would find it after a power failure at this moment. The disks
    /// do not change.
    ///
    /// # Errors
    ///
    /// A [`StorageError`], which only occurs if a node has a bug.
    pub fn durable(&self) -> Result<Storage<SimDisk>, StorageError> {
        self.durable_with(|_, _| ())
    }

    /// Like [`DataDirectory::durable`], but first applies `damage` to the copies of the log's and the
    /// snapshots' disks.
    ///
    /// # Errors
    ///
    /// See [`StorageError`].
    pub fn durable_with(
        &self,
        damage: impl FnOnce(&SimDisk, &SimDisk),
    ) -> Result<Storage<SimDisk>, StorageError> {
        let (log, snapshots) = (self.log_disk.fork(), self.snapshot_disk.fork());
        for disk in [&log, &snapshots] {
            disk.set_capacity(None);
            disk.cut_power(Survival::Nothing);
        }
        damage(&log, &snapshots);
        // The check reads the data like the newest release: a node with an older release may have received
        // entries that it cannot read itself.
        let settings = NodeSettings { versions: SupportedVersions::default(), ..self.settings.clone() };
        open(&settings, log, snapshots)
    }
}

fn open(settings: &NodeSettings, log: SimDisk, snapshots: SimDisk) -> Result<Storage<SimDisk>, StorageError> {
    quorate_group::test_faults::enable(settings.identity.node);
    Storage::open(log, snapshots, settings.identity, settings.options, settings.versions)
}

/// The recovered state with all entries in the files of the log. `storage.recovered` only has those that are
/// not known to be committed.
///
/// # Errors
///
/// [`StorageError::Read`].
pub fn with_whole_log(storage: &mut Storage<SimDisk>) -> Result<Recovered, StorageError> {
    let (start, next) = storage.writer.range();
    let mut entries = Vec::new();
    while start.index.0 + (entries.len() as u64) < next.previous().0 {
        let first = Index(start.index.0 + entries.len() as u64 + 1);
        entries.extend(storage.writer.read(first, usize::MAX).map_err(StorageError::Read)?.entries);
    }
    Ok(Recovered { start, entries, ..storage.recovered.clone() })
}

/// The storage workers of a node and their queues.
pub struct Workers {
    /// The log worker.
    pub log: LogWorker<SimDisk>,
    /// The queue of the log worker.
    pub log_requests: VecDeque<LogRequest>,
    /// While the queue is this long, the log worker accepts no writes.
    pub log_requests_max: usize,
    /// The snapshot worker.
    pub snapshots: SnapshotWorker<SimDisk>,
    /// The queue of the snapshot worker.
    pub snapshot_requests: VecDeque<SnapshotRequest>,
}

impl Workers {
    /// Creates the workers of a node that has just started.
    pub fn new(settings: &NodeSettings, writer: Writer<SimDisk>, snapshots: Snapshots<SimDisk>) -> Workers {
        Workers {
            log: LogWorker::new(writer, settings.read_back_bytes),
            log_requests: VecDeque::new(),
            log_requests_max: MAILBOX_BATCHES_MAX,
            snapshots: SnapshotWorker::new(snapshots, settings.chunk_bytes),
            snapshot_requests: VecDeque::new(),
        }
    }

    /// Moves the node's storage requests to the queues. The log write stays with the node while the log
    /// worker's queue is full.
    pub fn take(&mut self, storage: &mut StorageRequests) {
        self.log_requests.extend(storage.reads.drain(..).map(|(to, first)| LogRequest::Read(to, first)));
        if self.log_requests.len() < self.log_requests_max {
            self.log_requests.extend(storage.write.take().map(LogRequest::Write));
        }
        self.snapshot_requests.extend(storage.snapshots.drain(..));
    }

    /// Whether the log worker has requests, or can work without one. For example, it prepares the next
    /// segment of the log.
    pub fn has_log_work(&self) -> bool {
        !self.log_requests.is_empty() || self.log.pause() < IDLE
    }

    /// Passes all queued requests to the log worker, at the beginning of a step. Requests that arrive during
    /// the step wait for the next one.
    pub fn begin_log_work(&mut self) {
        self.log_requests.drain(..).for_each(|request| self.log.add(request));
    }

    /// Runs one step of the log worker.
    ///
    /// # Errors
    ///
    /// A disk error, which ends the process. Nothing that depends on the step has been reported.
    pub fn work_on_log(&mut self) -> io::Result<Vec<LogReport>> {
        let mut reports = Vec::new();
        self.log.work(&mut |report| reports.push(report))?;
        Ok(reports)
    }

    /// Runs one step of the snapshot worker.
    ///
    /// # Errors
    ///
    /// See [`Workers::work_on_log`].
    pub fn work_on_snapshots(&mut self) -> io::Result<Option<SnapshotReport>> {
        self.snapshot_requests.pop_front().map_or(Ok(None), |request| self.snapshots.work(request))
    }
}
