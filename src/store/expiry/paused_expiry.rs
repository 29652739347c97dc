//! The slots whose expired keys and fields are not deleted yet, because their move is not decided.
//!
//! A deletion causes a notification, which must come from exactly one shard: the one that owns the slot after
//! the move. Until then, these keys are stored, but missing for all commands, like all expired keys.

use crate::keys::key::{Key, KeyRef};
use crate::shards::SlotSet;
use crate::types::ClusterTime;

/// The slots, and where the search for other expired keys begins. The times only save work, so they are not
/// in snapshots.
#[derive(Clone, Debug, Default)]
pub(crate) struct PausedExpiry {
    slots: SlotSet,
    /// All keys with an earlier expiry time belong to the slots.
    pub(crate) keys_from: ClusterTime,
    /// The same for hashes, by the expiry time of their next field.
    pub(crate) fields_from: ClusterTime,
}

impl PausedExpiry {
    /// Replaces the slots.
    pub(crate) fn set(&mut self, slots: SlotSet) {
        if slots != self.slots {
            *self = PausedExpiry { slots, ..PausedExpiry::default() };
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        !self.slots.is_empty()
    }

    /// Returns up to `count_max` keys of an index that must be deleted by now, and the time at which the next
    /// search in this index can begin.
    pub(crate) fn select<'a>(
        &self,
        index: impl Iterator<Item = (ClusterTime, KeyRef<'a>)>,
        clock: ClusterTime,
        count_max: usize,
    ) -> (Vec<Key>, ClusterTime) {
        let expired = index.take_while(|(time, _)| *time <= clock);
        let mut due = expired
            .filter(|(_, key)| !self.is_active() || !self.slots.contains_key(key.as_bytes()))
            .peekable();
        let first = due.peek().map(|(time, _)| *time);
        let keys: Vec<Key> = due.take(count_max).map(|(_, key)| key.to_key()).collect();
        let next =
            first.filter(|_| keys.len() == count_max).unwrap_or(ClusterTime(clock.0.saturating_add(1)));
        (keys, if self.is_active() { next } else { ClusterTime(0) })
    }
}
