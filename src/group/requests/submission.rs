//! Where a request of this node goes: to its replica, to the leader (see `forwarding`), or into a queue.

use quorate_base::time::{Instant, Now};
use quorate_commands::{Access, AuthenticatedUser};
use quorate_raft::NodeId;
use quorate_replica::{AdminRequest, Event, Reply, ReplyTo, Request, RequestNumber, Response};
use quorate_store::{BlockedId, Value};
use quorate_wire::resp::errors::EMPTY_SHARD;

use crate::disk::backup;
use crate::members::auto_membership::changes;
use crate::peers::Peers;
use crate::requests::pending::{DISK_FULL, UNCERTAIN};
use crate::requests::request::check_administration;
use crate::{BackupRequest, ClientBatch, ConnectionId, Duty, Group, Requester};

impl Group {
    /// Records a request of a Redis client as pending, submits it, and returns its number. `reads_own_node`:
    /// whether the reply must wait until this node has executed the log entries that the reply takes into
    /// account, as for a client that caches values.
    pub(crate) fn request_of_client(
        &mut self,
        now: Now,
        client: ConnectionId,
        mut batch: ClientBatch,
        reads_own_node: bool,
        peers: &mut Peers,
    ) -> RequestNumber {
        let number = self.pending.next_number();

        // Commands that are too large for the log are replaced by errors. But a request with an id (`once`)
        // may be a repetition, and only the leader knows whether an earlier attempt is in the log.
        if batch.request.once.is_none() {
            self.replica.reject_oversized(&mut batch.request.batch);
        }

        if batch.blocks_until.is_some() {
            // A command such as BLPOP may enter the replicated queue of blocked clients, under this id.
            let id = BlockedId { node: self.id().0, request: number.0 };
            batch.request.batch = quorate_commands::blocking(id, &batch.request.batch);
        }

        // Some commands change what this node reads from its own store, such as settings and users. Those
        // that `changes_users` does not mark end their batch (`is_complete`). Other commands do that, too, so
        // this is a cautious guess; only blocking commands are ruled out.
        let ends_batch = batch.is_complete && batch.blocks_until.is_none();
        let may_change_node = batch.admin.is_some() || batch.changes_users || ends_batch;

        self.pending.add(now.monotonic, number, Requester::Client(client), &batch);
        // If shards turn up that such a change has not reached, its reply must become an error.
        self.note_unshared_change(number, &batch.request.batch);
        // The client's next command must find the change, so the reply waits until this node has executed it.
        if reads_own_node || may_change_node && batch.is_write() {
            self.pending.update(number, |pending| pending.reads_own_node = true);
        }

        match batch.blocks_until {
            Some(_) => self.submit_blocking(now, (client, number), batch, peers),
            None => self.submit(now, number, batch, peers),
        }
        number
    }

    /// Records any other request as pending, and submits it.
    pub fn request(
        &mut self,
        now: Now,
        client: Requester,
        batch: ClientBatch,
        peers: &mut Peers,
    ) -> RequestNumber {
        let number = self.pending.next_number();
        self.pending.add(now.monotonic, number, client, &batch);
        self.submit(now, number, batch, peers);
        number
    }

    /// Decides where a pending request goes: this node answers it, the leader gets it, or it waits. A request
    /// that has waited, or has come back, passes here again.
    pub(crate) fn submit(
        &mut self,
        now: Now,
        number: RequestNumber,
        mut batch: ClientBatch,
        peers: &mut Peers,
    ) {
        // Most of the steps below leave output that the next turn must handle.
        self.has_new_requests = true;

        if self.answer_here(now.monotonic, number, &mut batch, peers) {
            return;
        }

        // Commands for a slot that is moving to another shard wait until the move is decided.
        if quorate_commands::must_wait(self.replica.store(), batch.request.batch.commands()) {
            let Some(rest) = self.hold_for_seal(now.monotonic, number, batch) else { return };
            batch = rest;
        }

        match self.destination(now.monotonic, &batch, peers) {
            Some(leader) if leader == self.id() => self.submit_as_leader(now, number, batch, peers),
            Some(leader) => self.send_to_leader(now.monotonic, number, batch, leader, peers),
            // `submit_queue` tries again in a later turn.
            None => self.pending.enqueue(number, batch),
        }
    }

    /// Handles a request that this node refuses, or for which it needs no leader: a backup, or a command that
    /// repairs the cluster. Returns `true` if the request was handled, and `false` if the caller must pass it
    /// on.
    #[inline]
    fn answer_here(
        &mut self,
        now: Instant,
        number: RequestNumber,
        batch: &mut ClientBatch,
        peers: &Peers,
    ) -> bool {
        // A `catch_up` request waits until this node has executed all confirmed writes, and fails at once if
        // that is hopeless. Otherwise `take` leaves an empty batch, which asks the leader for the read index.
        if let Some(catch_up) = batch.catch_up.take()
            && let Err(error) = self.check_catch_up(catch_up, peers)
        {
            self.pending.fail(number, error);
            return true;
        }

        if let Some(error) = self.refusal(batch, peers) {
            self.pending.fail(number, error);
        } else if let Some(request) = batch.backup {
            self.back_up(now, number, request, batch.request.reply_bytes_max, peers);
        } else if let Some(values) = self.answer_without_leader(now, batch) {
            self.pending.respond(now, number, Response::Done(values));
        } else {
            return false;
        }
        true
    }

    /// The leader that can take a request now. `None` if the request has to wait in the queue.
    #[inline]
    fn destination(&mut self, now: Instant, batch: &ClientBatch, peers: &Peers) -> Option<NodeId> {
        // A new leader knows whether it has data when it has executed its log.
        let awaits_log = self.lacks_keys_for(&batch.request.batch) && self.leads();
        if awaits_log || self.shard_holds.holds_own(self.replica.store(), &batch.request.batch) {
            return None;
        }

        // The wait for subscribers is limited, so it begins only when there is a leader.
        let leader = self.leader(now, peers)?;
        let is_held = self.hold_for_subscribers(now, &batch.request.batch, peers);
        if is_held { None } else { Some(leader) }
    }

    /// Submits a request on a follower. A write is forwarded to the leader. A read takes the cheapest way
    /// that is open: this node answers it with its read lease, or after asking the leader for the read index,
    /// or else forwards it, too. While too much is on its way to the leader, a request to be forwarded waits
    /// in the queue.
    #[inline]
    fn send_to_leader(
        &mut self,
        now: Instant,
        number: RequestNumber,
        mut batch: ClientBatch,
        leader: NodeId,
        peers: &mut Peers,
    ) {
        // A script that only reads counts as a write if it is marked as needing a log entry.
        if batch.is_write() {
            if !self.admit_write(number, batch.bytes(), leader, peers) {
                return self.pending.enqueue(number, batch);
            }
            return self.forward(now, number, batch, leader, peers);
        }

        if self.read_with_lease(now, number, &mut batch, peers) {
            return;
        }
        match self.read_on_follower(now, (number, batch), leader, peers) {
            // The leader has to execute the read, but the output is full. One large write can cause that.
            Some(batch) if peers.is_congested(leader) => self.pending.enqueue(number, batch),
            Some(batch) => self.forward(now, number, batch, leader, peers),
            // The read waits for the read index.
            None => {}
        }
    }

    /// Submits a request of this node while it leads: passes the request to its replica, unless the request
    /// only cancels deferred commands, or is a write for which the disks are too full.
    #[inline]
    fn submit_as_leader(
        &mut self,
        now: Now,
        number: RequestNumber,
        mut batch: ClientBatch,
        peers: &mut Peers,
    ) {
        // On a leader, this only counts the read: its replica uses the lease by itself.
        if self.read_with_lease(now.monotonic, number, &mut batch, peers) {
            return;
        }

        // The leader defers the log entries of blocking commands that will probably time out (idle waits). A
        // request that only cancels such commands needs no entry either, and so no disk space.
        if let Some(response) = self.end_deferred(&batch.request.batch) {
            return self.pending.respond(now.monotonic, number, response);
        }
        if self.rejects_write(&batch.request) {
            // With a token of `ONCE`, an earlier attempt may still be in the log, so the outcome is unknown.
            return self.pending.fail(number, if batch.request.has_token() { UNCERTAIN } else { DISK_FULL });
        }

        self.pending.record_local(now.monotonic, number);
        let reply_to = ReplyTo::Local(number);
        match batch.admin {
            Some(admin) => self.administrate(now, reply_to, admin.request, admin.user.as_ref()),
            None => self.pass_to_replica(now, reply_to, batch.request, self.pending.is_idle_wait(number)),
        }
    }

    /// Passes a request of a client of any node to the replica. `is_idle`: whether it is an idle wait.
    pub(crate) fn pass_to_replica(&mut self, now: Now, reply_to: ReplyTo, request: Request, is_idle: bool) {
        let undeferred = if is_idle { self.defer(now, reply_to, request) } else { Some((reply_to, request)) };
        let Some((reply_to, request)) = undeferred else { return };

        if self.pending.has_deferred() {
            self.append_deferred_before(now, &request.batch);
        }
        self.replica.on(now, Event::Request(reply_to, request));
    }

    /// The error for a request that this node does not serve.
    fn refusal(&self, batch: &ClientBatch, peers: &Peers) -> Option<&'static str> {
        if let Some(obstacle) = self.obstacle(Duty::Serve, peers) {
            Some(obstacle.error())
        } else if self.lacks_keys_for(&batch.request.batch) && self.has_current_store(peers) {
            Some(EMPTY_SHARD)
        } else {
            None
        }
    }

    /// Passes a request of an administrator to the replica, if the user has the permission. If this node does
    /// not lead, it may not know the latest permissions, so the replica rejects the request instead.
    pub(crate) fn administrate(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        request: AdminRequest,
        user: Option<&AuthenticatedUser>,
    ) {
        let access = Access { users: self.replica.store().users(), user: user.map(AuthenticatedUser::id) };
        match check_administration(access, &request) {
            Err(error) if self.leads() => {
                let response = Response::Done(vec![error.into()]);
                self.output.replies.push(Reply { reply_to, response });
            }
            _ => self.output.replies.extend(changes::administrate(now, reply_to, request, &mut self.replica)),
        }
    }

    /// Handles a request of `quorate backup`. For a backup, the client first finds a snapshot that includes a
    /// log index (`Find`), and then reads it in chunks of at most `bytes_max` (`Read`). For an archive, it
    /// asks for the id of the cluster (`Id`) and for log entries (`Entries`). Requests that need the disk end
    /// later, with the report of a worker.
    fn back_up(
        &mut self,
        now: Instant,
        number: RequestNumber,
        request: BackupRequest,
        bytes_max: usize,
        peers: &Peers,
    ) {
        let value = match request {
            BackupRequest::Entries(first) => {
                match self.archives.read(now, (number, first), peers.cluster(), &self.replica) {
                    Ok(Some(value)) => value,
                    // The log worker has to read the entries first.
                    Ok(None) => return,
                    Err(error) => return self.pending.fail(number, error),
                }
            }
            BackupRequest::Id => {
                self.replica.store().unique_id().map_or(Value::Nil, |id| Value::bytes(&id.encode()))
            }
            BackupRequest::Read(last, offset) => {
                match self.backups.read(now, number, (last, offset), bytes_max) {
                    // The snapshot worker reads the chunk.
                    Ok(()) => return,
                    Err(error) => return self.pending.fail(number, error),
                }
            }
            BackupRequest::Find(index) => match self.replica.snapshot() {
                Some(id) if id.last.index >= index => {
                    self.backups.keep(now, id);
                    let numbers = [id.last.index.0, id.last.term.0, id.bytes];
                    let value = |number| Value::Integer(i64::try_from(number).unwrap_or(i64::MAX));
                    Value::Array(numbers.map(value).to_vec())
                }
                // A new snapshot is needed. After nil, the client asks again until that one is complete.
                _ if self.snapshots.request(index) => Value::Nil,
                // The disk had no space for that snapshot.
                _ => return self.pending.fail(number, backup::NOT_TAKEN),
            },
        };

        self.pending.respond(now, number, Response::Done(vec![value]));
    }

    /// The leader, if it can be reached and has not just replied that it does not lead.
    fn leader(&self, now: Instant, peers: &Peers) -> Option<NodeId> {
        self.reachable_leader(peers).filter(|leader| !self.pending.has_denied_leading(now, *leader))
    }

    /// The leader, if this node can send to it. With a firewall, it may only receive from it.
    pub fn reachable_leader(&self, peers: &Peers) -> Option<NodeId> {
        self.replica.status().leader.filter(|leader| *leader == self.id() || peers.is_connected(*leader))
    }

    /// Submits the requests that wait for a leader, if there is one now.
    pub fn submit_queue(&mut self, now: Now, peers: &mut Peers) {
        if !self.pending.queued().is_empty() && self.leader(now.monotonic, peers).is_some() {
            self.submit_all(now, self.pending.queued().iter().copied().collect(), peers);
        }
    }

    /// Submits requests that have waited on this node, unless they have ended.
    pub(crate) fn submit_all(&mut self, now: Now, numbers: Vec<RequestNumber>, peers: &mut Peers) {
        for number in numbers {
            if let Some(batch) = self.pending.take_batch(number) {
                self.submit(now, number, batch, peers);
            }
        }
    }
}
