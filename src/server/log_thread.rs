//! The log thread: it writes and syncs the log, so that the node thread need not wait for the disk.

use std::{io, mem, thread};

use quorate_base::time::Span;
use quorate_node::workers::{LogReport, LogRequest, LogWorker};
use quorate_runtime::{Clock, Gone, Mailbox, MailboxSender};
use quorate_storage::disk::Disk;

use super::allocator;
use super::group_commit::{GroupCommit, SyncedBatch};
use super::report::Report;
use super::spin::SpinPolicy;

/// The log thread.
pub(super) struct LogThread<D: Disk> {
    worker: LogWorker<D>,
    inbox: Mailbox<LogRequest>,
    node: MailboxSender<Report>,
    clock: Clock,
    spin: SpinPolicy,
    group_commit: GroupCommit,
    /// The size of all records after the last write, in bytes.
    written_bytes: u64,
}

impl<D: Disk> LogThread<D> {
    /// A thread that executes the requests in `inbox` and reports to `node`.
    pub(super) fn new(
        worker: LogWorker<D>,
        inbox: Mailbox<LogRequest>,
        node: MailboxSender<Report>,
        clock: Clock,
    ) -> Self {
        let (spin, group_commit) = Default::default();
        LogThread { worker, inbox, node, clock, spin, group_commit, written_bytes: 0 }
    }

    /// Executes requests until the node thread ends.
    ///
    /// # Errors
    ///
    /// If the disk fails. Writes that it affects are not reported.
    pub(super) fn run(mut self) -> io::Result<()> {
        let mut received = None;
        loop {
            let pause = self.work(received.take())?;
            let began = self.clock.now();
            match self.wait(pause) {
                Ok(request) => received = request,
                Err(Gone) => return Ok(()),
            }
            self.spin.record_wait(self.clock.now() - began);
        }
    }

    /// Executes one step of the worker with `received` and all requests in the mailbox. Returns how long to
    /// wait before the next step.
    fn work(&mut self, received: Option<LogRequest>) -> io::Result<Span> {
        received.into_iter().chain(self.inbox.drain()).for_each(|request| self.worker.add(request));
        let (began, entries) = (self.clock.now(), self.worker.waiting_entries());
        self.spin.record_activity(entries);
        if let Some(delay) = self.group_commit.delay(began, entries) {
            return Ok(delay);
        }
        let (mut synced, mut arrived) = (None, Vec::new());
        self.worker.work(&mut |mut report| {
            report.set_duration(self.clock.now() - began);
            if let LogReport::Written { written_bytes, duration, .. } = report {
                let bytes = written_bytes - mem::replace(&mut self.written_bytes, written_bytes);
                synced = Some(SyncedBatch { entries, bytes, duration });
                // Requests after the report can come from the clients of this batch.
                arrived.extend(self.inbox.drain());
            }
            // This fails if the node thread has ended. Then the next `receive` returns `Gone`.
            let _ = self.node.send(Report::Log(report));
        })?;
        arrived.into_iter().for_each(|request| self.worker.add(request));
        if let Some(batch) = synced {
            self.group_commit.record_sync(self.clock.now(), batch, self.worker.waiting_entries());
        }
        Ok(self.worker.pause())
    }

    /// Waits up to `pause` for a request. First checks the mailbox a few times without sleeping (see `spin`),
    /// and leaves the requests that it finds there to `work`.
    fn wait(&mut self, pause: Span) -> Result<Option<LogRequest>, Gone> {
        if pause > Span(0) {
            for _ in 0..self.spin.rounds() {
                if !self.inbox.is_empty() {
                    return Ok(None);
                }
                thread::yield_now();
            }
        }
        let now = self.clock.now();
        let request = self.inbox.receive(self.clock.real(now + pause.min(allocator::IDLE_AFTER)))?;
        if request.is_some() || pause <= allocator::IDLE_AFTER {
            return Ok(request);
        }
        allocator::return_own_memory();
        self.inbox.receive(self.clock.real(now + pause))
    }
}
