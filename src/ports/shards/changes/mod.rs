//! Gives the changes of users, functions and settings one order, and delays their replies until all shards
//! have them. The node of the client does this, for one request at a time.
//!
//! A change is confirmed only if every shard has had exactly its versions. The versions in a shard only grow,
//! so each higher version was made from this one: no outdated copy can replace a confirmed change. The lock
//! is not needed for that. It keeps concurrent changes from failing this test.
//!
//! A request that only sets what all shards are known to have does not wait for a shard that is down.
//!
//! | module | contents |
//! |---|---|
//! | `attempt` | the steps of one change |
//! | `poll` | asks the shards for their versions |
//! | `lock` | lets one node of all shards change items at a time |
//! | `requests` | the way to the own shard and to the others |

mod attempt;
mod lock;
mod poll;
mod requests;

use std::collections::VecDeque;

use attempt::{Attempt, BUSY, WAIT_MAX};
pub(crate) use lock::LockQueue;
use quorate_base::time::{Instant, Now, Span};
use quorate_group::{ClusterView, ConnectionId, Outcome, SharedChange};
use requests::Requests;

/// How often the timers of a change are checked.
const TICK: Span = Span::milliseconds(2);

/// How long the connections stay open for a further change.
const LINGER: Span = Span::milliseconds(1_000);

/// The changes of the clients of this node.
#[derive(Debug, Default)]
pub(crate) struct SharedChanges {
    queue: VecDeque<SharedChange>,
    attempt: Option<Box<Attempt>>,
    pub(crate) requests: Requests,
    /// The outcomes that clients may get now.
    pub(crate) finished: Vec<(ConnectionId, Outcome)>,
    /// When the next turn is due; `None` while there are no changes and no connections.
    due_at: Option<Instant>,
}

impl SharedChanges {
    pub(crate) fn is_busy(&self) -> bool {
        self.attempt.is_some() || !self.queue.is_empty()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due_at.map(|due| self.requests.deadline().map_or(due, |other| due.min(other)))
    }

    /// Keeps the outcome of the change in progress, and returns any other.
    #[inline]
    pub(crate) fn intercept(&mut self, client: ConnectionId, outcome: Outcome) -> Option<Outcome> {
        let Some(attempt) = self.attempt.as_mut().filter(|it| it.change.client == client) else {
            return Some(outcome);
        };
        (attempt.outcome, self.due_at) = (Some(outcome), Some(Instant(0)));
        None
    }

    pub(crate) fn turn(
        &mut self,
        now: Now,
        is_connected: &dyn Fn(ConnectionId) -> bool,
        cluster: &mut ClusterView<'_>,
    ) {
        let new = cluster.take_shared_changes();
        if new.is_empty() && self.deadline().is_none_or(|due| now.monotonic < due) {
            return;
        }
        self.queue.extend(new);
        while self.queue.front().is_some_and(|it| it.arrived_at + WAIT_MAX <= now.monotonic) {
            self.finished.extend(self.queue.pop_front().map(|it| (it.client, Outcome::Failed(BUSY.into()))));
        }
        let responses = self.requests.take_responses(now.monotonic, cluster);
        if self.attempt.is_none() {
            let next = std::iter::from_fn(|| self.queue.pop_front()).find(|it| is_connected(it.client));
            self.attempt = next.map(|change| Box::new(Attempt::new(now.monotonic, change, cluster.store())));
        }
        let Some(attempt) = &mut self.attempt else {
            if self.due_at.take_if(|due| *due <= now.monotonic).is_some() {
                self.requests.close(cluster);
            }
            return;
        };
        self.due_at = Some(now.monotonic + TICK);
        attempt.is_abandoned = !is_connected(attempt.change.client) || cluster.is_shutting_down();
        if let Some(outcome) = attempt.proceed(now, responses, &mut self.requests, cluster) {
            self.finished.push((attempt.change.client, outcome));
            self.attempt = None;
            self.due_at = Some(if self.queue.is_empty() { now.monotonic + LINGER } else { now.monotonic });
        }
    }
}
