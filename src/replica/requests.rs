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
    /// otherwise passes it to `read_or_write`. If the request comes out of the queue of waiting writes,
    /// `waited` says what it has waited for.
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
        // `without_entry` tells a node that has forwarded the request not to look for it in the log.
        if let Some(values) = commands::stored_replies(&self.store, request.once.as_ref(), &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(values));
        }

        // An equal request has recently made all nodes fail (R33).
        if let Some(errors) = self.refusal(now, &request.batch) {
            return self.reply(reply_to.without_entry(), Response::Done(errors));
        }

        // Requests that wait for a job or for memory also count towards the limit.
        let delayed = self.large.request_count() + self.resources.queue.len();
        if self.pending_writes.count() + self.pending_reads.len() + delayed >= PENDING_REQUESTS_MAX {
            return self.reply(reply_to, Response::Busy);
        }

        // The cluster version decides which commands exist, and what they do. A new cluster begins with the
        // oldest version. If a later one is about to be activated (`is_early`), writes wait for it.
        let is_early = self.supports_later_version && self.version() == ClusterVersion::default();
        if request.batch.version() > self.version() || is_early && !request.batch.is_read_only() {
            // `TooNew` is final, so it needs certainty: a new leader may not have applied the entry that
            // activated the version. With `NotLeader`, the request is sent again.
            let response = if !is_early && self.has_applied_term() && self.can_propose_writes(now) {
                Response::TooNew(self.version())
            } else {
                Response::NotLeader(request)
            };
            return self.reply(reply_to, response);
        }

        self.read_or_write(now, reply_to, request, waited);
    }

    /// Decides what becomes of a valid request on a leader: it is handled as a read, waits in a queue, or is
    /// proposed. If it comes out of that queue, `waited` says what it has waited for.
    ///
    /// A write that is refused or changes nothing also counts as a read, unless it has an id (`once`) with
    /// which the client asks that it is executed only once.
    fn read_or_write(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        mut request: Request,
        waited: Option<WaitReason>,
    ) {
        // `admit` checks the limits of memory and disks, and replaces the commands that do not fit by errors.
        let is_write = !request.batch.is_read_only();
        let admission = is_write.then(|| self.admit(&mut request.batch, waited));

        // A full log holds back every write. Other reasons to wait only apply if the write needs an entry.
        if let Some(Admission::Wait(reason @ WaitReason::Log)) = admission {
            return self.wait(now, reason, reply_to, request);
        }

        // A write must not give an element to a blocked client that has left (see `cancellation`).
        if is_write {
            self.propose_cancellations(now);
            self.return_cancelled(&request.batch);
        }

        let Request { once, batch, .. } = &request;
        // The replies, if `changes_nothing` has already produced them.
        let mut known = None;
        // With a request id, a write goes through the log even if the memory limit has turned it into an
        // error: if an earlier attempt is in the log, the client must get the reply to that attempt.
        let is_read = if !is_write {
            true
        } else if once.is_some() {
            false
        } else {
            // If the check panics, the write gets an entry, which shows whether the other nodes can execute
            // it.
            admission == Some(Admission::Refuse)
                || contain(|| self.changes_nothing(now, batch, &mut known)) == Ok(true)
        };

        // If the leader's own state, such as that of etcd's leases, makes the store outdated for these
        // commands, even a read goes through the log.
        let time = self.clock.time(now.monotonic);
        let is_stale =
            is_read && self.leader_states.iter().any(|state| state.is_stale_for(&self.store, time, batch));

        // An empty batch asks for the read index.
        if batch.is_empty() || is_read && !is_stale {
            let id = self.add_read(reply_to.without_entry(), request);
            self.pending_reads.back_mut().expect("it was just added").known = known;
            self.raft.read(id);
            return;
        }

        // The request needs a log entry. A write was admitted above, and a read is admitted only now.
        let admission = admission.unwrap_or_else(|| self.admit(&mut request.batch, waited));
        if let Admission::Wait(reason) = admission {
            return self.wait(now, reason, reply_to, request);
        }
        if !self.can_propose_writes(now) {
            return self.reply(reply_to, Response::NotLeader(request));
        }

        // Replies are stored under the request id only for writes. A read can be executed again.
        if !is_write {
            request.once = None;
        }
        self.write_or_prepare(now, reply_to, request);
    }

    /// Whether a batch of writes can be answered like a read, without a log entry: its scripts only read, or
    /// its commands would change nothing, such as DEL of a missing key. If the check has already produced all
    /// replies, they are stored in `known`.
    fn changes_nothing(&mut self, now: Now, batch: &Batch, known: &mut Option<KnownReplies>) -> bool {
        // A key, such as a lock, may have expired since the latest log entry.
        self.store.set_now(self.clock.time(now.monotonic));

        // For most commands that can create a key, the check would be wasted.
        if batch.usually_changes_data() {
            return false;
        }

        // A batch with a large command needs the log: only then does another thread execute that command.
        let is_small = || large::first_part(&self.store, batch) == large::FirstPart::whole(batch);
        if commands::may_only_read(&self.store, batch) && is_small() {
            return true;
        }

        // A read lease depends on clocks: after a pause of this process, another node may lead already. The
        // reply to a write must not depend on such outdated state.
        if self.raft.uses_leases() {
            return false;
        }

        // The replies hold only until the next entry, or until one of their keys expires. The store records
        // the earliest expiry time that commands see; this call discards that of earlier reads.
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

    /// Proposes a log entry with the first `count` commands of a request, or fewer if they need much memory.
    /// A request with an id (`once`) is never divided. The reply follows when the entry is committed, and
    /// returns the other commands to be sent again.
    ///
    /// Returns the index of the entry. `None`: nothing was appended, and the request has got its reply.
    pub(crate) fn write(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: Request,
        count: usize,
    ) -> Option<Index> {
        // A follower that has forwarded a write looks for it in the log (R31). If the follower has withdrawn
        // the write, or has named another term, the write must not be appended. `Overwritten` says that
        // nothing was done.
        if !self.may_append(&reply_to) {
            self.reply(reply_to, Response::Overwritten);
            return None;
        }

        // `growth` estimates the bytes that the entry adds to the data. `first` is the commands for the
        // entry, or `None` if the entry gets the whole request.
        let (count, growth) = self.part_within_window(&request, count);
        let first =
            (count < request.batch.len() && request.once.is_none()).then(|| request.batch.first(count));

        let time = self.clock.time(now.monotonic);
        let once = request.once.as_ref();
        let batch = first.as_ref().unwrap_or(&request.batch);

        // The entry names a forwarded (`Tracked`) write, so that the follower recognizes it. It also contains
        // its *room*: the memory that its execution may use on every node.
        let attempt = match reply_to {
            ReplyTo::Tracked(node, number, _) => Some(Attempt { node: node.0, number: number.0 }),
            _ => None,
        };
        let content = Update::encode_with(time, attempt, once, self.room_for(batch, &request, growth), batch);

        // If another leader replaces the entry, the request of a local client is rebuilt from it.
        let kept = matches!(reply_to, ReplyTo::Local(_)).then(|| Arc::clone(&content));

        match self.propose_encoded(time, content) {
            ProposalOutcome::Appended(position) => {
                // The follower may be allowed to commit the entry by itself, which saves a round trip (R35).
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
