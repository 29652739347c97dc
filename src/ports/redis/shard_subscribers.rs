//! Tells subscribers what shards cannot deliver to them.
//!
//! If messages of another shard are missing, the subscribers of channels and patterns are disconnected.
//!
//! If the slot of a shard channel has moved, its subscribers get `sunsubscribe`, as in Redis. Libraries then
//! ask any node for the new owner, and ioredis asks only once. So the message waits until all shards know of
//! the move. Only the leader can see that, and a shard may be down, so it waits for at most
//! [`NOTICE_DELAY_MAX`].

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use quorate_base::time::{Instant, Span};
use quorate_group::{Changes, ClusterView, SubscriberLoss};
use quorate_store::Store;
use quorate_store::shards::{Shard, SlotSet};

use crate::port::RedisPort;
use crate::push_queue::Frame;

const NOTICE_DELAY_MAX: Span = Span::milliseconds(500);

/// What this node knew about the shards at the end of the last turn.
#[derive(Debug, Default)]
pub(crate) struct KnownShard {
    digest: u64,
    shard: Option<Arc<Shard>>,
    relay_gaps: u64,
    /// The slots whose subscribers do not know yet that they have moved, the oldest first.
    moved: VecDeque<MovedSlots>,
}

#[derive(Debug)]
struct MovedSlots {
    slots: SlotSet,
    /// The count of moves in the directory after this one.
    moves: u64,
    deadline: Instant,
}

impl KnownShard {
    /// When subscribers must be told of a move.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.moved.front().map(|moved| moved.deadline)
    }

    /// Compares the shards in `store` with what this node knew in the last turn. Adds the slots that this
    /// shard has lost to `moved`, so that the subscribers of their shard channels are told. Returns whether
    /// published messages of another shard may be missing.
    fn update(&mut self, now: Instant, store: &Store) -> bool {
        // `relay_gaps` counts the gaps in the messages from other shards.
        let has_gap = self.relay_gaps != store.relay_gaps();
        self.relay_gaps = store.relay_gaps();

        // The digest changes whenever the shards do.
        if self.digest == store.shard_digest() {
            return has_gap;
        }
        self.digest = store.shard_digest();

        let before = std::mem::replace(&mut self.shard, store.shard().cloned());
        let Some(shard) = store.shard() else { return has_gap };

        let slots = match &before {
            Some(before) => lost(before, shard),
            // A cluster that has just become a shard had all slots before.
            None => SlotSet::all().without(&shard.slots()),
        };
        if !slots.is_empty() {
            // The subscribers are told when all shards know of the move (`moves` is its number), or at the
            // deadline. A cluster that has just become a shard has no move that the others must learn.
            let deadline = if before.is_some() { now + NOTICE_DELAY_MAX } else { now };
            self.moved.push_back(MovedSlots { slots, moves: shard.directory.moves(), deadline });
        }

        // A shard that was removed or replaced since the last turn may have confirmed messages that it has
        // not passed on.
        let has_lost_shard = |before: Arc<Shard>| {
            let is_gone =
                |id| shard.directory.is_forgotten(id) || shard.directory.has_replaced(id, &before.directory);
            before.directory.shards().any(|(id, _)| is_gone(id))
        };
        has_gap || before.is_some_and(has_lost_shard)
    }
}

/// The slots that a shard has lost between two of its states, even if it has got them back.
fn lost(before: &Shard, after: &Shard) -> SlotSet {
    if before.directory.ranges().eq(after.directory.ranges()) {
        return SlotSet::default();
    }
    let owned = before.slots();
    let lost = owned.iter().filter(|slot| after.directory.has_moved_since(&before.directory, *slot));
    SlotSet::of_ranges(lost.map(|slot| slot..=slot))
}

impl RedisPort {
    /// Disconnects the subscribers that miss messages of other shards. Called before those of this turn are
    /// delivered.
    pub(super) fn check_other_shards(&mut self, now: Instant, cluster: &mut ClusterView<'_>) {
        let has_gap = self.known_shard.update(now, cluster.store());
        let cause = match cluster.store().shard() {
            _ if self.clients.subscriptions.borrow().is_empty() => return,
            Some(shard) if shard.has_left() => SubscriberLoss::ShardRemoved,
            _ if has_gap => SubscriberLoss::OtherShard,
            _ => return,
        };
        let mut subscribers = self.clients.subscribers();
        // The messages of shard channels come from this shard.
        subscribers
            .retain(|id| self.clients.get(*id).is_some_and(|it| it.settings().has_global_subscriptions()));
        self.disconnect_subscribers(&subscribers, cause, cluster);
    }

    /// Ends the subscriptions to shard channels whose slots have moved away, after their last messages.
    pub(super) fn end_moved_subscriptions(&mut self, now: Instant, changes: &Changes) {
        let is_due = |it: &mut MovedSlots| it.moves <= changes.announced_moves || it.deadline <= now;
        while let Some(moved) = self.known_shard.moved.pop_front_if(is_due) {
            let kept = SlotSet::all().without(&moved.slots);
            let subscriptions = Rc::clone(&self.clients.subscriptions);
            for id in self.clients.subscribers() {
                let Some(client) = self.clients.get_mut(id) else { continue };
                let messages = client.session.keep_shard_channels(&kept, &mut subscriptions.borrow_mut());
                if !messages.is_empty() {
                    let frame = Frame::new(messages, &self.clients.waiting);
                    self.clients.push(id, &frame);
                }
            }
        }
    }
}
