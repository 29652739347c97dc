//! Executes committed log entries.

use std::sync::Arc;

use quorate_base::contain::contain;
use quorate_base::limits::{CATCH_UP_BYTES_PER_TURN, SCRIPT_STEPS_PER_ENTRY, STEPS_PER_TURN};
use quorate_base::lower_limits;
use quorate_base::time::{Instant, Span};
use quorate_commands::{self as commands, Attempt, Batch, Commands, Update};
use quorate_raft::{Committed, Index, Payload, Position, Term};
use quorate_store::{BlockingEvent, Store, Value, indexes};

use crate::attempts::OwnEntry;
use crate::events::{ReplyTo, Request, RequestNumber, Response};
use crate::health::Decision;
use crate::pending_writes::PendingWrite;
use crate::{Pressure, Replica, test_faults};

/// Size of the log entries whose keys are prefetched together. Short commands have about 50 bytes, and each
/// key needs about 200 bytes of cache. So the keys are still in the L1 cache when the commands are executed.
const PREFETCHED_BYTES: usize = 4 << 10;

/// The time that the execution of log entries takes. It only decides when snapshots are taken.
#[derive(Debug, Default)]
pub struct EntryTime {
    /// The owner's clock. Without one, only the estimates for large commands count.
    pub clock: Option<fn() -> Instant>,
    /// The sum for all entries.
    pub total: Span,
}

impl EntryTime {
    pub(super) fn now(&self) -> Instant {
        self.clock.map_or(Instant(0), |read| read())
    }

    pub(super) fn add(&mut self, time: Span) {
        self.total = self.total + time;
    }
}

/// Executes a log entry, like [`commands::apply_some`].
///
/// # Errors
///
/// The message of a panic. The store must not be used any more.
pub fn execute_entry<'a>(
    store: &mut Store,
    update: &Update<'a>,
) -> Result<(Vec<Value>, Commands<'a>), String> {
    contain(|| {
        let executed = commands::apply_some(store, update);
        test_faults::after_entry(store, update);
        executed
    })
}

/// The response to the client request in an executed log entry (`update`). `values` are the replies so far,
/// and `rest` the commands of the entry that were not executed. `whole` is the whole request, if the entry
/// has only its first commands.
///
/// `is_sealed`: nothing was executed, because a hash slot of the request is being moved to another shard.
#[inline]
fn response_to_entry(
    update: &Update<'_>,
    values: Vec<Value>,
    rest: Commands<'_>,
    whole: Option<Box<Batch>>,
    is_sealed: bool,
) -> Response {
    let rest = Batch::from(rest);
    if is_sealed || values.is_empty() && !rest.is_empty() {
        // The request returns to the client's node with its id. That node sends it again when the move is
        // decided, or else with more memory for the first reply, or for the next part of a search index.
        let batch = whole.map_or(rest, |whole| *whole);
        let request = Request { once: update.once.clone(), ..Request::new(batch) };
        return if is_sealed { Response::NotLeader(request) } else { Response::LargeReply(request) };
    }

    // The commands that have no reply yet go back to the client's node, which submits them next.
    match whole {
        Some(whole) => Response::to_first(values, &whole),
        None if rest.is_empty() => Response::Done(values),
        None => Response::Partial(values, Request::new(rest)),
    }
}

impl Replica {
    /// Applies the committed entries that the consensus core has returned in this turn. Entries with commands
    /// are collected in groups, whose keys are loaded into the processor cache together: most entries have
    /// only one key.
    ///
    /// Stops early if the turn has taken long, so that heartbeats can be sent, or if an entry must wait. The
    /// core returns the remaining entries again in a later turn. `steps_before` is the count of script steps
    /// when the turn began, from which the length of the turn is measured.
    pub(super) fn apply_all(&mut self, steps_before: u64) {
        let mut committed = std::mem::take(&mut self.effects.committed);

        // The entries with commands that are collected for the next prefetch, and their size in bytes.
        let mut updates = Vec::new();
        let mut size = 0;

        // `apply_updates` empties `updates`, or returns `false` to end the turn.
        for Committed { index, entry } in committed.drain(..) {
            if let Payload::Command(bytes) = entry.payload {
                size += bytes.len();

                // `upgrade` converts an entry of an earlier release to the present format.
                updates.push((index, entry.term, Update::upgrade(bytes)));
                if size >= PREFETCHED_BYTES {
                    if !self.apply_updates(&mut updates, steps_before) {
                        return;
                    }
                    size = 0;
                }
                continue;
            }

            // This entry has no commands, so it ends the group: the entries before it are applied first.
            if !self.apply_updates(&mut updates, steps_before) {
                return;
            }

            // Of such entries, only a change of the membership needs a reply.
            let reply_to = self.complete(index, entry.term).map(|write| write.reply_to);
            if let Payload::Membership(membership) = entry.payload {
                self.finish_change(reply_to, &membership);
            }
        }

        self.apply_updates(&mut updates, steps_before);

        // The empty list is kept for its capacity.
        self.effects.committed = committed;
    }

    /// Whether committed entries wait for a job, or for a task that frees memory.
    pub(super) fn is_execution_stalled(&self) -> bool {
        self.large.is_stalled
            || self.lacks_memory_for_copies()
            || self.resources.pressure() == Pressure::PausesExecution
    }

    /// Stops or continues the execution, after [`Replica::is_execution_stalled`] may have changed.
    pub(super) fn limit_execution(&mut self) {
        // Many entries may have been committed meanwhile.
        let bytes = lower_limits::for_large(CATCH_UP_BYTES_PER_TURN);
        self.raft.limit_committed(if self.is_execution_stalled() { 0 } else { bytes });
    }

    /// Whether scripts or commands have taken so long in this turn that the rest of its work must wait.
    /// `steps_before`: the number of steps of all scripts when the turn began.
    pub(super) fn is_turn_long(&self, steps_before: u64) -> bool {
        self.store.interpreter().steps() - steps_before > SCRIPT_STEPS_PER_ENTRY
            || self.large.turn_steps > STEPS_PER_TURN
    }

    /// Decodes a group of committed entries, loads their keys into the processor cache, applies them to the
    /// store, and clears the list. Returns `false` if the turn must apply no further entries. The consensus
    /// core then returns the unapplied ones again later.
    ///
    /// `steps_before` is the count of script steps when the turn began, from which the length of the turn is
    /// measured.
    fn apply_updates(&mut self, entries: &mut Vec<(Index, Term, Arc<[u8]>)>, steps_before: u64) -> bool {
        // Neighbouring entries often begin with the same command, which is then looked up only once.
        let mut previous = None;
        let mut decode = |bytes| {
            // A malformed entry does nothing (R27).
            let mut update = Update::decode(bytes).unwrap_or_default();
            previous = update.commands.look_up_first(previous);
            update
        };
        let updates = entries.iter().map(|(index, term, bytes)| (*index, *term, &**bytes, decode(bytes)));
        let updates: Vec<(Index, Term, &[u8], Update<'_>)> = updates.collect();

        // The prefetch also finds out whether a command may be so large that another thread must execute it.
        let may_be_large =
            commands::prefetch(&self.store, updates.iter().map(|(.., update)| update.commands));

        for (index, term, bytes, update) in updates {
            let index_steps_before = indexes::steps(&self.store);
            if !self.apply_entry(Position { term, index }, bytes, &update, may_be_large) {
                return false;
            }

            // No estimate includes the work of the search indexes.
            let index_steps = indexes::steps(&self.store).saturating_sub(index_steps_before);
            self.large.turn_steps = self.large.turn_steps.saturating_add(index_steps);

            // An entry with a memory limit (its *room*) may have used much memory. After a long execution,
            // the node must measure its memory before it continues. Exceeding the turn's budget of steps ends
            // the turn, and also holds back new reads.
            if update.commands.room().is_limited() && self.needs_measurement() {
                self.large.turn_steps = STEPS_PER_TURN + 1;
            }

            // The other entries also wait if the replies of this turn use much memory, or the replaced values
            // that a snapshot in progress still needs.
            if self.is_turn_long(steps_before)
                || self.large.has_many_replies()
                || self.keeps_too_many_old_values()
            {
                self.raft.return_unapplied(index);
                return false;
            }
        }

        entries.clear();
        true
    }

    /// Executes or skips one committed entry, and replies to its request. Returns `false` if the entry has to
    /// wait or has failed. Then the consensus core gets the entry back, and returns it again later.
    ///
    /// An entry that no node can execute is skipped: a later entry `_skip` names it (R33). `bytes` is the
    /// encoded form of `update`. `may_be_large`: one of the commands may need a job on another thread.
    fn apply_entry(&mut self, at: Position, bytes: &[u8], update: &Update<'_>, may_be_large: bool) -> bool {
        // The store has executed an entry that the other nodes skip, so it differs from theirs.
        if self.has_missed_skip(at.index.previous()) {
            self.raft.return_unapplied(at.index.previous());
            self.halt_after_missed_skip();
            return false;
        }

        // The journal is a file that records at which entry a process has died. It refuses an entry that has
        // repeatedly ended the process.
        let decision = self.decision(at.index);
        if decision == Decision::Execute
            && let Err(cause) = self.health.journal.begin_entry(at.index)
        {
            self.raft.return_unapplied(at.index.previous());
            self.fail(cause);
            return false;
        }

        let is_executed = match decision {
            Decision::Skip => {
                self.skip_entry(at.index);
                return true;
            }
            // A `_skip` for this entry is in the log, but not committed yet.
            Decision::Wait => Ok(false),
            Decision::Execute => self.execute_if_ready(at, bytes, update, may_be_large),
        };
        if matches!(is_executed, Ok(true)) {
            return true;
        }

        self.raft.return_unapplied(at.index.previous());
        if let Err(cause) = is_executed {
            self.fail_with_broken_store(cause);
        }
        false
    }

    /// Executes a committed entry, unless it must wait for memory or for the job of a large command on
    /// another thread. Returns whether it was executed. An error is the message of a panic.
    #[inline]
    fn execute_if_ready(
        &mut self,
        at: Position,
        bytes: &[u8],
        update: &Update<'_>,
        may_be_large: bool,
    ) -> Result<bool, String> {
        // The entry's *room* is the memory that it is allowed to use. This node may have less free.
        if !self.take_room(at.index, update.commands.room()) {
            return Ok(false);
        }

        // Values that a snapshot or a large read shares must be copied before a change, which needs memory.
        if may_be_large || self.shares_values() {
            let is_ready = contain(|| {
                self.take_copies(update.commands)
                    && (!may_be_large || self.prepare_entry(at.index, update.commands))
            })?;
            if !is_ready {
                return Ok(false);
            }
        }

        self.apply_update(at, bytes, update)?;
        Ok(true)
    }

    /// Who gets the reply to an entry that was executed, and all commands of its request if it has more.
    fn recipient(&mut self, at: Position, update: &Update<'_>) -> (Option<ReplyTo>, Option<Box<Batch>>) {
        let Position { index, term } = at;
        let (reply_to, whole) = self.complete(index, term).map(|write| (write.reply_to, write.whole)).unzip();
        let reply_to = match reply_to {
            Some(reply_to @ (ReplyTo::Local(_) | ReplyTo::Peer(..) | ReplyTo::Tracked(..))) => Some(reply_to),
            // A client without a connection gets its reply from the leader that commits the entry. Earlier
            // leaders have replied to entries up to `commit`.
            _ if self.raft.commit_at_election().is_some_and(|commit| index > commit) => {
                update.once.clone().map(ReplyTo::ByRequestId)
            }
            _ => None,
        };
        (reply_to, whole.flatten())
    }

    /// Applies one entry to the store, and passes its results on: to the clients of this node that subscribe,
    /// cache or block, and to the sender of its request. `bytes` is the encoded form of `update`. An error is
    /// the message of a panic.
    fn apply_update(&mut self, at: Position, bytes: &[u8], update: &Update<'_>) -> Result<(), String> {
        let index = at.index;
        // Whether the entry was not yet in the log when this process started.
        let is_since_start = at > self.last_at_start;
        let clock_before = self.store.clock();

        // The store collects published messages only for subscribers of this node, and changed keys only for
        // its caching clients and for a KEYS in progress.
        let needs_keys = self.has_caches || self.large.is_listing_keys();
        self.store.set_recorded(self.has_subscribers && is_since_start, needs_keys);
        self.store.blocked_mut().keep_replies_of(self.raft.id().0);

        // `had_job`: another thread has computed the results in advance. The `window` tracks the memory that
        // writes add, and is only active on a leader near its memory limit.
        let had_job = !self.store.precomputed().is_empty();
        let memory_before = self.resources.window.is_active().then(|| self.store.databases().memory());
        self.executed_entries += 1;
        let (mut values, rest) = execute_entry(&mut self.store, update)?;

        // Nodes compare these digests to detect a store that differs.
        self.checkpoints.record(index, clock_before, &self.store);

        // `rest` are the entry's unexecuted commands, and `whole` is the request if the entry has only a part
        // of it. `is_sealed`: nothing was executed, because a hash slot of the request is being moved.
        let (reply_to, whole) = self.recipient(at, update);
        let is_sealed = values.is_empty() && commands::must_wait(&self.store, update.commands);
        if let Some(before) = memory_before {
            self.resources.window.record_applied(index, before, self.store.databases().memory());
        }

        if needs_keys {
            self.store.interpreter().reads.end_entry(index.0);
        }
        self.collect_outdated_keys(index);
        if !is_since_start && self.has_subscribers && self.store.has_published() {
            // An earlier process may or may not have delivered the messages of this old entry.
            self.has_message_gap = true;
        }
        let is_blocked = self.collect_blocking_events(reply_to.is_some(), &values);

        // If this node has forwarded the request, it takes the replies from its own execution, so that they
        // survive a failure of the leader (R31).
        let own = Attempt::of_entry(bytes).filter(|attempt| attempt.node == self.raft.id().0);
        if own.is_some() || reply_to.is_some() {
            self.large.count_replies(&values);
        }
        if let Some(own) = own {
            if !self.is_serving() {
                // This store may be wrong, so its replies are not used. `has_gap` says that some are missing.
                self.attempts.has_gap = true;
            } else if !is_blocked {
                let attempt = RequestNumber(own.number);
                let values = std::mem::take(&mut values);
                self.attempts.own_entries.push(OwnEntry { attempt, values, is_large: had_job, is_sealed });
            }
        }

        // The results of a job can be large, so another thread frees them.
        if had_job {
            let unused = if reply_to.is_none() { std::mem::take(&mut values) } else { Vec::new() };
            self.large.free(std::mem::take(self.store.precomputed_mut()), unused);
        }

        // A blocked request gets its reply when a later entry ends it.
        if !is_blocked && let Some(reply_to) = reply_to {
            self.reply(reply_to, response_to_entry(update, values, rest, whole, is_sealed));
        }
        Ok(())
    }

    /// Passes the keys that the entry at `index` has changed to a KEYS in progress, and to the clients that
    /// cache values.
    #[inline]
    fn collect_outdated_keys(&mut self, index: Index) {
        let outdated = self.store.take_outdated();
        for changed in &outdated {
            self.large.note_change(&self.store, changed.key.as_ref());
        }
        if self.has_caches && !outdated.is_empty() {
            self.outdated.push((index, outdated));
        }
    }

    /// Collects what the entry that was just executed has done with requests that can block, such as BLPOP.
    /// The events for clients of this node go to `self.blocking`. Returns whether the entry's own request has
    /// blocked; then a later entry ends it.
    ///
    /// `is_replied_to`: this replica sends the ordinary reply to the entry's request. `values`: the results
    /// of the entry.
    fn collect_blocking_events(&mut self, is_replied_to: bool, values: &[Value]) -> bool {
        let mut is_blocked = false;
        for (id, event) in self.store.blocked_mut().take_events() {
            if event == BlockingEvent::Blocked {
                is_blocked = true;
            }

            if id.node != self.raft.id().0 {
                // The client is on another node, which answers it after executing this entry. So that node
                // needs the commit index soon.
                self.followers_need_commit = true;
                continue;
            }

            // `Executed` means that the entry's own request did not have to block.
            let event = match event {
                BlockingEvent::Executed if is_replied_to => continue,
                // This replica does not reply to the entry's request. Usually the leader does, but its reply
                // may be lost. So the event contains the result, too.
                BlockingEvent::Executed => {
                    BlockingEvent::Served(values.first().cloned().unwrap_or(Value::Nil))
                }
                event => event,
            };
            self.blocking.push((RequestNumber(id.request), event));
        }
        is_blocked
    }

    /// Called when the entry of `term` at `index` is committed. Returns where to send its result. Ends the
    /// requests whose entries can never be committed now.
    pub(super) fn complete(&mut self, index: Index, term: Term) -> Option<PendingWrite> {
        // Terms never decrease in a log, so later entries of earlier terms are lost, too. A client without a
        // connection has repeated its request meanwhile, and needs no early answer.
        let is_decided = |write: &PendingWrite| {
            write.position.0 <= index
                || write.position.1 < term && !matches!(write.reply_to, ReplyTo::ByRequestId(_))
        };
        let mut waiting = None;
        while let Some(first) = self.pending_writes.pop_if(is_decided) {
            if first.position.1 == term {
                waiting = Some(first);
            } else {
                let response = first.request().map_or(Response::Overwritten, Response::NotLeader);
                self.reply(first.reply_to, response);
            }
        }
        waiting
    }
}
