//! Reads a hash without the fields that have expired, but are not deleted yet.

use quorate_store::{ClusterTime, ExpiringHash, Hash, Key, Keyspace, MapRef, Name, WrongType};

/// The fields of a hash that have not expired. There is at least one.
#[derive(Clone, Copy)]
pub(in crate::keyspace) struct LiveFields<'a> {
    /// All fields, including the expired ones.
    pub(in crate::keyspace) stored: MapRef<'a>,
    /// The expiry times and the clock, if some fields have expired.
    expired: Option<(&'a ExpiringHash, ClusterTime)>,
}

impl<'a> LiveFields<'a> {
    /// The fields of a key; `None` if it does not exist.
    #[inline]
    pub(in crate::keyspace) fn of(
        store: &'a Keyspace,
        key: &Key,
    ) -> Result<Option<LiveFields<'a>>, WrongType> {
        let Some(entry) = store.get(key) else { return Ok(None) };
        let expired = store.with_hidden_fields(entry).map(|hash| (hash, store.clock()));
        Ok(Some(LiveFields { stored: entry.collection::<Hash>().ok_or(WrongType)?, expired }))
    }

    pub(in crate::keyspace) fn len(self) -> usize {
        self.stored.len() - self.expired.map_or(0, |(hash, clock)| hash.count_expired(clock))
    }

    pub(in crate::keyspace) fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        self.stored.get(field).filter(|_| !self.has_expired(field))
    }

    pub(in crate::keyspace) fn iter(self) -> impl Iterator<Item = (Name<'a>, &'a [u8])> {
        self.stored.iter().filter(move |(field, _)| !self.has_expired(field))
    }

    /// The positions of the fields among the stored ones. `None` if no field has expired.
    pub(in crate::keyspace) fn positions(self) -> Option<Vec<usize>> {
        self.expired?;
        let fields = self.stored.iter().enumerate();
        Some(fields.filter(|(_, (field, _))| !self.has_expired(field)).map(|(at, _)| at).collect())
    }

    pub(in crate::keyspace) fn has_expired(self, field: &[u8]) -> bool {
        self.expired.is_some_and(|(hash, clock)| hash.has_expired(field, clock))
    }
}
