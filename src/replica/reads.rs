//! Requests that only read: a leader executes them without a log entry.

use quorate_base::contain::contain;
use quorate_base::limits::{READ_REPLY_BYTES, REPLY_BYTES_MAX, REPLY_BYTES_PER_TURN, STEPS_PER_TURN};
use quorate_base::time::{Instant, Now};
use quorate_commands as commands;
use quorate_commands::{Batch, Encoding, Invocation, Run, large};
use quorate_raft::{Index, ReadId};
use quorate_store::{ClusterTime, Value};
use quorate_wire::resp::number::parse_i64;

use crate::events::{ReplyTo, Request, Response};
use crate::{Replica, test_faults};

/// The keys of this many reads stay in the CPU caches until they are needed.
const PREFETCHED_READS_MAX: usize = 256;

/// A read that waits for the confirmation that this replica still leads.
#[derive(Debug)]
pub struct PendingRead {
    pub(super) id: ReadId,
    pub(super) reply_to: ReplyTo,
    pub(super) request: Request,
    /// Cluster time at its first execution. It must not see what has expired until then; see `expiry`.
    pub time: Option<ClusterTime>,
    /// Whether it uses a follower's lease. Then `time` can be ahead, so it does not wait for an expiry.
    pub is_local: bool,
    /// The replies, if these are writes that changed nothing when they arrived.
    pub(super) known: Option<KnownReplies>,
}

/// The replies to writes that change nothing, from the look at their keys that has found this out.
#[derive(Debug)]
pub(super) struct KnownReplies {
    pub(super) values: Vec<Value>,
    /// The value of `Replica::executed_entries` then.
    pub(super) executed_entries: u64,
    /// When the first of the keys expires.
    pub(super) expiry: Option<ClusterTime>,
}

/// The limit for a single reply to a request with this `reply_bytes_max`, in bytes.
fn single_reply_max(reply_bytes_max: usize) -> usize {
    if reply_bytes_max == READ_REPLY_BYTES { REPLY_BYTES_MAX } else { reply_bytes_max }
}

impl Replica {
    /// Stores a read until it can be executed. Returns the id by which the consensus core and the queues of
    /// waiting reads refer to it.
    pub(super) fn add_read(&mut self, reply_to: ReplyTo, request: Request) -> ReadId {
        self.last_read.0 += 1;
        self.pending_reads.push_back(PendingRead {
            id: self.last_read,
            reply_to,
            request,
            time: None,
            is_local: false,
            known: None,
        });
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
        let bytes_max = REPLY_BYTES_PER_TURN.min(self.store.room().reply_bytes_max() / 2);
        self.prefetch_single_reads();

        while !self.is_turn_long(steps_before)
            && reply_bytes < bytes_max
            && let Some(read) = self.postponed_reads.pop_front()
        {
            reply_bytes += self.execute_read(now.monotonic, read);
        }
    }

    /// Loads the keys of different clients into the CPU caches together. A pipeline does that for itself.
    fn prefetch_single_reads(&self) {
        let count = self.postponed_reads.len().min(PREFETCHED_READS_MAX);
        if count < 2 {
            return;
        }

        // The reads that are ready are usually the oldest ones.
        let reads = self.pending_reads.iter().take(count).filter(|read| read.known.is_none());
        let single = reads.map(|read| &read.request.batch).filter(|batch| batch.len() == 1);
        commands::prefetch(&self.store, single.map(Batch::commands));
    }

    /// Replies `NotLeader` to the reads that have failed.
    pub(super) fn reject_failed_reads(&mut self) {
        for read in std::mem::take(&mut self.effects.reads_failed) {
            let PendingRead { reply_to, request, .. } = self.take_read(read);
            self.reply(reply_to, Response::NotLeader(request));
        }
    }

    /// Answers a request for the read index, after it was confirmed that this replica still leads.
    fn reply_with_read_index(&mut self, now: Instant, reply_to: ReplyTo) {
        let applied = self.raft.status().applied;
        if let ReplyTo::Peer(follower, _) = reply_to {
            self.raft.record_read_index(follower, applied);
            self.expiry.follower_read_at = self.clock.time(now);
        }
        let index = i64::try_from(applied.0).unwrap_or(i64::MAX);
        self.reply(reply_to, Response::Done(vec![Value::Integer(index)]));
    }

    /// Executes a read whose read index was applied, on a leader or a follower. Commands whose replies do not
    /// fit are returned to be sent again; a large first command is executed later (see `large_commands`).
    /// Returns the size of the values that were read, in bytes, which limits the work of a turn.
    ///
    /// A key is *overdue* if its expiry time has passed, but no log entry has deleted it yet. A read that
    /// finds one waits for that entry, and is then executed again. `read.time` is the cluster time of its
    /// first execution. `read.is_local`: a follower answers the read under its lease, without the leader.
    pub(super) fn execute_read(&mut self, now: Instant, read: ReadId) -> usize {
        let mut read = self.take_read(read);

        // The read is sent again if this replica has halted, or if a hash slot of the read is being moved.
        if !self.is_serving() || commands::must_wait(&self.store, read.request.batch.commands()) {
            self.reply(read.reply_to, Response::NotLeader(read.request));
            return 0;
        }

        // A request without commands only asks for the read index.
        if read.request.batch.is_empty() {
            self.reply_with_read_index(now, read.reply_to);
            return 0;
        }

        // With full disks, the entry that deletes an overdue key cannot be committed.
        let cannot_wait = self.expiry.is_log_full && self.raft.is_leader();
        if !cannot_wait && !read.is_local && read.time.is_some_and(|time| self.has_overdue_keys(time)) {
            // This read has waited before. A read can take seconds, so it is only repeated when it will
            // succeed.
            self.wait_for_expiry(now, read);
            return 0;
        }

        read.time = read.time.or_else(|| self.time_for_reads(now));

        // Writes that change nothing are handled as reads. `known` has their replies from when they arrived,
        // which still hold if the store is the same.
        if let Some(known) = read.known.take().filter(|known| self.is_current(known, now, read.time)) {
            let bytes = known.values.len() * Value::OWN_BYTES;
            self.reply(read.reply_to, Response::Done(known.values));
            return bytes;
        }

        // Reads do not change the store, so it can be used after a panic.
        let outcome = if cannot_wait {
            self.try_read_hiding_overdue_keys(now, &mut read)
        } else {
            contain(|| self.try_read(&read))
        };

        match outcome {
            Ok(Some(bytes)) => return bytes,
            // The reply depends on the time; see `try_read`. Only the leader knows that exactly, and can
            // delete overdue keys.
            Ok(None) if read.is_local => self.pass_to_leader(now, read),
            Ok(None) => self.wait_for_expiry(now, read),
            Err(cause) => self.reply_with_failure(read.reply_to, &read.request.batch, cause),
        }
        0
    }

    /// Like `try_read`, but keys that have expired count as missing even if no entry has deleted them. For
    /// that, the store's clock is advanced during this read only. An error is the message of a panic.
    fn try_read_hiding_overdue_keys(
        &mut self,
        now: Instant,
        read: &mut PendingRead,
    ) -> Result<Option<usize>, String> {
        let clock = self.store.clock();
        // If cluster time is still unknown after a restart, this is its lower bound.
        let time = *read.time.get_or_insert(self.clock.time(now));

        self.store.databases_mut().set_clock_for_reads(time.max(clock));
        let outcome = contain(|| self.try_read(read));
        self.store.databases_mut().set_clock_for_reads(clock);
        outcome
    }

    /// Whether a second look would give the same replies, to a read with this time.
    fn is_current(&self, known: &KnownReplies, now: Instant, time: Option<ClusterTime>) -> bool {
        let has_expired = |expiry| time.is_none_or(|time| expiry <= time.max(self.clock.time(now)));
        known.executed_entries == self.executed_entries && !known.expiry.is_some_and(has_expired)
    }

    /// Executes and answers a read. Returns the size of its values in bytes. Returns `None` without a reply
    /// in two cases.
    ///
    /// The read has found an *overdue* key or etcd lease: one that has expired at the read's `time`, but that
    /// no log entry has deleted yet. Or a follower executes the read under its read lease (`is_local`), and a
    /// command such as TTL has used the clock, which is behind on a follower.
    fn try_read(&mut self, read: &PendingRead) -> Option<usize> {
        let PendingRead { reply_to, request, time, is_local, .. } = read;

        // The store counts the commands that use the clock, and records the earliest expiry time that reads
        // see. The first `take_seen_expiry` discards that of earlier reads.
        let time_readings = is_local.then(|| self.store.databases().time_readings());
        self.store.databases_mut().take_seen_expiry();
        let (mut response, bytes) = self.read_batch(&request.batch, request.reply_bytes_max);
        let expiry = self.store.databases_mut().take_seen_expiry();

        if self.store.take_entry_request() {
            // A script needs a log entry after all, so the request is sent again as a write.
            let logged = Request::new(commands::with_logged_scripts(&request.batch));
            response = Some(Response::Partial(Vec::new(), logged));
        } else {
            // If `time` is unknown, any key with an expiry time may be overdue.
            let saw_overdue_key = expiry.is_some_and(|expiry| time.is_none_or(|time| expiry <= time));
            let used_follower_clock =
                time_readings.is_some_and(|before| before != self.store.databases().time_readings());
            // `Busy` says that a lease of etcd has ended. The next entry deletes it, unless the log is full.
            let saw_overdue_lease = response == Some(Response::Busy) && !self.expiry.is_log_full;
            if saw_overdue_key || used_follower_clock || saw_overdue_lease {
                return None;
            }
        }

        match response {
            Some(response) => self.reply(reply_to.clone(), response),
            // The first command is large, and is executed later.
            None => {
                // The reply for another node has to fit into a message.
                let sendable = if let ReplyTo::Local(_) = reply_to { usize::MAX } else { REPLY_BYTES_MAX };
                let bytes_max = single_reply_max(request.reply_bytes_max).min(sendable);
                self.add_large_read(reply_to.clone(), request.batch.clone(), bytes_max);
            }
        }
        Some(bytes)
    }

    /// The internal command `_replicas [index]`, which nodes send for WAIT. Returns the index, and the number
    /// of other nodes that have the log up to it. Without an argument, uses the index of the last applied
    /// entry.
    fn count_replicas(&self, invocation: &Invocation<'_>) -> Value {
        let requested = invocation.arguments().first().and_then(|index| parse_i64(index));
        let requested = requested.and_then(|index| u64::try_from(index).ok()).map(Index);
        let index = requested.unwrap_or(self.raft.status().applied);
        let others = self.raft.membership().members().iter().filter(|member| member.id != self.raft.id());
        let count = others.filter(|member| self.raft.matched(member.id) >= Some(index)).count();
        // Clients add one for the leader. Until it has synced the entry, a follower stands in for it.
        let count = count.saturating_sub(usize::from(self.raft.status().durable < index));
        let number = i64::try_from(index.0).unwrap_or(i64::MAX);
        Value::Array(vec![Value::Integer(number), Value::count(count)])
    }

    /// The response that lets a request be repeated, because its lease may have ended. `NotLeader` makes the
    /// node that has forwarded it do that, but also stops that node's other requests for a moment. So it is
    /// only used right after an election.
    fn repeat_lease_request(&self, batch: &Batch) -> Response {
        if self.leader_states.iter().any(|state| state.is_new()) {
            Response::NotLeader(Request::new(batch.clone()))
        } else {
            Response::Busy
        }
    }

    /// Executes the commands of a read until their replies reach `reply_bytes_max`, a command is large, or
    /// the turn has taken too long. The response returns the remaining commands, to be sent again. It is
    /// `None` if the first command is large and needs a job on another thread. The number is the size of the
    /// values, in bytes.
    ///
    /// With the highest `reply_bytes_max` (`takes_any_size`), the client's node has reserved memory for any
    /// reply. With a lower one, a reply that does not fit is left out, and the node asks again with more.
    /// `steps` is the estimated work of a command.
    fn read_batch(&mut self, batch: &Batch, reply_bytes_max: usize) -> (Option<Response>, usize) {
        if !batch.is_read_only() {
            // When these writes arrived, they would have changed nothing. The first one that would change
            // something now is sent again, with those after it.
            let values = commands::replies_without_change(&self.store, batch);
            let bytes = values.iter().map(Value::size).sum();
            return (Some(Response::to_first(values, batch)), bytes);
        }

        // `bytes_max` limits all replies together, and `single_max` one reply.
        let bytes_max = reply_bytes_max.min(READ_REPLY_BYTES);
        let single_max = single_reply_max(reply_bytes_max).min(REPLY_BYTES_MAX);

        if batch.len() > 1 {
            commands::prefetch(&self.store, std::iter::once(batch.commands()));
        }
        let takes_any_size = bytes_max == READ_REPLY_BYTES;
        let mut values = Vec::with_capacity(batch.len());
        let mut bytes = 0;
        for mut invocation in batch.commands() {
            let steps = large::steps(&self.store, &invocation);
            if large::is_large(steps) {
                // A job's reply can have any size, so the client's node must first reserve memory for it.
                if values.is_empty() && takes_any_size {
                    return (None, 0);
                }
                break;
            }

            // A long turn ends the batch, but not before its first command, so that it makes progress.
            if steps > 0 && !values.is_empty() && self.large.turn_steps > STEPS_PER_TURN {
                break;
            }
            self.large.turn_steps += steps;

            let _encoding = Encoding::begin(batch, &invocation);
            let value = match invocation.command.run {
                // WAIT and etcd's leases need the leader's own state, which is not in the store.
                Run::CountReplicas => {
                    self.followers_need_commit = true;
                    self.count_replicas(&invocation)
                }
                Run::Lease => {
                    let mut states = self.leader_states.iter_mut();
                    match states.find_map(|state| state.execute(&self.store, &invocation)) {
                        Some(value) => value,
                        None => return (Some(self.repeat_lease_request(batch)), bytes),
                    }
                }
                _ => match self.read_beside_snapshot(&mut invocation, single_max) {
                    Ok(value) => value,
                    // The reply is too large. With a lower limit, the client can ask again with a higher one.
                    Err(error) if takes_any_size => error.into(),
                    Err(_) => break,
                },
            };
            test_faults::after_command(&invocation);

            bytes += value.size();
            // With the highest limit, larger values are returned, too: otherwise they could never be read.
            if bytes > bytes_max && !takes_any_size {
                break;
            }
            values.push(value);
            if bytes >= bytes_max {
                break;
            }
        }

        (Some(Response::to_first(values, batch)), bytes)
    }
}
