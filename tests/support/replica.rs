//! A replica on simulated disks that a test controls step by step, without connections and clocks.

use std::io;
use std::ops::{Deref, DerefMut};

use quorate_base::time::Now;
use quorate_node::recovery::{Storage, StorageError};
use quorate_node::workers::{LogReport, SnapshotReport};
use quorate_node::{Group, SnapshotSchedule, StorageRequests};
use quorate_raft::{Envelope, Instant, Recovered, Span};
use quorate_replica::{Event, Replica, Reply};
pub use quorate_sim::NodeSettings;
use quorate_sim::{DataDirectory, Workers, with_whole_log};
use quorate_storage::disk::SimDisk;

/// A data directory, and the process that uses it, if there is one.
pub struct Node {
    directory: DataDirectory,
    pub process: Option<Process>,
}

/// A running replica with its workers.
pub struct Process {
    group: Group,
    storage: StorageRequests,
    pub workers: Workers,
}

impl Deref for Node {
    type Target = DataDirectory;

    fn deref(&self) -> &DataDirectory {
        &self.directory
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut DataDirectory {
        &mut self.directory
    }
}

impl Node {
    pub fn new(settings: NodeSettings) -> Node {
        Node { directory: DataDirectory::new(settings), process: None }
    }

    /// Starts the process. Returns the recovered data with the whole log.
    pub fn start(&mut self, now: Instant, seed: u64) -> Result<Recovered, StorageError> {
        let mut storage = self.open()?;
        let whole = with_whole_log(&mut storage)?;
        self.process = Some(self.begin(storage, now, seed));
        Ok(whole)
    }

    fn begin(&self, storage: Storage<SimDisk>, now: Instant, seed: u64) -> Process {
        let Storage { recovered, store, written_at_snapshot, writer, snapshots, .. } = storage;
        let last_bytes = recovered.snapshot.map_or(0, |snapshot| snapshot.bytes);
        let config = self.settings.config.clone();
        let schedule = SnapshotSchedule::new(self.settings.snapshot_bytes, last_bytes, written_at_snapshot);
        let id = config.id;
        let replica = Replica::new(config, recovered, store, now, seed);
        Process {
            group: Group::new(id, replica, schedule, Span::milliseconds(2_000), 0),
            storage: StorageRequests::default(),
            workers: Workers::new(&self.settings, writer, snapshots),
        }
    }
}

impl Process {
    pub fn replica(&self) -> &Replica {
        &self.group.replica
    }

    /// Handles an event. The next turn shows the results.
    pub fn on(&mut self, now: Now, event: Event) {
        self.group.replica.on(now, event);
    }

    /// Runs a turn and all work of the storage workers. Appends replies and messages.
    pub fn settle(&mut self, now: Now, replies: &mut Vec<Reply>, sent: &mut Vec<Envelope>) -> io::Result<()> {
        let Process { group, storage, workers } = self;
        loop {
            group.flush(now, storage);
            group.apply(now, storage);
            replies.append(&mut group.output.replies);
            sent.append(&mut group.output.peers);
            workers.take(storage);
            if !workers.has_log_work() && workers.snapshot_requests.is_empty() {
                return Ok(());
            }
            if workers.has_log_work() {
                workers.begin_log_work();
                let reports: Vec<LogReport> = workers.work_on_log()?;
                reports.into_iter().for_each(|report| group.log_report(now, report));
            }
            let report: Option<SnapshotReport> = workers.work_on_snapshots()?;
            if let Some(report) = report {
                group.snapshot_report(now, report, storage);
            }
        }
    }
}
