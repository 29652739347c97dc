//! Decides on a leader what becomes of a client's request: a read, a log entry, a wait or a refusal.

use std::sync::Arc;

use quorate_base::contain::contain;
use quorate_base::limits::PENDING_REQUESTS_MAX;
use quorate_base::time::Now;
use quorate_commands::{self as commands, Attempt, Batch, Update, large};
use quorate_raft::{Index, ProposalOutcome};
use quorate_store::ClusterVersion;

use crate::Replica;
use crate::events::{ReplyTo, Request, Response};
use crate::pending_writes::PendingWrite;
use crate::reads::KnownReplies;
use crate::resources::{Admission, WaitReason};

impl Replica {
    /// Handles a request of a client: proposes a log entry, or starts a read. Only the leader does this.
    pub(crate) fn request(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        self.request_after(now, reply_to, request, None);
    }

    /// Handles a request of a client: answers it at once if it is a repetition or cannot be accepted, and
    /// otherwise passes it to `read_or_write`. `waited` is the reason for which it has waited in the queue,
    /// if it has.
    pub(crate) fn request_after(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: Request,
        waited: Option<WaitReason>,
    ) {
        if self.pending_writes.is_repeated(&reply_to) {
            // One entry and one reply are enough.
            return;
        }
        if !self.raft.is_leader() || !self.is_serving() {
            return self.reply(reply_to, Response::NotLeader(request));
        }

        // If an earlier attempt of the same request has taken effect, its reply is sent again.
        if let Some(values) = commands::stored_replies(&self.store, request.once.as_ref(), &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(values));
        }
        if let Some(errors) = self.refusal(now, &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(errors));
        }

        let delayed = self.large.request_count() + self.resources.queue.len();
        if self.pending_writes.count() + self.pending_reads.len() + delayed >= PENDING_REQUESTS_MAX {
            return self.reply(reply_to, Response::Busy);
        }

        // The first writes of a new cluster must not follow the rules of the oldest version.
        let is_early = self.supports_later_version && self.version() == ClusterVersion::default();
        if request.batch.version() > self.version() || is_early && !request.batch.is_read_only() {
            // A new leader may not have applied the entry that activated the version. With `NotLeader`, the
            // request is sent again.
            let response = if !is_early && self.has_applied_term() && self.can_propose_writes(now) {
                Response::TooNew(self.version())
            } else {
                Response::NotLeader(request)
            };
            return self.reply(reply_to, response);
        }

        self.read_or_write(now, reply_to, request, waited);
    }

    /// Decides what becomes of a valid request on a leader. It is a read if it needs no log entry, which also
    /// holds for writes that are refused or change nothing. Otherwise it waits for room, or is proposed.
    /// `waited` is the reason for which it has waited in the queue, if it has.
    fn read_or_write(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        mut request: Request,
        waited: Option<WaitReason>,
    ) {
        let is_write = !request.batch.is_read_only();
        let admission = is_write.then(|| self.admit(&mut request.batch, waited));
        if let Some(Admission::Wait(reason @ WaitReason::Log)) = admission {
            return self.wait(now, reason, reply_to, request);
        }

        // A write must not give an element to a blocked client that has left (see `cancellation`).
        if is_write {
            self.propose_cancellations(now);
            self.return_cancelled(&request.batch);
        }

        let Request { once, batch, .. } = &request;
        let mut known = None;
        // With a request id, a write goes through the log even if the memory limit has turned it into an
        // error: if an earlier attempt is in the log, the client must get the reply to that attempt.
        let is_read = if !is_write {
            true
        } else if once.is_some() {
            false
        } else {
            // After a panic here, the entry shows whether the other nodes can execute the command.
            admission == Some(Admission::Refuse)
                || contain(|| self.changes_nothing(now, batch, &mut known)) == Ok(true)
        };

        // If the leader's own state, such as that of etcd's leases, makes the store outdated for these
        // commands, even a read goes through the log.
        let time = self.clock.time(now.monotonic);
        let is_stale =
            is_read && self.leader_states.iter().any(|state| state.is_stale_for(&self.store, time, batch));

        // An empty batch asks for the read index. A read that needs an entry is admitted only now.
        if batch.is_empty() || is_read && !is_stale {
            let id = self.add_read(reply_to.without_entry(), request);
            self.pending_reads.back_mut().expect("it was just added").known = known;
            self.raft.read(id);
        } else if let Admission::Wait(reason) =
            admission.unwrap_or_else(|| self.admit(&mut request.batch, waited))
        {
            self.wait(now, reason, reply_to, request);
        } else if self.can_propose_writes(now) {
            // Replies are stored under the request id only for writes. A read can be executed again.
            if !is_write {
                request.once = None;
            }
            self.write_or_prepare(now, reply_to, request);
        } else {
            self.reply(reply_to, Response::NotLeader(request));
        }
    }

    /// Whether writes can be answered like reads, because they are scripts that only read, or change nothing.
    /// Not if this leader confirms reads with a lease: after a pause of this process, another node may lead
    /// already, and the reply to a write must not depend on outdated state. Sets `known` if that gives
    /// all replies.
    fn changes_nothing(&mut self, now: Now, batch: &Batch, known: &mut Option<KnownReplies>) -> bool {
        // A key, such as a lock, may have expired since the latest log entry.
        self.store.set_now(self.clock.time(now.monotonic));
        if batch.usually_changes_data() {
            return false;
        }

        // Reads between writes are only executed by another thread if they are in the log.
        let is_small = || large::first_part(&self.store, batch) == large::FirstPart::whole(batch);
        if commands::may_only_read(&self.store, batch) && is_small() {
            return true;
        }
        if self.raft.uses_leases() {
            return false;
        }

        // The replies hold only until a key that they have seen expires. This discards what earlier reads
        // saw.
        self.store.databases_mut().take_seen_expiry();
        let Some(values) = commands::known_replies(&self.store, batch) else { return false };

        if values.len() == batch.len() {
            let expiry = self.store.databases_mut().take_seen_expiry();
            *known = Some(KnownReplies { values, executed_entries: self.executed_entries, expiry });
        }
        true
    }

    /// Proposes the commands of a client, unless the first one needs a job before.
    fn write_or_prepare(&mut self, now: Now, reply_to: ReplyTo, request: Request) {
        match contain(|| large::first_part(&self.store, &request.batch)) {
            Ok(part) if part.is_large => self.prepare_large_write(now, reply_to, request),
            Ok(part) => _ = self.write(now, reply_to, request, part.count),
            Err(cause) => self.reply_with_failure(reply_to, &request.batch, cause),
        }
    }

    /// Proposes the first `count` commands of a client, or fewer if they need much memory, or all if the
    /// request has an id. The reply follows when they are committed, and returns the other commands. Returns
    /// the index of the entry, or `None` if the proposal was rejected; that is replied at once.
    pub(crate) fn write(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: Request,
        count: usize,
    ) -> Option<Index> {
        // The node that has forwarded the write no longer looks for it in the log (R31).
        if !self.may_append(&reply_to) {
            self.reply(reply_to, Response::Overwritten);
            return None;
        }

        // `growth` estimates what the entry adds to the data. `first` is `None` if it gets the whole request.
        let (count, growth) = self.part_within_window(&request, count);
        let first =
            (count < request.batch.len() && request.once.is_none()).then(|| request.batch.first(count));

        let time = self.clock.time(now.monotonic);
        let once = request.once.as_ref();
        let batch = first.as_ref().unwrap_or(&request.batch);

        let attempt = match reply_to {
            ReplyTo::Tracked(node, number, _) => Some(Attempt { node: node.0, number: number.0 }),
            _ => None,
        };
        let content = Update::encode_with(time, attempt, once, self.room_for(batch, &request, growth), batch);

        // If another leader replaces the entry, the request of a local client is rebuilt from it.
        let kept = matches!(reply_to, ReplyTo::Local(_)).then(|| Arc::clone(&content));

        match self.propose_encoded(time, content) {
            ProposalOutcome::Appended(position) => {
                if let ReplyTo::Tracked(follower, ..) = reply_to {
                    self.delegate_commit(now.monotonic, follower, position.index, &request.batch);
                }
                self.resources.window.record_appended(position.index, growth);
                let whole = first.map(|_| Box::new(request.batch));
                let position = (position.index, position.term);
                self.pending_writes.insert(PendingWrite { position, reply_to, whole, content: kept });
                return Some(position.0);
            }
            ProposalOutcome::NotLeader => self.reply(reply_to, Response::NotLeader(request)),
            ProposalOutcome::Full => self.reply(reply_to, Response::Busy),
        }
        None
    }
}
