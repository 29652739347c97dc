//! Requests that only read: a leader executes them without a log entry.

use quorate_base::contain::contain;
use quorate_base::limits::{READ_REPLY_BYTES, REPLY_BYTES_PER_TURN, STEPS_PER_TURN};
use quorate_base::time::Now;
use quorate_commands as commands;
use quorate_commands::{Batch, Run, large};
use quorate_raft::ReadId;
use quorate_store::Value;

use crate::events::{ReplyTo, Request, Response};
use crate::{Replica, test_faults};

/// A read that waits for the confirmation that this replica still leads.
#[derive(Debug)]
pub struct PendingRead {
    pub(super) id: ReadId,
    pub(super) reply_to: ReplyTo,
    pub(super) request: Request,
}

impl Replica {
    /// Stores a read until it can be executed. Returns the id by which the consensus core and the queues of
    /// waiting reads refer to it.
    pub(super) fn add_read(&mut self, reply_to: ReplyTo, request: Request) -> ReadId {
        self.last_read.0 += 1;
        self.pending_reads.push_back(PendingRead { id: self.last_read, reply_to, request });
        self.last_read
    }

    /// Removes a pending read. Reads end in the order of their arrival, so the search is short.
    pub(super) fn take_read(&mut self, id: ReadId) -> PendingRead {
        let position = self.pending_reads.iter().position(|read| read.id == id);
        position.and_then(|position| self.pending_reads.remove(position)).expect("a pending read")
    }

    /// Executes the reads that are ready. If they take long or have large replies, the next turn executes the
    /// others. `steps_before`: the count of script steps when the turn began; see [`Replica::is_turn_long`].
    pub(super) fn execute_reads(&mut self, now: Now, steps_before: u64) {
        self.store.set_now(self.clock.time(now.monotonic));
        let mut reply_bytes = 0;
        while !self.is_turn_long(steps_before)
            && reply_bytes < REPLY_BYTES_PER_TURN
            && let Some(read) = self.postponed_reads.pop_front()
        {
            reply_bytes += self.execute_read(read);
        }
    }

    /// Replies `NotLeader` to the reads that have failed.
    pub(super) fn reject_failed_reads(&mut self) {
        for read in std::mem::take(&mut self.effects.reads_failed) {
            let PendingRead { reply_to, request, .. } = self.take_read(read);
            self.reply(reply_to, Response::NotLeader(request));
        }
    }

    /// Answers a request for the read index, after it was confirmed that this replica still leads.
    fn reply_with_read_index(&mut self, reply_to: ReplyTo) {
        let applied = self.raft.status().applied;
        if let ReplyTo::Peer(follower, _) = reply_to {
            self.raft.record_read_index(follower, applied);
        }
        let index = i64::try_from(applied.0).unwrap_or(i64::MAX);
        self.reply(reply_to, Response::Done(vec![Value::Integer(index)]));
    }

    /// Executes a read whose read index was applied, on a leader or a follower. Commands whose replies do not
    /// fit are returned to be sent again; a large first command is executed later (see `large_commands`).
    /// Returns the size of the values that were read, in bytes, which limits the work of a turn.
    pub(super) fn execute_read(&mut self, read: ReadId) -> usize {
        let PendingRead { reply_to, request, .. } = self.take_read(read);
        if !self.is_serving() || commands::must_wait(&self.store, request.batch.commands()) {
            self.reply(reply_to, Response::NotLeader(request));
            return 0;
        }
        let Request { batch, reply_bytes_max, .. } = request;
        if batch.is_empty() {
            self.reply_with_read_index(reply_to);
            return 0;
        }
        // Reads do not change the store, so it can be used after a panic.
        contain(|| self.read_batch(reply_to.clone(), &batch, reply_bytes_max)).unwrap_or_else(|cause| {
            self.reply_with_failure(reply_to, &batch, cause);
            0
        })
    }

    /// The part of [`Replica::execute_read`] that executes commands.
    fn read_batch(&mut self, reply_to: ReplyTo, batch: &Batch, reply_bytes_max: usize) -> usize {
        if !batch.is_read_only() {
            // When these writes arrived, they would have changed nothing. The first one that would change
            // something now is sent again, with those after it.
            let values = commands::replies_without_change(&self.store, batch);
            self.reply(reply_to, Response::to_first(values, batch));
            return 0;
        }
        let bytes_max = reply_bytes_max.min(READ_REPLY_BYTES);
        if batch.len() > 1 {
            commands::prefetch(&self.store, std::iter::once(batch.commands()));
        }
        let (mut values, mut bytes) = (Vec::with_capacity(batch.len()), 0);
        for invocation in batch.commands() {
            let steps = large::steps(&self.store, &invocation);
            if large::is_large(steps) {
                // The client needs room for a reply of any size. If it has none, it waits for a permit.
                if values.is_empty() && bytes_max == READ_REPLY_BYTES {
                    self.add_large_read(reply_to, batch.clone());
                    return 0;
                }
                break;
            }
            if steps > 0 && !values.is_empty() && self.large.turn_steps > STEPS_PER_TURN {
                break;
            }
            self.large.turn_steps += steps;
            let value = match invocation.command.run {
                Run::CountReplicas => self.count_replicas(&invocation),
                Run::Lease => {
                    let mut states = self.leader_states.iter_mut();
                    let Some(value) = states.find_map(|state| state.execute(&self.store, &invocation)) else {
                        // The lease may have ended, so the request must be repeated. `NotLeader` makes the
                        // node that has forwarded it do that, but also stops that node's other requests for a
                        // moment. So it is only used right after an election.
                        let response = if self.leader_states.iter().any(|state| state.is_new()) {
                            Response::NotLeader(Request::new(batch.clone()))
                        } else {
                            Response::Busy
                        };
                        self.reply(reply_to, response);
                        return bytes;
                    };
                    value
                }
                _ => commands::read(&self.store, &invocation),
            };
            test_faults::after_command(&invocation);
            bytes += value.size();
            // With the highest limit, larger values are returned, too: otherwise they could never be read.
            if bytes > bytes_max && bytes_max < READ_REPLY_BYTES {
                break;
            }
            values.push(value);
            if bytes >= bytes_max {
                break;
            }
        }
        self.reply(reply_to, Response::to_first(values, batch));
        bytes
    }
}
