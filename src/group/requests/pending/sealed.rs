//! Requests for sealed slots. They wait on the node of their client until the move of the slots is decided,
//! which usually takes a few milliseconds. Then they are executed, or get `MOVED`.
//!
//! A request that was on its way at the time of the seal is not executed, and comes back here.
//!
//! Replies have the order of their requests, so a request that waits also stops those for other slots on its
//! connection. Therefore nothing waits for a seal that is older than [`SEAL_WAIT_MAX`]: its commands get
//! `TRYAGAIN`, and the other commands of their batch are executed. All commands of a batch for one slot are
//! refused together, so none of them overtakes another.

use quorate_base::time::{Instant, Span};
use quorate_commands::{STILL_MOVING, without_sealed};
use quorate_replica::RequestNumber;

use super::state::RequestState;
use super::table::PendingRequests;
use crate::{ClientBatch, Group};

/// How long after a seal its requests still wait.
const SEAL_WAIT_MAX: Span = Span::milliseconds(1_000);

/// The seal that this node knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seal {
    /// The number of its departure.
    number: u64,
    /// Until when requests wait, on the clock for requests.
    wait_until: Instant,
}

impl PendingRequests {
    fn is_seal_old(&self, now: Instant) -> bool {
        self.seal.is_some_and(|seal| seal.wait_until <= self.time(now))
    }

    /// When the waiting requests must be refused.
    pub(super) fn seal_deadline(&self) -> Option<Instant> {
        self.seal.filter(|_| !self.indexes.sealed.is_empty()).map(|seal| self.reaches(seal.wait_until))
    }
}

impl Group {
    /// Handles a request with commands for *sealed* slots: slots that are moving to another shard, and whose
    /// keys cannot be used until the move is decided. The request waits if the seal is recent. Otherwise its
    /// commands for these slots are refused. Returns the batch to submit, unless the request waits or has
    /// failed.
    pub(crate) fn hold_for_seal(
        &mut self,
        now: Instant,
        number: RequestNumber,
        mut batch: ClientBatch,
    ) -> Option<ClientBatch> {
        self.note_seal(now);
        // A seal usually ends within milliseconds. The first request that waits records a digest of the
        // shard's state, and `check_sealed` queues all of them again when that digest changes.
        if !self.pending.is_seal_old(now) {
            if self.pending.indexes.sealed.is_empty() {
                self.pending.shard_digest = self.replica.store().shard_digest();
            }
            self.pending.update(number, |pending| pending.state = RequestState::Sealed(Box::new(batch)));
            return None;
        }

        // The move takes too long. `without_sealed` replaces the commands for sealed slots by errors, so that
        // the others need not wait. It returns `None` if the whole batch must be refused.
        let Some(rest) = without_sealed(self.replica.store(), &batch.request.batch) else {
            self.pending.fail(number, STILL_MOVING);
            return None;
        };
        batch.request.batch = rest;
        // If all writes were refused, the request is now a read.
        self.pending.update(number, |pending| pending.is_write = batch.is_write());
        Some(batch)
    }

    fn note_seal(&mut self, now: Instant) {
        let departure = self.replica.store().shard().and_then(|shard| shard.departure.as_ref());
        let number = departure.filter(|departure| departure.is_sealed).map(|departure| departure.number);
        if number != self.pending.seal.map(|seal| seal.number) {
            let wait_until = self.pending.time(now) + SEAL_WAIT_MAX;
            self.pending.seal = number.map(|number| Seal { number, wait_until });
        }
    }

    /// Called at the end of a turn. Queues the requests again if the state of the shard has changed, or if
    /// they have waited long enough.
    pub(crate) fn check_sealed(&mut self, now: Instant) {
        self.note_seal(now);
        while let Some(&number) = self.pending.indexes.sealed.first()
            && (self.pending.shard_digest != self.replica.store().shard_digest()
                || self.pending.is_seal_old(now))
            && let Some(batch) = self.pending.take_batch(number)
        {
            self.pending.put_in_queue(number, batch);
            self.has_new_requests = true;
        }
    }
}
