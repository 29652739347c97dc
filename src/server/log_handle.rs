//! The node thread's access to the log.
//!
//! Every disk can stall, and a thread that waits for it answers no reads and sends no heartbeats. So the log
//! belongs to a thread of its own, unless the setting `placement` is `fused`.

use std::io;

use quorate_base::time::Span;
use quorate_node::workers::{IDLE, LogReport, LogRequest, LogWorker};
use quorate_runtime::{Clock, MailboxSender, Undelivered};
use quorate_storage::disk::Directory;

/// The node thread's access to the log.
pub(super) enum LogHandle {
    /// The mailbox of the log thread.
    Split(MailboxSender<LogRequest>),
    /// The node thread does the work.
    Fused(Box<LogWorker<Directory>>),
}

impl LogHandle {
    /// Passes a request to the log worker.
    ///
    /// # Errors
    ///
    /// Returns the request if the mailbox of the log thread is full, or if the thread has ended.
    pub(super) fn request(&mut self, request: LogRequest) -> Result<(), Undelivered<LogRequest>> {
        match self {
            LogHandle::Split(thread) => thread.try_send(request)?,
            LogHandle::Fused(worker) => worker.add(request),
        }
        Ok(())
    }

    /// Without a log thread, executes a step of the worker and returns its reports. This is the last step of
    /// a turn: the appends were sent already, so the followers write at the same time.
    ///
    /// # Errors
    ///
    /// If the disk fails. Writes that it affects are not reported.
    pub(super) fn work(&mut self, clock: Clock) -> io::Result<Vec<LogReport>> {
        let mut reports = Vec::new();
        if let LogHandle::Fused(worker) = self {
            let began = clock.now();
            worker.work(&mut |mut report| {
                report.set_duration(clock.now() - began);
                reports.push(report);
            })?;
        }
        Ok(reports)
    }

    /// How long the node thread may wait before it calls [`LogHandle::work`] again.
    pub(super) fn pause(&self) -> Span {
        match self {
            LogHandle::Split(_) => IDLE,
            LogHandle::Fused(worker) => worker.pause(),
        }
    }
}
