//! Idle waits: blocking commands of workers without work, which need no log entry.
//!
//! If the last blocking command of a connection has timed out, its node treats the next one like a read
//! first: it waits for the read index, and checks that the command would wait. From then on, nil is a
//! linearizable reply, as soon as it is certain that the command will never be executed.
//!
//! The command then goes to the leader, which defers its log entry (`deferred`). When the wait ends, the node
//! asks for the removal as usual. If the command has entered the log meanwhile, it is an ordinary one.

use std::collections::{BTreeSet, VecDeque};

use quorate_base::time::{Instant, Now};
use quorate_commands::{with_fixed_ids, would_wait};
use quorate_replica::RequestNumber;
use quorate_store::Rule;

use super::outcome::{Outcome, UNCERTAIN};
use super::state::{End, RequestState};
use super::table::PendingRequests;
use crate::group::Group;
use crate::peers::Peers;
use crate::ports::buffers::ConnectionId;
use crate::requests::request::{CatchUp, ClientBatch, Requester};

/// For how many connections a timeout is remembered. The oldest connections are dropped.
const TIMED_OUT_MAX: usize = 4_096;

/// The connections and requests that may get an idle wait.
#[derive(Debug, Default)]
pub(super) struct IdleCandidates {
    /// The connections whose last blocking command has timed out.
    timed_out: BTreeSet<ConnectionId>,
    /// In the order of their arrival.
    checks: VecDeque<IdleCheck>,
    /// This node has executed all writes that were confirmed before this request began.
    pub(super) caught_up: Option<RequestNumber>,
}

/// A command, and the request that waits for its read index.
#[derive(Clone, Copy, Debug)]
struct IdleCheck {
    command: RequestNumber,
    barrier: RequestNumber,
}

impl IdleCandidates {
    pub(super) fn record_timeout(&mut self, client: Requester) {
        if self.timed_out.len() == TIMED_OUT_MAX {
            self.timed_out.pop_first();
        }
        self.timed_out.extend(client.client());
    }
}

impl PendingRequests {
    pub(crate) fn is_idle_wait(&self, number: RequestNumber) -> bool {
        self.indexes.idle.contains(&number)
    }

    /// How a request ends, if it is an idle wait whose removal was requested.
    pub(super) fn end_of_idle_wait(&self, number: RequestNumber) -> Option<End> {
        self.requests().get(&number).filter(|pending| pending.is_idle)?.early_end
    }

    /// This node may never learn how these idle waits end. Their clients get the error `UNCERTAIN`, and the
    /// leader is asked to drop the commands.
    pub(super) fn give_up_idle_waits(&mut self, numbers: BTreeSet<RequestNumber>) {
        for number in numbers {
            self.outcomes.push((self.requests()[&number].client, Outcome::Failed(UNCERTAIN.into())));
            self.forget(number);
        }
    }
}

impl Group {
    /// Submits a blocking command, or first checks whether it can be an idle wait.
    pub(crate) fn submit_blocking(
        &mut self,
        now: Now,
        (client, number): (ConnectionId, RequestNumber),
        batch: ClientBatch,
        peers: &mut Peers,
    ) {
        let has_timed_out = self.pending.idle.timed_out.remove(&client);
        let has_timeout = batch.blocks_until < Some(Instant(u64::MAX));
        if has_timed_out && has_timeout && !batch.is_cancelled && self.can_be_idle(now, &batch) {
            self.pending.update(number, |it| it.state = RequestState::AwaitsReadIndex(Box::new(batch)));
            let barrier = self.request(now, Requester::Nobody, CatchUp::Brief.into(), peers);
            return self.pending.idle.checks.push_back(IdleCheck { command: number, barrier });
        }
        // The earlier commands must be ahead of this one in the queue.
        let earlier = self.pending.idle.checks.drain(..).map(|check| check.command).collect();
        self.submit_all(now, earlier, peers);
        self.submit(now, number, batch, peers);
    }

    /// Submits the blocking commands, such as BLPOP, that have waited for the check whether they can be *idle
    /// waits*. An idle wait is a command that finds no element in an up-to-date store. The leader defers its
    /// log entry, so a worker that times out again and again causes no writes.
    ///
    /// Each check has a `barrier`: a request that ends when this node has executed all confirmed writes, or
    /// gives up. The commands are submitted in the order of their arrival, as idle waits or as ordinary ones.
    pub(crate) fn finish_idle_checks(&mut self, now: Now, peers: &mut Peers) {
        while let Some(&IdleCheck { command, barrier }) = self.pending.idle.checks.front()
            && !self.is_pending(barrier)
        {
            self.pending.idle.checks.pop_front();
            let Some(mut batch) = self.pending.take_batch(command) else { continue };

            // A command with an `early_end` was cancelled meanwhile. `caught_up` is the latest barrier that
            // has succeeded: after a failed one, the store may lack the element that the command would get.
            let is_ending = self.pending.requests()[&command].early_end.is_some();
            if self.pending.idle.caught_up >= Some(barrier) && !is_ending && self.can_be_idle(now, &batch) {
                // An id such as `$` means the end of the stream now, and not when the entry is appended.
                if let Some(fixed) = with_fixed_ids(self.replica.store(), &batch.request.batch) {
                    batch.request.batch = fixed;
                }

                // Its client counts as blocked from now on, so only its own timeout applies.
                let client = self.pending.update(command, |pending| {
                    pending.is_idle = true;
                    pending.deadline = None;
                    pending.timer = pending.blocks_until;
                    pending.client
                });
                self.pending.outcomes.extend(client.map(|client| (client, Outcome::Blocked)));
            }
            self.submit(now, command, batch, peers);
        }
    }

    fn can_be_idle(&self, now: Now, batch: &ClientBatch) -> bool {
        self.replica.version().has(Rule::IdleWaits)
            && self.is_serving(self.id())
            && would_wait(self.replica.store(), &batch.request.batch, self.replica.time(now.monotonic))
                .is_some()
    }
}
