//! Keys as they were at one revision, for a client that copies them while they change.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use super::change::Change;
use super::{EtcdKeys, KeyRange, KeyValue, KeyVersion};
use crate::bytes::Bytes;
use crate::object::OrderedMap;

/// The approximate size of a key with its metadata, in bytes.
const KEY_BYTES: usize = 128;

/// The approximate size of a key's metadata in a map, in bytes.
const METADATA_BYTES: usize = 48;

/// The keys at a revision. Their values are in the store; only those that have changed since are kept here.
#[derive(Debug)]
pub struct KeysAtRevision {
    revision: u64,
    /// The keys that can be read.
    range: KeyRange,
    /// The keys with their encoded metadata. They share their memory with the store until it changes them.
    keys: OrderedMap,
    /// The first change of each key after the revision. It has the old value.
    changed: BTreeMap<Bytes, Arc<Change>>,
    /// The revisions and the sizes of those of these changes that share their memory with the history.
    shared: VecDeque<(u64, usize)>,
    /// The size of the other ones, in bytes.
    unshared_bytes: usize,
    /// The number of changes after which `keys` shares less memory with the store.
    change_count: usize,
    /// The revision up to which `changed` is complete.
    noted: u64,
    /// After [`KeysAtRevision::keep_only`]: the size of `keys`, which then shares no memory, in bytes.
    copied_bytes: Option<usize>,
}

impl KeysAtRevision {
    /// The present keys.
    pub fn new(etcd: &EtcdKeys) -> KeysAtRevision {
        KeysAtRevision::of_range(etcd, KeyRange::all(), etcd.revision)
    }

    /// The keys in a range at a revision. The history must contain all later changes.
    pub fn of_range(etcd: &EtcdKeys, range: KeyRange, revision: u64) -> KeysAtRevision {
        let mut new = KeysAtRevision {
            revision,
            range,
            keys: etcd.keys.clone(),
            changed: BTreeMap::new(),
            shared: VecDeque::new(),
            unshared_bytes: 0,
            change_count: 0,
            noted: etcd.revision,
            copied_bytes: None,
        };
        if revision < etcd.revision {
            new.undo_later_changes(etcd);
        }
        new
    }

    /// Gives the keys in the range the metadata that they had at the revision, and keeps their old values.
    fn undo_later_changes(&mut self, etcd: &EtcdKeys) {
        for change in etcd.history.first_changes(&self.range, self.revision).filter_map(|(_, change)| change)
        {
            self.change_count += 1;
            let Some(old) = &change.old else {
                self.keys.remove(&change.key);
                continue;
            };
            self.keys.insert(&change.key, &old.version.encode());
            self.shared.push_back((change.revision, change.size()));
            self.changed.insert(change.key.clone(), Arc::clone(change));
        }
        self.shared.make_contiguous().sort_unstable();
    }

    /// The revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.positions().len()
    }

    /// The positions of the keys in the order of all keys.
    pub fn positions(&self) -> Range<usize> {
        self.range.positions(&self.keys)
    }

    /// The approximate size of the old keys and values that the store no longer has, in bytes.
    pub fn size(&self) -> usize {
        self.unshared_bytes + self.copied_bytes.unwrap_or(self.change_count.min(self.keys.len()) * KEY_BYTES)
    }

    /// The approximate size of a copy of the keys at these positions, without their values, in bytes.
    pub fn size_of_copy(&self, positions: &[usize]) -> usize {
        positions.iter().map(|position| self.key(*position).0.len() + METADATA_BYTES).sum()
    }

    /// Copies the keys at these positions and forgets all others, whose changes then need no memory. Replaces
    /// the positions by the new ones.
    pub fn keep_only(&mut self, positions: &mut [usize]) {
        self.copied_bytes = Some(self.size_of_copy(positions));
        let mut ordered: Vec<&mut usize> = positions.iter_mut().collect();
        ordered.sort_unstable();
        let mut keys = OrderedMap::default();
        for position in ordered {
            let (key, version) = self.key(*position);
            *position = keys.len();
            keys.insert(key, &version.encode());
        }
        self.changed.retain(|key, _| keys.get(key).is_some());
        self.keys = keys;
        let first_shared = self.shared.front().map_or(u64::MAX, |(revision, _)| *revision);
        let sizes = self.changed.values().map(|change| (change.revision, change.size()));
        let (mut shared, unshared): (Vec<_>, Vec<_>) =
            sizes.partition(|(revision, _)| *revision >= first_shared);
        shared.sort_unstable();
        self.shared = shared.into();
        self.unshared_bytes = unshared.iter().map(|(_, bytes)| bytes).sum();
    }

    /// Keeps the old values of the keys that have changed since the last call. Must be called before
    /// [`KeysAtRevision::get`]. Returns `false` if the history no longer contains all these changes: then the
    /// old values are lost, and `get` must not be used.
    #[must_use]
    pub fn follow(&mut self, etcd: &EtcdKeys) -> bool {
        let compacted = etcd.history.compacted();
        if compacted > self.noted + 1 {
            return false;
        }
        self.note_changes(etcd);
        while let Some((_, bytes)) = self.shared.pop_front_if(|(revision, _)| *revision < compacted) {
            self.unshared_bytes += bytes;
        }
        true
    }

    /// Adds the changes after `noted` to `changed`.
    fn note_changes(&mut self, etcd: &EtcdKeys) {
        let changes = etcd.history.changes();
        let first = changes.partition_point(|change| change.revision <= self.noted);
        self.change_count += changes.len() - first;
        for change in changes.range(first..).filter(|change| self.range.contains(&change.key)) {
            let is_old = |old: &KeyValue| old.version.mod_revision <= self.revision;
            let is_kept = self.copied_bytes.is_none() || self.keys.get(&change.key).is_some();
            if is_kept && change.old.as_ref().is_some_and(is_old) && !self.changed.contains_key(&change.key) {
                self.shared.push_back((change.revision, change.size()));
                self.changed.insert(change.key.clone(), Arc::clone(change));
            }
        }
        self.noted = etcd.revision;
    }

    /// The key at a position, and its metadata.
    fn key(&self, position: usize) -> (&[u8], KeyVersion) {
        let (key, version) = self.keys.range(position..position + 1).next().expect("a valid position");
        (key, KeyVersion::decode(version))
    }

    /// The metadata of the key at one of the [`KeysAtRevision::positions`].
    pub fn version(&self, position: usize) -> KeyVersion {
        self.key(position).1
    }

    /// The key at one of the [`KeysAtRevision::positions`], its metadata and its value. `value` returns the
    /// present value of a key.
    pub fn find<'a, 'store: 'a>(
        &'a self,
        position: usize,
        value: impl Fn(&[u8]) -> &'store [u8],
    ) -> (&'a [u8], KeyVersion, &'a [u8]) {
        let (key, version) = self.key(position);
        match self.changed.get(&Bytes::from(key)).and_then(|change| change.old.as_ref()) {
            Some(old) => (key, version, &old.value),
            None => (key, version, value(key)),
        }
    }

    /// A copy of the result of [`KeysAtRevision::find`].
    pub fn get<'a>(&self, position: usize, value: impl Fn(&[u8]) -> &'a [u8]) -> KeyValue {
        let (key, version, value) = self.find(position, value);
        KeyValue { key: key.into(), value: value.into(), version }
    }
}
