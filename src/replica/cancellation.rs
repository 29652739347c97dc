//! Cancelled commands such as BLMOVE, whose `_unblock` would enter the log too early or too late.
//!
//! Too early: the command waits on the leader for memory, or for a large write, and its `_unblock` does not.
//! The command would then take the next element. So it is returned to its node, which knows of the
//! cancellation.
//!
//! Too late: the leader fails, and its successor appends the waiting writes before the `_unblock` is
//! repeated. So all replicas keep the recent cancellations, and a leader appends them before its next write.
//! The numbers of requests are not reused, so a second removal has no effect.

use std::collections::{BTreeMap, VecDeque};

use quorate_base::limits::CLIENT_BATCH_OPERATIONS_MAX;
use quorate_base::time::{Instant, Now, Span};
use quorate_commands::{Batch, Invocation, unblocking};
use quorate_raft::{NodeId, ProposalOutcome};

use crate::Replica;
use crate::events::{Request, Response};

/// How many cancellations a replica keeps. It drops the oldest ones, which are probably in the log.
const CANCELLATIONS_MAX: usize = 16_384;

/// After this time, a cancellation is in the log, or its node has repeated it.
const CANCELLATION_LIFETIME: Span = Span::milliseconds(30_000);

/// The cancellations that the log may lack: when each has arrived, its node, and the number of its request.
pub(crate) type Cancellations = VecDeque<(Instant, NodeId, u64)>;

impl Replica {
    /// Records that the clients of these blocking commands of a node have left.
    pub fn record_cancellations(&mut self, now: Instant, node: NodeId, requests: &[u64]) {
        for request in requests {
            if self.cancellations.len() == CANCELLATIONS_MAX {
                self.cancellations.pop_front();
            }
            self.cancellations.push_back((now, node, *request));
        }
    }

    /// Appends the recorded cancellations to the log, if this replica can propose writes. A *cancellation*
    /// says that the client of a blocking command, such as BLPOP, has left. Called before each write, which
    /// could otherwise give an element to that client.
    pub(crate) fn propose_cancellations(&mut self, now: Now) {
        if self.cancellations.is_empty() || !self.can_propose_writes(now) {
            return;
        }

        // The internal command `_unblock` cancels requests of one node. Old cancellations are dropped: they
        // are in the log by now, or their node has repeated them.
        let mut by_node: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
        for (arrived_at, node, request) in std::mem::take(&mut self.cancellations) {
            if now.monotonic < arrived_at + CANCELLATION_LIFETIME {
                by_node.entry(node).or_default().push(request);
            }
        }

        for (node, requests) in by_node {
            for requests in requests.chunks(CLIENT_BATCH_OPERATIONS_MAX) {
                let batch = unblocking(node.0, requests);

                // An entry may only use commands that the active cluster version has.
                if batch.version() <= self.version()
                    && !matches!(self.propose(now, &batch), ProposalOutcome::Appended(_))
                {
                    // The next write tries again.
                    self.record_cancellations(now.monotonic, node, requests);
                }
            }
        }
    }

    /// Returns the waiting commands that this batch cancels to their nodes.
    pub(crate) fn return_cancelled(&mut self, batch: &Batch) {
        if self.resources.queue.is_empty() {
            return;
        }
        let Some(removal) = batch.commands().next().filter(|it| it.command.name == "_unblock") else {
            return;
        };
        for (reply_to, request) in self.resources.queue.extract(|it| cancels(&removal, it)) {
            self.reply(reply_to, Response::NotLeader(request));
        }
    }
}

/// Whether `_unblock node request ...` names a request, which is `_block node request command`.
fn cancels(removal: &Invocation<'_>, request: &Request) -> bool {
    request.batch.commands().next().filter(|it| it.blocking().is_some()).is_some_and(|blocking| {
        let named = removal.arguments();
        let own = blocking.arguments();
        named[0] == own[0] && named[1..].contains(&own[1])
    })
}
