//! The keys of some slots in a form that can be compared, although they expire meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};

use quorate_base::limits::SHARD_CLOCKS_MILLISECONDS_MAX;
use quorate_store::shards::SlotSet;
use quorate_store::{ClusterTime, Database, ExpiringHash, Hash, Key, Object, Revision, Store};

/// Keys, and each field of a hash by itself. Those that have expired are left out.
#[derive(Debug)]
pub(super) struct Contents {
    items: BTreeMap<(Key, Option<Key>), Item>,
    /// The keys that have expired, and are not deleted yet.
    pub(super) expired: BTreeSet<Key>,
    pub(super) clock: ClusterTime,
    pub(super) revision: Revision,
}

#[derive(Debug)]
struct Item {
    /// With all elements, and for a stream with its consumer groups.
    value: Object,
    /// The expiry times of the key and of the field.
    expiry: [Option<ClusterTime>; 2],
    revision: Revision,
}

impl Item {
    /// The time to live in milliseconds, if it expires.
    fn time_left(&self, clock: ClusterTime) -> Option<i64> {
        self.expiry.iter().flatten().min().map(|time| time_left(*time, clock))
    }
}

fn time_left(expiry: ClusterTime, clock: ClusterTime) -> i64 {
    expiry.0.wrapping_sub(clock.0).cast_signed()
}

impl Contents {
    pub(super) fn of(store: &Store, slots: &SlotSet) -> Contents {
        let (space, mut items) = (store.databases().get(Database::default()), BTreeMap::new());
        let mut expired = BTreeSet::new();
        for (key, entry) in space.walk(Bound::Unbounded).filter(|(key, _)| slots.contains_key(key.as_bytes()))
        {
            let mut add = |field: Option<&[u8]>, value, field_expiry| {
                let item =
                    Item { value, expiry: [entry.expires_at(), field_expiry], revision: entry.revision() };
                if item.time_left(store.clock()).is_none_or(|left| left > 0) {
                    items.insert((key.to_key(), field.map(Key::new)), item);
                } else {
                    expired.insert(key.to_key());
                }
            };
            let Some(fields) = entry.collection::<Hash>() else {
                add(None, entry.to_object(), None);
                continue;
            };
            let expiring = entry.collection::<ExpiringHash>();
            for (field, value) in fields.iter() {
                add(
                    Some(&field),
                    Object::String(value.into()),
                    expiring.and_then(|it| it.expires_at(&field)),
                );
            }
        }
        Contents { items, expired, clock: store.clock(), revision: space.revision() }
    }

    /// Leaves out a key that was evicted, unless a copy still has a part of it.
    pub(super) fn excuse(&mut self, key: &Key, copy: &Contents) {
        if !copy.has(key) {
            self.items.retain(|(name, _), _| name != key);
            self.expired.remove(key);
        }
    }

    fn has(&self, key: &Key) -> bool {
        self.expired.contains(key) || self.items.keys().any(|(name, _)| name == key)
    }

    /// A key that is stored in only one of the two shards, expired or not.
    pub(super) fn unmatched<'a>(&'a self, copy: &'a Contents) -> Option<&'a Key> {
        let keys = |it: &'a Contents| it.items.keys().map(|(key, _)| key).chain(&it.expired);
        keys(self).chain(keys(copy)).find(|key| self.has(key) != copy.has(key))
    }

    /// How many items have an expiry time.
    pub(super) fn expiring(&self) -> usize {
        self.items.values().filter(|item| item.expiry != [None; 2]).count()
    }

    /// The first difference from the same slots in the same store, at the same time.
    pub(super) fn change_to(&self, later: &Contents) -> Option<String> {
        let is_equal = |one: &Item, other: &Item| one.value == other.value && one.expiry == other.expiry;
        self.items.keys().chain(later.items.keys()).find_map(|name| {
            let (one, other) = (self.items.get(name), later.items.get(name));
            let is_same = one.zip(other).is_some_and(|(one, other)| is_equal(one, other));
            (!is_same).then(|| format!("{name:?} was {one:?}, and is {other:?}"))
        })
    }

    /// Like [`Contents::loss_in`] before cluster version 7, where a move raises revisions and delays expiry.
    pub(super) fn loss_of_values(&self, copy: &Contents, gain_min: i64) -> Option<String> {
        self.items.keys().chain(copy.items.keys()).find_map(|name| {
            let (sealed, adopted) = (self.items.get(name), copy.items.get(name));
            let is_kept = match (sealed, adopted) {
                (Some(old), Some(new)) => {
                    old.value == new.value
                        && old.revision <= new.revision
                        && old.expiry.map(|it| it.is_some()) == new.expiry.map(|it| it.is_some())
                }
                (Some(old), None) => {
                    old.time_left(self.clock).is_some_and(|it| it.saturating_add(gain_min) <= 0)
                }
                (None, new) => new.is_some_and(|new| new.expiry != [None; 2]),
            };
            (!is_kept).then(|| format!("{name:?} was {sealed:?}, and is {adopted:?}"))
        })
    }

    /// The first difference from the copy in another shard, with the invariant that it violates. `gain` is by
    /// how many milliseconds a time to live may be longer there. `by_wall_clocks` is the difference of the
    /// two cluster times if all wall clocks are right, unless that has changed during the move.
    pub(super) fn loss_in(
        &self,
        copy: &Contents,
        gain: &RangeInclusive<i64>,
        by_wall_clocks: Option<i64>,
    ) -> Option<(&'static str, String)> {
        if copy.revision < self.revision {
            return Some(("M6", format!("the revision was {:?}, and is {:?}", self.revision, copy.revision)));
        }
        self.items.keys().chain(copy.items.keys()).find_map(|name| {
            let (sealed, adopted) = (self.items.get(name), copy.items.get(name));
            let id = match (sealed, adopted) {
                (Some(sealed), None) => match sealed.time_left(self.clock) {
                    Some(left) if left.saturating_add(*gain.start()) <= 0 => return None,
                    Some(_) => "M6",
                    None => "M3",
                },
                (Some(sealed), Some(adopted)) if sealed.value == adopted.value => {
                    let is_kept = |(old, new): (&Option<_>, Option<_>)| match (*old, new) {
                        (Some(old), Some(new)) => {
                            let drift = by_wall_clocks.map_or(0, |it| time_left(new, old).abs_diff(it));
                            gain.contains(&(time_left(new, copy.clock) - time_left(old, self.clock)))
                                && !(1..=SHARD_CLOCKS_MILLISECONDS_MAX).contains(&drift)
                        }
                        (old, new) => old == new,
                    };
                    if adopted.revision == sealed.revision
                        && sealed.expiry.iter().zip(adopted.expiry).all(is_kept)
                    {
                        return None;
                    }
                    "M6"
                }
                _ => "M3",
            };
            let (before, after) = (self.clock.0, copy.clock.0);
            Some((
                id,
                format!("{name:?} was {sealed:?} at {before}, and is {adopted:?} at {after} ({gain:?})"),
            ))
        })
    }
}
