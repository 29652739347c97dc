//! Requests for sealed slots. They wait on the node of their client until the move of the slots is decided,
//! which usually takes a few milliseconds. Then they are executed, or get `MOVED`.
//!
//! A request that was on its way at the time of the seal is not executed, and comes back here.

use quorate_replica::RequestNumber;

use super::state::RequestState;
use crate::{ClientBatch, Group};

impl Group {
    pub(crate) fn hold_for_seal(&mut self, number: RequestNumber, batch: ClientBatch) {
        if self.pending.indexes.sealed.is_empty() {
            self.pending.shard_digest = self.replica.store().shard_digest();
        }
        self.pending.update(number, |pending| pending.state = RequestState::Sealed(Box::new(batch)));
    }

    /// Called at the end of a turn. Queues the requests again if the state of the shard has changed.
    pub(crate) fn check_sealed(&mut self) {
        while self.pending.shard_digest != self.replica.store().shard_digest()
            && let Some(&number) = self.pending.indexes.sealed.first()
            && let Some(batch) = self.pending.take_batch(number)
        {
            self.pending.put_in_queue(number, batch);
            self.has_new_requests = true;
        }
    }
}
