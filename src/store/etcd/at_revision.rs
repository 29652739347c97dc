//! All keys as they were at one revision, for a client that copies them while they change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::history::Change;
use super::{EtcdKeys, KeyValue, KeyVersion};
use crate::store::bytes::Bytes;
use crate::store::object::OrderedMap;

/// The keys at a revision. Their values are in the store; only those that have changed since are kept here.
#[derive(Debug)]
pub struct KeysAtRevision {
    revision: u64,
    /// The keys with their encoded metadata, which share their memory with the store.
    keys: OrderedMap,
    /// The first change of each key after the revision. It has the old value.
    changed: BTreeMap<Bytes, Arc<Change>>,
    /// The size of these changes, in bytes.
    changed_bytes: usize,
    /// The revision up to which `changed` is complete.
    noted: u64,
}

impl KeysAtRevision {
    /// The present keys.
    pub fn new(etcd: &EtcdKeys) -> KeysAtRevision {
        KeysAtRevision {
            revision: etcd.revision,
            keys: etcd.keys.clone(),
            changed: BTreeMap::new(),
            changed_bytes: 0,
            noted: etcd.revision,
        }
    }

    /// The revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// The size of the old values, in bytes.
    pub fn size(&self) -> usize {
        self.changed_bytes
    }

    /// Keeps the old values of the keys that have changed since the last call. Must be called before
    /// [`KeysAtRevision::get`]. Returns `false` if the history no longer contains all these changes: then the
    /// old values are lost, and `get` must not be used.
    #[must_use]
    pub fn follow(&mut self, etcd: &EtcdKeys) -> bool {
        if etcd.history.compacted() > self.noted + 1 {
            return false;
        }
        let changes = etcd.history.changes();
        let first = changes.partition_point(|change| change.revision <= self.noted);
        for change in changes.range(first..) {
            let is_old = |old: &KeyValue| old.version.mod_revision <= self.revision;
            if change.old.as_ref().is_some_and(is_old) && !self.changed.contains_key(&change.key) {
                self.changed_bytes += change.size();
                self.changed.insert(change.key.clone(), Arc::clone(change));
            }
        }
        self.noted = etcd.revision;
        true
    }

    /// The key at this position in the order of the keys. `value` returns the present value of a key.
    pub fn get<'a>(&self, position: usize, value: impl Fn(&[u8]) -> &'a [u8]) -> KeyValue {
        let (key, version) = self.keys.range(position..position + 1).next().expect("a valid position");
        match self.changed.get(&Bytes::from(key)).and_then(|change| change.old.as_ref()) {
            Some(old) => old.clone(),
            None => {
                KeyValue { key: key.into(), value: value(key).into(), version: KeyVersion::decode(version) }
            }
        }
    }
}
