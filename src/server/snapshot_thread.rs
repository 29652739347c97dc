//! The snapshot thread.

use std::io;

use quorate_node::workers::{IDLE, SnapshotRequest, SnapshotWorker};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};
use quorate_storage::disk::Disk;

use super::allocator;
use super::report::Report;

/// The thread that executes all requests for snapshots.
pub(super) struct SnapshotThread<D: Disk> {
    worker: SnapshotWorker<D>,
    inbox: Mailbox<SnapshotRequest>,
    node: MailboxSender<Report>,
    clock: Clock,
}

impl<D: Disk> SnapshotThread<D> {
    /// A thread that executes the requests in `inbox` and reports to `node`.
    pub(super) fn new(
        worker: SnapshotWorker<D>,
        inbox: Mailbox<SnapshotRequest>,
        node: MailboxSender<Report>,
        clock: Clock,
    ) -> SnapshotThread<D> {
        SnapshotThread { worker, inbox, node, clock }
    }

    /// Executes requests until the node thread ends.
    ///
    /// # Errors
    ///
    /// If the disk fails, unless it is only full.
    pub(super) fn run(mut self) -> io::Result<()> {
        let mut has_worked = false;
        loop {
            let pause = if has_worked { allocator::IDLE_AFTER } else { IDLE };
            match self.inbox.receive(self.clock.real(self.clock.now() + pause)) {
                Ok(Some(request)) => {
                    if let Some(report) = self.worker.work(request)? {
                        // This fails if the node thread has ended. Then the next `receive` returns `Gone`.
                        let _ = self.node.send(Report::Snapshot(report));
                    }
                    has_worked = true;
                }
                Ok(None) => {
                    has_worked = false;
                    allocator::return_own_memory();
                }
                Err(Gone) => return Ok(()),
            }
        }
    }
}
