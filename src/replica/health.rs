//! A replica whose store is wrong, or that cannot execute an entry (R32, R33).
//!
//! Such a replica is *halted*: it executes nothing and answers no request, but stores entries and votes as
//! before. It continues in one of two ways. A snapshot of another node replaces its store. Or an entry
//! `_skip INDEX` is committed, and all nodes leave out the entry at that index. The owner of the replica
//! decides which it is, because that depends on the other nodes.
//!
//! A panic leaves the store half changed. So before the entry can be skipped, the node must restart, and
//! build its store from the disk again. An entry that ends the process is found by the [`Journal`].

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_base::time::Now;
use quorate_commands::{self as commands, Attempt, Batch, Commands, Condition, Update};
use quorate_raft::{Entry, Index, NodeId, Payload, Position, ProposalOutcome};
use quorate_store::{ClusterTime, Rule, Value};
use xxhash_rust::xxh3::xxh3_64;

use crate::events::{ReplyTo, RequestNumber, Response};
use crate::journal::Journal;
use crate::skips::Skips;
use crate::{OwnEntry, Replica};

/// For how long a leader refuses a request that is equal to a skipped one, in milliseconds. Otherwise a
/// client that repeats it would keep the cluster restarting.
const REFUSAL_MS: u64 = 600_000;

/// How many such requests it remembers.
const REFUSED_MAX: usize = 64;

/// How many different commands of a request a message names.
const NAMED_COMMANDS_MAX: usize = 5;

/// What the operator must know about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Incident {
    /// A log entry has caused a panic, or has ended earlier processes.
    EntryFailed {
        /// The entry.
        index: Index,
        /// Its commands and their user.
        request: String,
        /// The message of the panic.
        cause: String,
    },
    /// A log entry was skipped, as the voters have agreed.
    EntrySkipped {
        /// The entry.
        index: Index,
        /// Its commands and their user.
        request: String,
    },
    /// A snapshot has replaced the store of this halted replica.
    Repaired {
        /// The last entry in the snapshot.
        index: Index,
    },
    /// A request that is not in the log has caused a panic. Its client has got an error.
    RequestFailed {
        /// Its commands and their user.
        request: String,
        /// The message of the panic.
        cause: String,
    },
}

/// What to do with a committed entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Execute,
    Skip,
    /// An entry that skips it is in the log, but is not known to be committed.
    Wait,
}

/// Whether a replica can use its store.
#[derive(Debug, Default)]
pub struct Health {
    condition: Condition,
    /// Whether a panic has interrupted a change of the store.
    pub(super) is_store_broken: bool,
    /// The entries that the log gives up.
    pub skips: Skips,
    /// The hashes of skipped requests, and until when they are refused.
    refused: VecDeque<(u64, ClusterTime)>,
    /// Whether the next entry is skipped, and the store is broken.
    pub needs_restart: bool,
    /// The owner of the replica takes these.
    pub incidents: Vec<Incident>,
    /// What the next process learns about the execution of entries.
    pub journal: Journal,
}

/// The index of the entry that this entry skips, if it is `_skip`.
pub fn skipped_by(entry: &Entry) -> Option<Index> {
    if let Payload::Command(bytes) = &entry.payload { commands::skipped_entry(bytes) } else { None }
}

/// Describes a request for an error or a log message, such as `SET, GET of the user "default"`. Each command
/// name appears once. Keys and values are left out, because they may be secret.
pub fn describe(commands: Commands<'_>) -> String {
    let mut names = Vec::new();
    let mut user = None;

    for invocation in commands {
        user = user.or(invocation.user.map(|user| user.name));

        // A transaction or a blocking request is described by the commands inside it.
        let inner = invocation.transaction().or_else(|| invocation.blocking()).into_iter().flatten();
        let mut own: Vec<&str> = inner.map(|inner| inner.command.name).collect();
        if own.is_empty() {
            own.push(invocation.command.name);
        }

        for name in own {
            if names.len() <= NAMED_COMMANDS_MAX && !names.contains(&name) {
                names.push(name);
            }
        }
    }

    // One name more than the maximum was collected, to show that the list is incomplete.
    if let Some(excess) = names.get_mut(NAMED_COMMANDS_MAX) {
        *excess = "...";
    }
    format!("{} of the user {:?}", names.join(", ").to_uppercase(), user.unwrap_or("default"))
}

/// The same error for each of these commands.
fn errors(commands: Commands<'_>, reason: &str) -> Vec<Value> {
    let error = Value::Error(format!("ERR nothing was done: internal error: {reason}").into());
    vec![error; commands.count()]
}

impl Replica {
    /// Whether this replica answers requests, and why not.
    pub fn condition(&self) -> Condition {
        self.health.condition
    }

    /// Whether this replica answers requests.
    pub(super) fn is_serving(&self) -> bool {
        self.health.condition == Condition::Serving
    }

    /// Sets the result of comparing the store with those of the other nodes. Has no effect after an entry has
    /// failed.
    pub fn set_condition(&mut self, condition: Condition) {
        if self.health.condition != Condition::Failed {
            self.health.condition = condition;
        }
    }

    /// Takes over the journal after the recovery.
    pub fn set_journal(&mut self, journal: Journal) {
        self.health.journal = journal;
        self.health.journal.record_executed(self.raft.status().applied, self.store.version());
    }

    /// Whether this replica has failed at an entry whose result an earlier process may have sent to a client.
    pub fn has_failed_after_execution(&self) -> bool {
        self.health.condition == Condition::Failed
            && self.health.journal.may_have_executed(self.raft.status().applied.next())
    }

    /// Reports that the entry after the last applied one has caused a panic during recovery. If it is to be
    /// skipped, this replica must not claim a failure: it may have executed later entries before its restart.
    pub fn fail_at_start(&mut self, cause: String) {
        if self.decision(self.raft.status().applied.next()) == Decision::Execute {
            self.fail(cause);
        }
    }

    /// Halts this replica, because the entry after the last applied one has caused a panic.
    pub(super) fn fail(&mut self, cause: String) {
        let index = self.raft.status().applied.next();
        let request =
            self.command_at(index).map(|bytes| describe(decode(&bytes).commands)).unwrap_or_default();
        self.health.condition = Condition::Failed;
        self.health.journal.cancel_entry();
        self.health.incidents.push(Incident::EntryFailed { index, request, cause });
    }

    /// Like [`Replica::fail`], if the panic has interrupted a change of the store.
    pub(super) fn fail_with_broken_store(&mut self, cause: String) {
        self.health.is_store_broken = true;
        // The messages of this entry must not be delivered.
        self.store.take_messages(&mut Vec::new());
        self.has_message_gap = true;
        self.fail(cause);
    }

    /// Called when a snapshot has replaced the store.
    pub(super) fn continue_with_new_store(&mut self) {
        if self.health.condition.is_halted() {
            self.health.incidents.push(Incident::Repaired { index: self.raft.status().applied });
        }
        self.health.condition = Condition::Serving;
        self.health.is_store_broken = false;
        self.health.skips.executed_after = self.raft.status().applied;
        self.checkpoints = Default::default();
    }

    /// Reports a panic in a request that is not in the log, and returns the errors for its commands.
    pub(super) fn request_failed(&mut self, commands: Commands<'_>, cause: String) -> Vec<Value> {
        self.health.incidents.push(Incident::RequestFailed { request: describe(commands), cause });
        errors(commands, "the command has a bug; see the log of the node")
    }

    /// The errors for a request, if it is equal to one that was skipped recently.
    pub(super) fn refusal(&self, now: Now, batch: &Batch) -> Option<Vec<Value>> {
        let time = self.clock.time(now.monotonic);
        let mut current = self.health.refused.iter().filter(|(_, until)| time < *until).peekable();
        let hash = current.peek().map(|_| xxh3_64(batch.as_bytes()))?;
        let reason = "no node could execute the same request a short time ago";
        current.any(|(refused, _)| *refused == hash).then(|| errors(batch.commands(), reason))
    }

    /// The content of an entry that is not applied yet, if it has commands.
    fn command_at(&self, index: Index) -> Option<Arc<[u8]>> {
        match &self.raft.entry(index)?.payload {
            Payload::Command(bytes) => Some(Update::upgrade(bytes.clone())),
            _ => None,
        }
    }

    fn is_in_log(&self, at: Position) -> bool {
        self.raft.entry(at.index).is_some_and(|entry| entry.term == at.term)
    }

    /// Whether the store, which has applied the log up to `applied`, has executed an entry that is skipped.
    pub(super) fn has_missed_skip(&self, applied: Index) -> bool {
        self.health
            .skips
            .missed(applied)
            .any(|at| self.is_in_log(at) && at.index <= self.raft.status().commit)
    }

    /// Halts this replica after [`Replica::has_missed_skip`]. It does not wait for the comparison of the
    /// digests, because such replicas can be a majority.
    pub(super) fn halt_after_missed_skip(&mut self) {
        self.set_condition(Condition::Diverged);
        // If no other node has the right data, an administrator can still choose this one.
        self.health.skips.executed_after = self.raft.status().applied;
    }

    /// Whether a committed entry is executed.
    pub(super) fn decision(&self, index: Index) -> Decision {
        match self.health.skips.of(index).filter(|at| self.is_in_log(*at)).map(|at| at.index).min() {
            None => Decision::Execute,
            Some(at) if at <= self.raft.status().commit => Decision::Skip,
            Some(_) => Decision::Wait,
        }
    }

    /// Whether the next committed entry has to wait.
    pub(super) fn is_paused(&self) -> bool {
        match (self.health.condition, self.decision(self.raft.status().applied.next())) {
            (Condition::Diverged, _) | (_, Decision::Wait) | (Condition::Failed, Decision::Execute) => true,
            _ => self.health.is_store_broken,
        }
    }

    /// At the end of a turn: if only a restart can help, first replies to the request that is skipped.
    pub(super) fn prepare_restart(&mut self, now: Now) {
        let applied = self.raft.status().applied;
        let Health { is_store_broken, needs_restart, .. } = self.health;
        if is_store_broken && !needs_restart && self.decision(applied.next()) == Decision::Skip {
            self.health.needs_restart = true;
            self.reject_entry(applied.next());
            self.raft.announce_commit(now.monotonic);
        }
    }

    /// Leaves out the next entry.
    pub(super) fn skip_entry(&mut self, index: Index) {
        if self.health.condition == Condition::Failed {
            self.health.condition = Condition::Serving;
        }
        self.health.skips.executed_after = index;
        self.reject_entry(index);
    }

    /// Handles the request in an entry that all nodes skip, because none could execute it (R33). Replies with
    /// an error for each command, refuses equal requests for some time, and tells the operator.
    fn reject_entry(&mut self, index: Index) {
        let term = self.raft.entry(index).map(|entry| entry.term);
        let Some((bytes, term)) = self.command_at(index).zip(term) else { return };

        let Update { stamp, commands, .. } = decode(&bytes);
        let request = describe(commands);
        let values = errors(commands, &format!("no node could execute log entry {} ({request})", index.0));

        // If this node has forwarded the request, it takes the replies from `own_entries` (R31).
        if let Some(own) = Attempt::of_entry(&bytes).filter(|attempt| attempt.node == self.raft.id().0) {
            let attempt = RequestNumber(own.number);
            let values = values.clone();
            self.attempts.own_entries.push(OwnEntry { attempt, values, is_large: false, is_sealed: false });
        }

        // If this node has proposed the entry, it replies. `whole` is the request if the entry has only its
        // first commands; the others are returned to be sent again.
        if let Some(write) = self.complete(index, term) {
            let response = match write.whole {
                Some(whole) => Response::to_first(values, &whole),
                None => Response::Done(values),
            };
            self.reply(write.reply_to, response);
        }

        // A client that repeats the request would make the nodes fail again. So the hash of the commands is
        // kept, with the end of the refusal.
        let refused = &mut self.health.refused;
        refused.push_back((xxh3_64(Batch::from(commands).as_bytes()), ClusterTime(stamp.0 + REFUSAL_MS)));
        refused.drain(..refused.len().saturating_sub(REFUSED_MAX));
        self.health.incidents.push(Incident::EntrySkipped { index, request });
    }

    /// On a leader, proposes that all nodes skip a committed entry, unless the log says so already. All
    /// voters must support cluster version 6.
    pub fn propose_skip(&mut self, index: Index) {
        let Some(bytes) = self.command_at(index) else { return };
        if self.decision(index) != Decision::Execute {
            return;
        }
        // This replica may not know cluster time. An earlier timestamp has no effect.
        let stamp = decode(&bytes).stamp;
        let activation = (!self.version().has(Rule::SkippedEntries))
            .then(|| commands::new_version(Rule::SkippedEntries.since()));
        for batch in activation.into_iter().chain([commands::skipping(index)]) {
            let outcome = self.raft.propose(Payload::Command(Update::encode(stamp, None, &batch)));
            if !matches!(outcome, ProposalOutcome::Appended(_)) {
                return;
            }
        }
    }

    /// Replies with an error to a request that has caused a panic before it was in the log.
    pub(super) fn reply_with_failure(&mut self, reply_to: ReplyTo, batch: &Batch, cause: String) {
        let values = self.request_failed(batch.commands(), cause);
        self.reply(reply_to, Response::Done(values));
    }

    /// On a leader, sends a snapshot to a halted follower that has applied the log up to `applied`. Returns
    /// the entry that a new snapshot must include, if the latest one is too old.
    pub fn repair_follower(&mut self, now: Now, follower: NodeId, applied: Index) -> Option<Index> {
        let status = self.raft.status();
        if status.snapshot > applied {
            self.raft.send_snapshot(follower);
            return None;
        }
        if status.last.index <= applied && self.can_propose_writes(now) {
            // The follower may have a snapshot of its own up to that entry.
            self.propose_internal(now, &Batch::one(&["_expire"]));
        }
        Some(applied.next())
    }

    /// On a leader, transfers the leadership to one of these nodes, unless a transfer is in progress.
    pub fn hand_over(&mut self, now: Now, successors: &[NodeId]) {
        for successor in successors {
            if !self.raft.is_transferring_leadership() {
                self.raft.transfer_leadership(now.monotonic, Some(*successor));
            }
        }
    }

    /// The size of the entries that are not applied yet, in bytes. Takes time in proportion to their number.
    pub fn unapplied_bytes(&self) -> usize {
        self.raft.committed_bytes_from(self.raft.status().applied.next())
    }
}

/// A malformed entry does nothing (R27).
fn decode(bytes: &[u8]) -> Update<'_> {
    Update::decode(bytes).unwrap_or_default()
}
