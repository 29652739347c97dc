//! Counts the hashes whose fields have all expired, so that DBSIZE does not have to visit them.

use std::collections::BTreeMap;

use crate::keys::entry::EntryRef;
use crate::object::ExpiringHash;
use crate::types::ClusterTime;

/// The time in which a stored hash is missing only because of its fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct HashEnd {
    last_field: ClusterTime,
    /// From then on, it counts as an expired key.
    key: Option<ClusterTime>,
}

impl HashEnd {
    /// `None` unless the entry is a hash whose fields all expire before its key.
    #[inline]
    pub(crate) fn of(entry: EntryRef<'_>) -> Option<HashEnd> {
        entry.next_field_expiry()?;
        let (last_field, key) = (entry.collection::<ExpiringHash>()?.last_expiry()?, entry.expires_at());
        key.is_none_or(|key| last_field < key).then_some(HashEnd { last_field, key })
    }
}

/// By how much the number of such hashes changes at each time.
#[derive(Clone, Debug, Default)]
pub(crate) struct HashEnds(BTreeMap<ClusterTime, isize>);

impl HashEnds {
    /// Must be called when an entry is added, changed or removed.
    #[inline]
    pub(crate) fn update(&mut self, old: Option<HashEnd>, new: Option<HashEnd>) {
        if old != new {
            old.into_iter().for_each(|end| self.add(end, -1));
            new.into_iter().for_each(|end| self.add(end, 1));
        }
    }

    /// The number of hashes whose fields have all expired, but whose keys have not.
    pub(crate) fn count(&self, clock: ClusterTime) -> usize {
        let count: isize = self.0.range(..=clock).map(|(_, change)| change).sum();
        usize::try_from(count).expect("each decrease follows its increase")
    }

    fn add(&mut self, end: HashEnd, count: isize) {
        for (time, change) in std::iter::once((end.last_field, count)).chain(end.key.map(|key| (key, -count)))
        {
            let sum = self.0.entry(time).or_default();
            *sum += change;
            if *sum == 0 {
                self.0.remove(&time);
            }
        }
    }
}
