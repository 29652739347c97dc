//! Requests for sealed slots. They wait on the node of their client until the move of the slots is decided,
//! which usually takes a few milliseconds. Then they are executed, or get `MOVED`.
//!
//! A request that was on its way at the time of the seal is not executed, and comes back here.

use quorate_base::time::Instant;
use quorate_replica::RequestNumber;

use crate::{ClientBatch, Group};

const STILL_MOVING: &str = "TRYAGAIN nothing was done: the slot is moving to a shard that does not answer";

/// The requests that wait for the end of a seal. Each client has at most one.
#[derive(Debug, Default)]
pub(crate) struct SealedRequests {
    requests: Vec<(RequestNumber, ClientBatch)>,
    /// The digest of the shard when the first of them was added.
    shard_digest: u64,
}

impl Group {
    pub(crate) fn hold_for_seal(&mut self, number: RequestNumber, batch: ClientBatch) {
        if self.sealed.requests.is_empty() {
            self.sealed.shard_digest = self.replica.store().shard_digest();
        }
        self.pending.record_unsent(number);
        self.sealed.requests.push((number, batch));
    }

    /// Called at the end of a turn. Ends the requests that have timed out, and queues the others again if the
    /// state of the shard has changed.
    pub(crate) fn check_sealed(&mut self, now: Instant) {
        self.sealed.requests.retain(|(number, _)| {
            let is_waiting = self.pending.requests.get(number).is_some_and(|pending| now < pending.deadline);
            if !is_waiting {
                self.pending.fail(*number, STILL_MOVING);
            }
            is_waiting
        });
        if self.sealed.shard_digest != self.replica.store().shard_digest() {
            for (number, batch) in self.sealed.requests.drain(..) {
                self.pending.put_in_queue(number, batch);
                self.has_new_requests = true;
            }
        }
    }
}
