//! All requests in progress, and the indexes that find them by their state.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::{QUEUED_BYTES_MAX, QUEUED_REQUESTS_MAX};
use quorate_base::time::{Instant, Span};
use quorate_commands::Batch;
use quorate_raft::{Index, NodeId};
use quorate_replica::RequestNumber;

use super::attempts::Forwarded;
use super::clock::{RequestClock, additional_timeout};
use super::deferred::DeferredWaits;
use super::idle::IdleCandidates;
use super::outcome::{BUSY, Outcome};
use super::sealed::Seal;
use super::state::{End, Pending, RequestState};
use crate::requests::request::{CatchUp, ClientBatch, Requester};

/// How long a client waits until this node has executed an entry, if it can do without that.
pub(super) const HOLD_MAX: Span = Span::milliseconds(500);

/// All requests in progress.
#[derive(Debug)]
pub struct PendingRequests {
    /// Only [`PendingRequests::update`] changes them, so that `indexes` stays right.
    requests: BTreeMap<RequestNumber, Pending>,
    pub(super) indexes: Indexes,
    /// The number of the latest request.
    last_number: RequestNumber,
    pub(crate) forwarded: Forwarded,
    pub(super) idle: IdleCandidates,
    pub(super) deferred: DeferredWaits,
    /// The clients of the requests that were returned to the queue since they were last taken, and how long
    /// after they were sent.
    pub returned: Vec<(Requester, Span)>,
    /// The last node that has replied that it is not the leader, and the time until which no requests are
    /// forwarded to it.
    pub(super) not_leader: Option<(NodeId, Instant)>,
    /// The latest leader that this node knows.
    pub(super) leader: Option<NodeId>,
    /// The digest of the shard when the oldest of the sealed requests began to wait.
    pub(super) shard_digest: u64,
    pub(super) seal: Option<Seal>,
    /// The clients of the requests that have ended in this turn. At its end, they get the replies.
    pub outcomes: Vec<(Requester, Outcome)>,
    /// For reads that have ended in this turn: the last log entry that the reply takes into account.
    pub read_at: Vec<(Requester, Index)>,
    /// For requests that have ended in this turn: their [`Pending::unshared_change`].
    pub(crate) unshared_changes: Vec<(Requester, Box<Batch>)>,
    /// How long a client waits. This is shorter than the timeouts of client libraries, so that clients get an
    /// answer and do not retry blindly.
    pub(crate) timeout: Span,
    pub(super) clock: RequestClock,
    /// The time of the last turn, if it has left commands that this node still has to execute.
    pub(super) backlog_at: Option<Instant>,
    /// When this leader may next tell the other nodes that their requests are delayed.
    pub(super) next_notice: Instant,
    /// Whether this leader has waited for long commands since it has last told them.
    pub(super) has_waited: bool,
}

/// The requests by state.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    pub(super) queued: BTreeSet<RequestNumber>,
    /// The size of their commands, in bytes.
    queued_bytes: usize,
    pub(super) sealed: BTreeSet<RequestNumber>,
    pub(super) blocked: BTreeSet<RequestNumber>,
    /// The idle waits that have a client.
    pub(super) idle: BTreeSet<RequestNumber>,
    /// The commands that are in `blocked`, or may get there.
    may_block: BTreeSet<RequestNumber>,
    /// The members of `blocked` without a client.
    pub(super) abandoned: BTreeSet<RequestNumber>,
    pub(super) held: BTreeSet<(Index, RequestNumber)>,
    /// The writes that are held, or will be.
    awaiting_changes: BTreeSet<RequestNumber>,
    pub(super) timers: BTreeSet<(Instant, RequestNumber)>,
    /// No request has an earlier deadline. Almost all requests end in time, so they are not sorted by it.
    pub(super) first_deadline: Option<Instant>,
}

/// Whether a request enters the indexes or leaves them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Add,
    Remove,
}

impl Listing {
    fn apply<T: Ord>(self, set: &mut BTreeSet<T>, item: T) {
        let has_changed = if self == Listing::Add { set.insert(item) } else { set.remove(&item) };
        assert!(has_changed, "the indexes match the requests");
    }
}

impl Indexes {
    /// Adds a request to all indexes that its state calls for, or removes it from them, as `listing` says.
    /// The indexes are sets that find requests without a search. Each change of a request removes it before
    /// and adds it afterwards, and one function does both, so that they cannot differ.
    fn change(&mut self, listing: Listing, number: RequestNumber, pending: &Pending) {
        match &pending.state {
            RequestState::Queued(batch) => {
                listing.apply(&mut self.queued, number);
                match listing {
                    Listing::Add => self.queued_bytes += batch.bytes(),
                    Listing::Remove => self.queued_bytes -= batch.bytes(),
                }
            }
            RequestState::Sealed(_) => listing.apply(&mut self.sealed, number),
            RequestState::Blocked | RequestState::Unblocking(_) => {
                listing.apply(&mut self.blocked, number);
                // The client has left, but its command is still in the queue of blocked clients.
                if pending.client == Requester::Nobody {
                    listing.apply(&mut self.abandoned, number);
                }
            }
            RequestState::Held(index, _) => listing.apply(&mut self.held, (*index, number)),
            _ => {}
        }

        // The reply is held back, or will be, until this node has executed the same entries as the leader.
        if pending.reads_own_node
            && matches!(pending.state, RequestState::Forwarded { .. } | RequestState::Held(..))
        {
            listing.apply(&mut self.awaiting_changes, number);
        }
        // A command such as BLPOP. It is idle if its client is blocked although it has no log entry yet.
        if pending.blocks_until.is_some() {
            listing.apply(&mut self.may_block, number);
            if pending.is_idle && pending.client != Requester::Nobody {
                listing.apply(&mut self.idle, number);
            }
        }
        if let Some(timer) = pending.timer {
            listing.apply(&mut self.timers, (timer, number));
        }

        // `first_deadline` is only a lower bound, so a removal leaves it. `enforce_timeouts` computes it
        // anew.
        if listing == Listing::Add
            && let Some(deadline) = pending.deadline
        {
            self.first_deadline = Some(self.first_deadline.map_or(deadline, |first| first.min(deadline)));
        }
    }
}

impl PendingRequests {
    /// An empty table, whose requests fail if they have no outcome after `timeout`. The numbers of requests
    /// begin at a random place, which depends on `seed`. So a late reply to a request of an earlier process
    /// is not mistaken for the reply to a new request.
    pub(crate) fn new(timeout: Span, seed: u64) -> PendingRequests {
        // At most half of the largest number, so that the numbers never overflow.
        let last_number = RequestNumber(seed >> 1);
        PendingRequests {
            requests: BTreeMap::new(),
            indexes: Indexes::default(),
            last_number,
            forwarded: Forwarded::new(last_number),
            idle: IdleCandidates::default(),
            deferred: DeferredWaits::default(),
            returned: Vec::new(),
            not_leader: None,
            leader: None,
            shard_digest: 0,
            seal: None,
            outcomes: Vec::new(),
            read_at: Vec::new(),
            unshared_changes: Vec::new(),
            timeout,
            clock: RequestClock::default(),
            backlog_at: None,
            next_notice: Instant(0),
            has_waited: false,
        }
    }

    /// All requests.
    pub fn requests(&self) -> &BTreeMap<RequestNumber, Pending> {
        &self.requests
    }

    /// The numbers of the requests that meet a condition.
    pub fn find(&self, condition: impl Fn(&Pending) -> bool) -> Vec<RequestNumber> {
        self.requests.iter().filter(|(_, pending)| condition(pending)).map(|(number, _)| *number).collect()
    }

    /// The number of requests that do not wait for an element.
    pub fn active_count(&self) -> usize {
        self.requests.len() - self.indexes.blocked.len() - self.indexes.idle.len()
    }

    /// The number of clients that wait for an element.
    pub fn blocked_count(&self) -> usize {
        self.indexes.blocked.len() - self.indexes.abandoned.len() + self.indexes.idle.len()
    }

    /// Whether a command waits for an element, or is on its way to the queue.
    pub fn has_blocking_commands(&self) -> bool {
        !self.indexes.may_block.is_empty()
    }

    /// Whether a client waits until this node has executed its write.
    pub(crate) fn awaits_changes(&self) -> bool {
        !self.indexes.awaiting_changes.is_empty()
    }

    /// Whether this leader defers the log entries of idle waits.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// The requests that wait for a leader, the oldest first.
    pub fn queued(&self) -> &BTreeSet<RequestNumber> {
        &self.indexes.queued
    }

    /// The number for a new request.
    pub(crate) fn next_number(&mut self) -> RequestNumber {
        self.last_number.0 += 1;
        self.last_number
    }

    /// Adds a new request under `number`, and starts its timeout. `client` gets the outcome. The caller then
    /// submits `batch`.
    pub fn add(&mut self, now: Instant, number: RequestNumber, client: Requester, batch: &ClientBatch) {
        // Timeouts use a clock of their own, which stands still while the cluster executes long commands.
        let since = self.clock.time(now);
        // XREAD with `BLOCK` needs a log entry, but changes no keys, so it does not count as a write.
        let is_blocking_read = batch.blocks_until.is_some() && batch.request.batch.is_blocking_read();

        let pending = Pending {
            client,
            state: RequestState::Unsent,
            // A large request needs more time for its replication.
            deadline: Some(since + self.timeout + additional_timeout(batch.bytes())),
            since,
            // A brief wait for this node to catch up with the leader gives up before the timeout.
            timer: (batch.catch_up == Some(CatchUp::Brief)).then(|| now + HOLD_MAX),
            sent_at: now,
            is_write: batch.is_write() && !is_blocking_read,
            blocks_until: batch.blocks_until,
            early_end: None,
            is_idle: false,
            catch_up: batch.catch_up,
            reads_own_node: false,
            unshared_change: None,
            reply_bytes_max: batch.request.reply_bytes_max,
        };

        match self.requests.entry(number) {
            Entry::Vacant(entry) => self.indexes.change(Listing::Add, number, entry.insert(pending)),
            // The number is in use only if a faulty member has sent log entries that name it (R27). `insert`
            // returns the old request, which leaves the indexes.
            Entry::Occupied(mut entry) => {
                self.indexes.change(Listing::Remove, number, &entry.insert(pending));
                self.indexes.change(Listing::Add, number, entry.get());
            }
        }
    }

    /// Changes a request, unless it has ended. An attempt ends when its request leaves it.
    pub fn update<T>(&mut self, number: RequestNumber, change: impl FnOnce(&mut Pending) -> T) -> Option<T> {
        let pending = self.requests.get_mut(&number)?;
        let before = pending.attempt();
        self.indexes.change(Listing::Remove, number, pending);
        let result = change(pending);
        self.indexes.change(Listing::Add, number, pending);
        if let Some((_, attempt)) = before.filter(|_| pending.attempt() != before) {
            self.forwarded.remove(attempt);
        }
        Some(result)
    }

    /// Removes a request without an outcome.
    pub(super) fn remove(&mut self, number: RequestNumber) -> Option<Pending> {
        let mut pending = self.requests.remove(&number)?;
        self.unshared_changes.extend(pending.unshared_change.take().map(|batch| (pending.client, batch)));
        self.indexes.change(Listing::Remove, number, &pending);
        if let Some((_, attempt)) = pending.attempt() {
            self.forwarded.remove(attempt);
        }
        Some(pending)
    }

    /// Ends a request. Its outcome is passed to the client at the end of the turn.
    pub(super) fn end(&mut self, number: RequestNumber, outcome: Outcome) {
        if let Some(pending) = self.remove(number) {
            self.outcomes.push((pending.client, outcome));
        }
    }

    /// Keeps a request until there is a leader, unless too many are waiting.
    pub fn enqueue(&mut self, number: RequestNumber, batch: ClientBatch) {
        if self.indexes.queued.len() >= QUEUED_REQUESTS_MAX || self.indexes.queued_bytes >= QUEUED_BYTES_MAX {
            return self.fail(number, BUSY);
        }
        self.put_in_queue(number, batch);
    }

    pub(super) fn put_in_queue(&mut self, number: RequestNumber, mut batch: ClientBatch) {
        if self.requests.get(&number).is_some_and(|pending| pending.early_end == Some(End::Shutdown)) {
            // A later attempt could take an element that was added after its client had left.
            return self.end(number, Outcome::Blocked);
        }
        if let Some(end) = self.end_of_idle_wait(number) {
            return self.end_wait(number, end);
        }
        self.update(number, |pending| {
            // A request that the replica has returned no longer has its own limit.
            batch.request.reply_bytes_max = pending.reply_bytes_max;
            pending.state = RequestState::Queued(Box::new(batch));
        });
    }

    /// Takes the commands of a request that no replica has, in order to submit them.
    pub(crate) fn take_batch(&mut self, number: RequestNumber) -> Option<ClientBatch> {
        self.update(number, |pending| match std::mem::replace(&mut pending.state, RequestState::Unsent) {
            RequestState::Queued(batch)
            | RequestState::Sealed(batch)
            | RequestState::AwaitsReadIndex(batch) => Some(*batch),
            state => {
                pending.state = state;
                None
            }
        })?
    }

    /// A request was passed to the replica of this node.
    pub(crate) fn record_local(&mut self, now: Instant, number: RequestNumber) {
        self.update(number, |pending| {
            pending.state = RequestState::Local;
            pending.sent_at = now;
        });
    }
}
