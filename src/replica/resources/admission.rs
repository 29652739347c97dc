//! Decides whether a write may enter the log.
//!
//! A refused command is replaced by `_oom`, which only returns an error. So the other commands of a pipeline
//! continue, and all nodes execute the same.

use quorate_commands::{
    Batch, Fullness, Growth, Invocation, Mark, Slots, find_name, large, padding_of, refuse_growth, slots_of,
};
use quorate_store::shards::SlotState;
use quorate_store::{ClusterVersion, Rule, Store};

use super::limits::{Limits, Resource, WAKING_BYTES};
use crate::large_commands::LargeCommands;

/// What happens to a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Append,
    Wait(WaitReason),
    /// Only errors and reads are left of it.
    Refuse,
}

/// What a write waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitReason {
    /// The log in memory is full, or a task must first free memory (R37). All writes wait.
    Log,
    /// Eviction, earlier writes, or a snapshot that frees the disk. Only writes that add data wait.
    Growth,
    /// The job of a large write. Only writes to its keys and other large writes wait.
    Job,
}

/// The state of a leader, as far as it decides about writes.
pub(crate) struct Gate<'a> {
    pub(crate) store: &'a Store,
    pub(crate) version: ClusterVersion,
    pub(crate) limits: &'a Limits,
    pub(crate) large: &'a LargeCommands,
    /// Whether [`WaitReason::Log`] holds, or earlier writes still wait for it.
    pub(crate) is_log_closed: bool,
    /// Whether [`WaitReason::Growth`] holds, or earlier writes still wait for it.
    pub(crate) is_growth_closed: bool,
}

impl Gate<'_> {
    /// On a leader, decides whether a batch of commands enters the log now, waits, or is refused. Commands
    /// that do not fit into the memory or the disks are replaced in `batch` by `_oom`, which only returns an
    /// error.
    ///
    /// While `is_log_closed`, all writes wait for room in the log. While `is_growth_closed`, writes that add
    /// data wait for eviction, earlier writes or a snapshot.
    pub(crate) fn admit(&self, batch: &mut Batch) -> Admission {
        let is_write = !batch.is_read_only();
        if is_write && self.is_log_closed {
            return Admission::Wait(WaitReason::Log);
        }

        refuse_oversized(batch, self.limits, self.version);

        // `fullness` says which commands must be refused, and `is_disk` whether the disks are the cause.
        // `is_served` exempts commands whose hash slot has moved, because their client must learn that.
        if !batch.is_read_only()
            && let Some((fullness, is_disk)) = self.shortage(batch)
        {
            *batch = refuse_growth(batch, fullness, is_disk, self.version, |it| self.is_served(it));
        }

        // This follows the refusals, because a refused command adds no data and need not wait.
        let grows = |invocation| Growth::of(self.store, &invocation) != Growth::default();
        if self.is_growth_closed && batch.commands().any(grows) {
            Admission::Wait(WaitReason::Growth)
        } else if self.large.holds_back(self.store, batch) {
            // Another thread computes a large write, and this batch uses its keys or is large itself.
            Admission::Wait(WaitReason::Job)
        } else if is_write && batch.is_read_only() {
            // Every write in the batch was replaced, so it needs no log entry.
            Admission::Refuse
        } else {
            Admission::Append
        }
    }

    /// Which commands must be refused, and whether the disks are the cause. `None` if all fit.
    fn shortage(&self, batch: &Batch) -> Option<(Fullness, bool)> {
        let Limits { keys, fullness, is_near, padding: padding_max, disk_bytes, .. } = *self.limits;
        if let Some(fullness) = fullness.filter(|_| !passes_to_wake(batch, self.store, self.limits)) {
            return Some((fullness, matches!(keys?.resource, Resource::Disk(_))));
        }
        // The write window divides a pipeline, but not a transaction.
        let has_transaction = || batch.commands().any(|invocation| invocation.transaction().is_some());
        let padding = Some(padding_of(self.store, batch))
            .filter(|bytes| *bytes > 0 && (!is_near || batch.len() == 1 || has_transaction()))
            .unwrap_or(0);
        // The margin for consumers is too small for such a request.
        if disk_bytes.is_some_and(|bytes| padding > bytes || has_larger_command(batch, bytes)) {
            return Some((Fullness::Maxmemory, true));
        }
        padding_max.is_some_and(|bytes| padding > bytes).then_some((Fullness::Maxmemory, false))
    }

    /// A client must learn that a slot has moved, even if this shard is still full.
    fn is_served(&self, invocation: &Invocation<'_>) -> bool {
        match (self.store.shard(), slots_of(invocation)) {
            (Some(shard), Slots::One(slot)) => shard.state_of(slot) == SlotState::Owned,
            _ => true,
        }
    }
}

/// Whether [`Limits::may_wake`] applies: the batch is short, and names a key that a client waits for.
pub(super) fn passes_to_wake(batch: &Batch, store: &Store, limits: &Limits) -> bool {
    let mut is_awaited = false;
    if limits.may_wake && batch.size() <= WAKING_BYTES {
        for invocation in batch.commands().filter(|it| it.blocking().is_none()) {
            large::visit_keys(&invocation, &mut |database, key| {
                is_awaited |= store.blocked().is_awaited(database, &key);
            });
        }
    }
    is_awaited
}

fn size_of(invocation: &Invocation<'_>) -> usize {
    invocation.arguments().iter().map(|argument| argument.len() + 1).sum()
}

fn has_larger_command(batch: &Batch, bytes: usize) -> bool {
    batch.size() > bytes && batch.commands().any(|invocation| size_of(&invocation) > bytes)
}

/// If the batch has writes, replaces each command that is too large for the log by `_oom`, which only returns
/// an error. The other commands remain. A follower also does this before it forwards a batch.
pub(super) fn refuse_oversized(batch: &mut Batch, limits: &Limits, version: ClusterVersion) {
    // Cluster versions before `Rule::Eviction` have no `_oom`.
    let bytes_max = limits.replication.command_bytes;
    if !has_larger_command(batch, bytes_max) || batch.is_read_only() || !version.has(Rule::Eviction) {
        return;
    }

    // With the argument `size`, the error names the size as its cause. Earlier cluster versions do not know
    // that argument.
    let cause = version.has(Rule::EntryRooms).then_some(&b"size"[..]);
    let oom = find_name(b"_oom").expect("it is in the table");
    let mut altered = batch.for_same_client();

    for invocation in batch.commands() {
        altered.select(invocation.database);
        let pushed = if size_of(&invocation) > bytes_max {
            // `_oom` keeps the command's token of `ONCE`: if an earlier attempt with that token was executed,
            // the client must get its reply. The argument `exec` says that a whole transaction is refused.
            let token = invocation
                .mark()
                .and_then(Mark::without_names)
                .filter(|mark| matches!(mark, Mark::Token(..)));
            let exec = invocation.transaction().map(|_| &b"exec"[..]);
            altered.push_marked(token, oom, &exec.into_iter().chain(cause).collect::<Vec<_>>())
        } else {
            altered.push_marked(invocation.mark(), invocation.command, &invocation.arguments())
        };
        pushed.expect("the command was in a batch already, so it is not too large");
    }

    *batch = altered;
}
