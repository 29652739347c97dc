//! Puts writes into the queue, and releases them.

use quorate_base::time::{Instant, Now};
use quorate_commands::Batch;

use super::Pressure;
use super::admission::{Admission, Gate, WaitReason};
use crate::Replica;
use crate::events::{ReplyTo, Request, Response};

impl Replica {
    /// See [`Gate::admit`]. A write that has `waited` for a reason is ahead of the others with that reason.
    pub(crate) fn admit(&self, batch: &mut Batch, waited: Option<WaitReason>) -> Admission {
        let is_closed = |reason| {
            waited != Some(reason) && (self.resources.queue.count(reason) > 0 || self.still_holds(reason))
        };
        let gate = Gate {
            store: &self.store,
            version: self.version(),
            limits: &self.resources.limits,
            large: &self.large,
            is_log_closed: is_closed(WaitReason::Log) || self.would_take_promised_memory(batch),
            is_growth_closed: is_closed(WaitReason::Growth),
        };
        gate.admit(batch)
    }

    /// Whether the copies of a long write would be on all nodes while they execute an earlier entry, whose
    /// room has counted that memory as free.
    fn would_take_promised_memory(&self, batch: &Batch) -> bool {
        batch.size() > self.replication_limits().log_bytes
            && self.raft.is_leader()
            && self.is_serving()
            && self.promised_in_log().is_some()
    }

    #[inline]
    fn still_holds(&self, reason: WaitReason) -> bool {
        let resources = &self.resources;
        let window = &self.resources.window;
        match reason {
            WaitReason::Log => {
                let first = resources.queue.first(reason);
                self.raft.is_log_full() || first.is_some_and(|it| self.would_take_promised_memory(&it.batch))
            }
            WaitReason::Growth if !window.is_active() => false,
            // No memory becomes free by itself, so the consumers of a queue only wait for each other.
            WaitReason::Growth if resources.limits.fullness.is_some() => window.is_filled(),
            WaitReason::Growth => resources.awaits_disk || !window.has_room(),
            WaitReason::Job => self.large.has_write(),
        }
    }

    /// Whether a write with this reason can be admitted again, or returned to its node.
    fn can_release(&self, reason: WaitReason) -> bool {
        self.resources.queue.count(reason) > 0
            && !(self.still_holds(reason) && self.raft.is_leader() && self.is_serving())
    }

    /// Keeps a write until the reason has passed. Rejects a forwarded one if too many of them wait.
    pub(crate) fn wait(&mut self, now: Now, reason: WaitReason, reply_to: ReplyTo, request: Request) {
        if self.resources.queue.has_room(&reply_to, &request, self.replication_limits().waiting_bytes) {
            self.resources.queue.push(now.monotonic, reason, reply_to, request);
        } else {
            self.reply(reply_to, Response::Busy);
        }
    }

    fn release_first(&mut self, now: Now, reason: WaitReason) {
        if let Some((reply_to, request)) = self.resources.queue.pop(reason) {
            self.resources.queue.record_progress();
            self.request_after(now, reply_to, request, Some(reason));
        }
    }

    /// Takes writes out of the leader's queue when their reason to wait has passed, and handles them like new
    /// requests. A write waits for the job of a large write (`Job`), for memory or disk space for its data
    /// (`Growth`), or for room in the log (`Log`).
    ///
    /// The clients of waiting writes get no timeout. So if nothing makes progress for long, the writes that
    /// wait for `Growth` or `Log` are rejected with `Busy`. A job always ends.
    pub(crate) fn release_waiting_writes(&mut self, now: Now) {
        if self.resources.queue.is_empty() {
            return;
        }

        // Dropping applied entries from memory may make room in a full log.
        self.raft.discard_applied();
        if self.can_release(WaitReason::Job) {
            // A released write may start the next job, and send others back into the queue. That job may have
            // other keys, so each write is checked once.
            for _ in 0..self.resources.queue.count(WaitReason::Job) {
                self.release_first(now, WaitReason::Job);
            }
        }

        for reason in [WaitReason::Growth, WaitReason::Log] {
            while self.can_release(reason) {
                self.release_first(now, reason);
            }
        }

        // It counts as progress if committed entries wait for a job or for memory: jobs end, and a task that
        // frees memory has its own deadline. Memory does not count during a snapshot, which can hang.
        let awaits_snapshot = self.store.is_taking_snapshot();
        let awaits_memory = self.resources.pressure() > Pressure::None || self.lacks_memory_for_copies();
        if self.large.is_stalled || awaits_memory && !awaits_snapshot {
            self.resources.queue.record_progress();
        }

        if self.resources.queue.is_stuck(now.monotonic) {
            for reason in [WaitReason::Growth, WaitReason::Log] {
                while let Some((reply_to, _)) = self.resources.queue.pop(reason) {
                    self.reply(reply_to, Response::Busy);
                }
            }

            // If the log is full although all of it is committed, the snapshot hangs, and another node should
            // lead. The check for a stalled disk (R8) would never notice that, because nothing is written to
            // the log.
            let status = self.raft.status();
            if awaits_snapshot && self.raft.is_log_full() && status.commit == status.last.index {
                self.transfer_leadership(now);
            }
        }
    }

    /// The time of the next turn that has to release or reject waiting writes. It can be in the past.
    pub(crate) fn waiting_writes_deadline(&self) -> Option<Instant> {
        let reasons = [WaitReason::Log, WaitReason::Growth, WaitReason::Job];
        let is_due = reasons.into_iter().any(|reason| self.can_release(reason));
        if is_due { Some(Instant(0)) } else { self.resources.queue.deadline() }
    }
}
