//! The keys of a table that expire, ordered by their expiry times and then by key.
//!
//! For most keys, the index has only the time and the hash, and the table has the key. So that this key is
//! found quickly, the index has a copy of a key if another one with the same hash exists when it is added.

use std::collections::BTreeSet;
use std::iter;

use super::dense_set::DenseSet;
use crate::hash_table::table::Table;
use crate::keys::key::{Key, KeyRef};
use crate::types::ClusterTime;

/// The halves of a time, and a hash. Unlike a pair with a `u64`, this has no padding.
type TimeAndHash = (u32, u32, u32);

fn encode(time: ClusterTime, hash: u32) -> TimeAndHash {
    #[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
    ((time.0 >> 32) as u32, time.0 as u32, hash)
}

fn time_of((high, low, _): &TimeAndHash) -> ClusterTime {
    ClusterTime(u64::from(*high) << 32 | u64::from(*low))
}

/// An index of expiry times.
#[derive(Clone, Default, Debug)]
pub(crate) struct Expirations {
    hashes: DenseSet<TimeAndHash>,
    keys: BTreeSet<(ClusterTime, Key)>,
    /// The sum of all times.
    sum: u128,
}

impl Expirations {
    pub(crate) fn len(&self) -> usize {
        self.hashes.len() + self.keys.len()
    }

    /// The earliest time.
    pub(crate) fn first_time(&self) -> Option<ClusterTime> {
        self.hashes.first().map(time_of).into_iter().chain(self.keys.first().map(|(time, _)| *time)).min()
    }

    /// The latest time.
    pub(crate) fn last_time(&self) -> Option<ClusterTime> {
        self.hashes.last().map(time_of).max(self.keys.last().map(|(time, _)| *time))
    }

    /// The average of all times; 0 if there are none.
    pub(crate) fn average_time(&self) -> ClusterTime {
        ClusterTime(u64::try_from(self.sum.checked_div(self.len() as u128).unwrap_or(0)).unwrap_or(u64::MAX))
    }

    /// The number of keys that have expired. Takes time proportional to it.
    pub(crate) fn count_expired(&self, clock: ClusterTime) -> usize {
        self.hashes.iter_from(TimeAndHash::default()).take_while(|it| time_of(it) <= clock).count()
            + self.keys.iter().take_while(|(time, _)| *time <= clock).count()
    }

    /// Must be called after the expiry time of a key has changed from `old` to `new` in the table.
    #[inline]
    pub(crate) fn update(
        &mut self,
        key: &Key,
        old: Option<ClusterTime>,
        new: Option<ClusterTime>,
        table: &Table,
    ) {
        if old != new {
            self.replace(key, old, new, table);
        }
    }

    fn replace(&mut self, key: &Key, old: Option<ClusterTime>, new: Option<ClusterTime>, table: &Table) {
        if let Some(old) = old {
            self.sum -= u128::from(old.0);
            if self.has_copy(old, key.view()) {
                self.keys.remove(&(old, key.clone()));
            } else {
                self.hashes.remove(encode(old, key.hash()));
            }
        }
        if let Some(new) = new {
            self.sum += u128::from(new.0);
            if table.is_shared(key.hash()) {
                self.keys.insert((new, key.clone()));
            } else {
                self.hashes.insert(encode(new, key.hash()));
            }
        }
    }

    fn has_copy(&self, time: ClusterTime, key: KeyRef<'_>) -> bool {
        // A search for the hash needs no allocation for a long key.
        let next = self.keys.range((time, Key::first_of(key.hash()))..).next();
        next.is_some_and(|(_, next)| next.hash() == key.hash()) && self.keys.contains(&(time, key.to_key()))
    }

    /// The keys that expire at this time or later, in order.
    pub(crate) fn iter_from<'a>(
        &'a self,
        start: ClusterTime,
        table: &'a Table,
    ) -> impl Iterator<Item = (ClusterTime, KeyRef<'a>)> {
        let look_up = move |listed: &TimeAndHash| {
            let time = time_of(listed);
            let mut keys = table.with_hash(listed.2);
            let found =
                keys.find(|(key, entry)| entry.expires_at() == Some(time) && !self.has_copy(time, *key));
            (time, found.expect("the table has all keys of the index").0)
        };
        let mut hashes = self.hashes.iter_from(encode(start, 0)).map(look_up).peekable();
        let mut keys =
            self.keys.range((start, Key::first_of(0))..).map(|(time, key)| (*time, key.view())).peekable();
        iter::from_fn(move || {
            keys.next_if(|key| hashes.peek().is_none_or(|other| key < other)).or_else(|| hashes.next())
        })
    }

    /// For the index of a deleted table: frees the memory of about `count` keys of each kind.
    pub(crate) fn free(&mut self, count: usize) {
        self.hashes.free(count);
        (0..count).for_each(|_| drop(self.keys.pop_first()));
    }
}

/// To free the index of the hashes with fields that expire in steps. It has copies of all keys.
impl From<BTreeSet<(ClusterTime, Key)>> for Expirations {
    fn from(keys: BTreeSet<(ClusterTime, Key)>) -> Expirations {
        Expirations { keys, ..Expirations::default() }
    }
}
