//! Lets one node of all shards change items at a time.
//!
//! The **arbiter** is the leader of the first shard that answers. It has a queue of connections in its
//! memory, and the first one holds the lock. Nodes repeat their request while they wait or hold the lock.

use std::collections::VecDeque;

use quorate_base::time::{Instant, Span};
use quorate_group::ConnectionId;
use quorate_store::Value;
use quorate_store::shards::{Shard, ShardId};

use super::requests::Requests;
use crate::contacts::Purpose;
use crate::link::Message;

/// After this time without a message, each side gives up the other.
const SILENCE_MAX: Span = Span::milliseconds(3_000);

/// The longest time between two requests.
const RENEWAL: Span = Span::milliseconds(500);

/// The time between two requests, for each node that is ahead in the queue.
const PAUSE_PER_PLACE: Span = Span::milliseconds(2);

/// The side of the arbiter: the connections, each with the time of its last request.
#[derive(Debug, Default)]
pub(crate) struct LockQueue(Vec<(ConnectionId, Instant)>);

impl LockQueue {
    /// Adds a connection, or lets it keep its place. Returns how many are ahead of it.
    pub(crate) fn request(&mut self, now: Instant, id: ConnectionId) -> usize {
        self.0.retain(|(other, last)| *other == id || now < *last + SILENCE_MAX);
        let place = self.0.iter().position(|(other, _)| *other == id).unwrap_or(self.0.len());
        match self.0.get_mut(place) {
            Some((_, last)) => *last = now,
            None => self.0.push((id, now)),
        }
        place
    }

    pub(crate) fn release(&mut self, id: ConnectionId) {
        self.0.retain(|(other, _)| *other != id);
    }
}

/// The side of a node with a change.
#[derive(Debug, Default)]
pub(super) struct Lock {
    /// The shard of the arbiter, and those that are tried after it.
    candidates: VecDeque<ShardId>,
    /// How many requests to this shard have failed. After each, its next node is tried.
    failures: usize,
    state: LockState,
    /// When the next request is due, or the reply is overdue.
    due_at: Instant,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum LockState {
    #[default]
    Waiting,
    Requested,
    Held,
}

impl Lock {
    pub(super) fn among(candidates: impl Iterator<Item = ShardId>) -> Lock {
        Lock { candidates: candidates.collect(), ..Lock::default() }
    }

    pub(super) fn handle(&mut self, now: Instant, reply: Option<&Value>) {
        (self.state, self.due_at) = match reply {
            Some(Value::Integer(0)) => (LockState::Held, now + RENEWAL),
            Some(&Value::Integer(ahead)) => {
                let pause = Span(PAUSE_PER_PLACE.0.saturating_mul(ahead.unsigned_abs()));
                (LockState::Waiting, now + pause.min(RENEWAL))
            }
            _ => {
                self.failures += 1;
                (LockState::Waiting, now)
            }
        };
    }

    /// Returns whether the change may begin. It also does if no shard has an arbiter, as during an upgrade.
    pub(super) fn acquire(&mut self, now: Instant, shard: &Shard, requests: &mut Requests) -> bool {
        while let Some(&arbiter) = self.candidates.front().filter(|_| self.state != LockState::Held) {
            if now < self.due_at {
                return false;
            }
            let nodes = shard.directory.claim(arbiter).map_or(0, |claim| claim.nodes.len());
            if self.state == LockState::Requested || self.failures > nodes {
                requests.begin_round();
                *self = Lock::among(self.candidates.iter().copied().skip(1));
            } else {
                requests.send(arbiter, &Message::Lock);
                (self.state, self.due_at) = (LockState::Requested, now + SILENCE_MAX);
            }
        }
        true
    }

    /// Keeps the lock, if this node holds it.
    pub(super) fn renew(&mut self, now: Instant, requests: &mut Requests) {
        if self.state == LockState::Held && self.due_at <= now {
            self.due_at = now + RENEWAL;
            self.tell(&Message::Lock, requests);
        }
    }

    pub(super) fn release(&self, requests: &mut Requests) {
        self.tell(&Message::Unlock, requests);
    }

    fn tell(&self, message: &Message, requests: &mut Requests) {
        if let Some(arbiter) = self.candidates.front() {
            requests.contacts.send_message(*arbiter, Purpose::None, message);
        }
    }
}
