//! Keeps the log and the snapshot in progress within the memory of the smallest voter (R37).
//!
//! Writes wait on the leader while its log in memory is full. A command that is too large for that voter is
//! replaced by an error. While a snapshot is too far behind, the log counts as full.

use quorate_base::budget::Budget;
use quorate_base::time::{Instant, Now};
use quorate_commands::{Batch, Invocation, Mark, find_name};
use quorate_raft::MemoryLimits;
use quorate_store::Rule;

use crate::Replica;
use crate::events::{ReplyTo, Request, Response};
use crate::replication_limits::ReplicationLimits;
use crate::snapshot_backlog::SnapshotBacklog;

impl Replica {
    /// Adapts the limits to the budget of this node, and to that of the smallest voter. To be called after
    /// each turn.
    pub fn limit_replication(&mut self, own: Budget) {
        let (keys, other) = (self.store.databases().memory(), Budget::for_keys_max(self.memory_capacity()));
        let is_smaller = other.total() > 0 && (other.total() < own.total() || own.total() == 0);
        self.limits = ReplicationLimits::of(if is_smaller { other } else { own }.with_keys(keys as u64));
        self.snapshot_backlog.take_if(|_| !self.store.is_taking_snapshot());
        // A replica that does not serve may not continue its snapshot.
        let awaits_snapshot =
            self.snapshot_backlog.as_ref().is_some_and(|it| it.is_too_large(own, keys)) && self.is_serving();
        let log_bytes_max = if awaits_snapshot { 0 } else { self.limits.log_bytes };
        self.raft
            .limit_memory(MemoryLimits { log_bytes_max, inflight_bytes_max: self.limits.inflight_bytes });
        self.raft.discard_applied();
    }

    /// The present limits.
    pub fn replication_limits(&self) -> ReplicationLimits {
        self.limits
    }

    /// The size of the entries in memory, of the forwarded writes that wait for room there, and of the old
    /// values that a snapshot still needs, in bytes.
    pub fn replication_bytes(&self) -> usize {
        self.raft.log_bytes() + self.waiting.forwarded_bytes() + self.snapshot_backlog_bytes()
    }

    /// Whether the entries in memory have reached their limit.
    pub fn is_log_full(&self) -> bool {
        self.raft.is_log_full()
    }

    fn snapshot_backlog_bytes(&self) -> usize {
        self.snapshot_backlog.as_ref().map_or(0, SnapshotBacklog::bytes)
    }

    /// If the batch has writes, replaces the commands that are too large for the log by the error `OOM`.
    pub fn reject_oversized(&self, batch: &mut Batch) {
        let bytes_max = self.limits.command_bytes;
        if batch.size() > bytes_max && !batch.is_read_only() && self.version().has(Rule::Eviction) {
            let is_oversized = |invocation: &Invocation<'_>| {
                invocation.arguments().iter().map(|argument| argument.len() + 1).sum::<usize>() > bytes_max
            };
            if batch.commands().any(|invocation| is_oversized(&invocation)) {
                let cause = self.version().has(Rule::EntryRooms).then_some(&b"size"[..]);
                *batch = with_errors(batch, is_oversized, cause);
            }
        }
    }

    /// Whether a write must wait for room in the log, or for the writes that do.
    pub(crate) fn must_wait_for_log(&self) -> bool {
        !self.waiting.is_releasing && (self.raft.is_log_full() || !self.waiting.is_empty())
    }

    /// Keeps a write until the log has room. Rejects a forwarded one if too many of them wait.
    pub(crate) fn wait_for_log(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        let is_full = self.waiting.forwarded_bytes() >= self.limits.waiting_bytes;
        if is_full && !matches!(reply_to, ReplyTo::Local(_)) && request.batch.size() > SMALL_WRITE_BYTES {
            return self.reply(reply_to, Response::Busy);
        }
        self.waiting.push(now.monotonic, reply_to, request);
    }

    /// Whether a waiting write can be appended now, or returned to its node.
    fn can_release_write(&self) -> bool {
        !self.raft.is_log_full() || !self.raft.is_leader() || !self.is_serving()
    }

    /// Handles the waiting writes like new requests, as far as there is room. Their clients get no timeout,
    /// so rejects them if there is no progress.
    pub(crate) fn release_waiting_writes(&mut self, now: Now) {
        if self.waiting.is_empty() {
            return;
        }
        self.raft.discard_applied();
        self.waiting.is_releasing = true;
        while self.can_release_write()
            && let Some((reply_to, request)) = self.waiting.pop()
        {
            self.waiting.restart_timeout(now.monotonic);
            self.request(now, reply_to, request);
        }
        self.waiting.is_releasing = false;
        if self.large.is_stalled {
            self.waiting.restart_timeout(now.monotonic);
        }
        if self.waiting.is_stuck(now.monotonic, (self.raft.status().applied, self.snapshot_backlog_bytes())) {
            while let Some((reply_to, _)) = self.waiting.pop() {
                self.reply(reply_to, Response::Busy);
            }
            // The snapshot hangs. R8 would never notice this disk, because nothing is written to the log.
            let status = self.raft.status();
            if self.snapshot_backlog.is_some() && status.applied == status.last.index {
                self.transfer_leadership(now);
            }
        }
    }

    /// The time of the next turn that has to release or reject waiting writes. It can be in the past.
    pub(crate) fn waiting_writes_deadline(&self) -> Option<Instant> {
        self.waiting.deadline().map(|deadline| if self.can_release_write() { Instant(0) } else { deadline })
    }
}

/// Writes up to this size, in bytes, wait even if the queue is full. Their number is limited.
const SMALL_WRITE_BYTES: usize = 1 << 10;

/// The same commands, with `_oom` in place of the selected ones. `cause` is its last argument.
fn with_errors(batch: &Batch, is_selected: impl Fn(&Invocation<'_>) -> bool, cause: Option<&[u8]>) -> Batch {
    let (oom, mut altered) = (find_name(b"_oom").expect("it is in the table"), batch.for_same_client());
    for invocation in batch.commands() {
        altered.select(invocation.database);
        let pushed = if is_selected(&invocation) {
            // An earlier attempt with the same token may have been executed.
            let token = invocation.mark().filter(|mark| matches!(mark, Mark::Token(..)));
            let exec = invocation.transaction().map(|_| &b"exec"[..]);
            altered.push_marked(token, oom, &exec.into_iter().chain(cause).collect::<Vec<_>>())
        } else {
            altered.push_marked(invocation.mark(), invocation.command, &invocation.arguments())
        };
        pushed.expect("the command was in a batch already, so it is not too large");
    }
    altered
}
