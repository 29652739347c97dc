//! What the etcd API needs to know about keys: revisions, versions, leases, and the latest changes.
//!
//! The keys of the etcd API are the strings of database 15 (`Database::ETCD`), so Redis clients can read
//! and change them, too. Nothing here exists until the first request of an etcd client
//! ([`Keyspace::enable_etcd`](super::Keyspace::enable_etcd)). So other databases, and clusters that do not
//! use the API, pay nothing for it.
//!
//! All terms are those of etcd:
//!
//! * The **revision** of the store is 1 at first, and increases by 1 with every command that changes a key,
//!   however many keys it changes. It is not the [`Revision`](super::Revision) that WATCH compares.
//! * A key has a [`KeyVersion`]: the revisions at which it was created and last changed, the number of
//!   changes since it was created, and its lease.
//! * When a **lease** ends, its keys are deleted, at one revision. Most renewals of leases are not in the log
//!   (see `renewals`).
//! * The **history** has the latest changes. A watch can begin at any revision in it, on any node, because
//!   the history is part of the replicated state.
//!
//! The keyspace reports each key before it changes (`EtcdKeys::note`). When a command is complete,
//! `EtcdKeys::record` compares the reported keys with their new values. So what a command does to a key
//! is one change, even if it deletes the key and creates it again, like EXPIRE.
//!
//! The history shares the values of etcd clients with the store ([`Bytes::shared`]). Copies would double the
//! memory, and after a compaction leave gaps between the values, which the system cannot use.
//!
//! # Known limitations
//!
//! * While a command deletes many keys, their old values take memory until it is complete.

mod at_revision;
mod change;
mod change_index;
mod cluster;
mod history;
mod keyspace;
mod leases;
mod lost_changes;
mod renewals;
mod shared_values;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

pub use at_revision::KeysAtRevision;
pub use change::Change;
use history::History;
pub(crate) use keyspace::load;
pub use leases::{Lease, LeaseId, Leases};
use lost_changes::LostChanges;
use quorate_base::work;
pub use renewals::{LoggedRenewals, Renewals};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::bytes::Bytes;
use super::object::OrderedMap;
use super::types::ClusterTime;
use super::version::ClusterVersion;
use crate::Rule;
use crate::keys::key::Key;

/// Maximum number of keys whose revisions are read to find out whether a range has lost a change.
const CHECKED_KEYS_MAX: usize = 1_024;

/// The metadata of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyVersion {
    /// The revision at which the key was created.
    pub create_revision: u64,
    /// The revision of the last change.
    pub mod_revision: u64,
    /// The number of changes since the key was created; 1 after its creation.
    pub version: u64,
    /// The lease that the key belongs to, if any.
    pub lease: Option<LeaseId>,
}

/// A key with its value and metadata.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The metadata.
    pub version: KeyVersion,
}

/// Consecutive keys, in the order of their bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    pub start: Bytes,
    /// Where the range ends.
    pub end: RangeEnd,
}

/// The end of a [`KeyRange`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RangeEnd {
    /// After the first key.
    Single,
    /// Before this key.
    Before(Bytes),
    /// After the last key of the database.
    Unbounded,
}

impl KeyRange {
    /// The total length of the keys at its start and end, in bytes.
    pub fn size(&self) -> usize {
        let end = if let RangeEnd::Before(end) = &self.end { end.len() } else { 0 };
        self.start.len() + end
    }

    /// All keys.
    pub fn all() -> KeyRange {
        KeyRange { start: Bytes::default(), end: RangeEnd::Unbounded }
    }

    /// A single key.
    pub fn single(key: Bytes) -> KeyRange {
        KeyRange { start: key, end: RangeEnd::Single }
    }

    /// The positions of its keys in a map.
    fn positions(&self, keys: &OrderedMap) -> Range<usize> {
        let (start, has_start) = keys.find(&self.start);
        let end = match &self.end {
            RangeEnd::Single => start + usize::from(has_start),
            RangeEnd::Before(end) => keys.position(end).max(start),
            RangeEnd::Unbounded => keys.len(),
        };
        start..end
    }

    /// Its first key and its end, for the function `range` of ordered collections.
    pub fn bounds(&self) -> (Bound<&Bytes>, Bound<&Bytes>) {
        let end = match &self.end {
            RangeEnd::Single => Bound::Included(&self.start),
            RangeEnd::Before(end) => Bound::Excluded(end.max(&self.start)),
            RangeEnd::Unbounded => Bound::Unbounded,
        };
        (Bound::Included(&self.start), end)
    }

    /// Whether it includes a key.
    pub fn contains(&self, key: &[u8]) -> bool {
        work::count_visit();
        match &self.end {
            RangeEnd::Single => *self.start == *key,
            RangeEnd::Before(end) => *self.start <= *key && *key < **end,
            RangeEnd::Unbounded => *self.start <= *key,
        }
    }
}

/// What the etcd API needs to know about the keys of a database.
#[derive(Clone, Debug)]
pub struct EtcdKeys {
    /// The revision of the latest complete command.
    revision: u64,
    /// Whether the command in progress has changed a key. Its changes have the next revision.
    has_changes: bool,
    /// The keys with their encoded metadata.
    keys: OrderedMap,
    leases: Leases,
    /// The keys of each lease.
    leased: BTreeSet<(LeaseId, Bytes)>,
    history: History,
    /// The keys that have changed since the last call of [`EtcdKeys::record`], as they were before.
    /// `None`: the key did not exist.
    noted: BTreeMap<Bytes, Option<KeyValue>>,
}

impl EtcdKeys {
    /// The metadata for a database with these keys. They all get revision 1.
    pub(super) fn new<'a>(keys: impl Iterator<Item = &'a [u8]>) -> EtcdKeys {
        let mut new = EtcdKeys::with_revision(1);
        let version = KeyVersion { create_revision: 1, mod_revision: 1, version: 1, lease: None };
        keys.for_each(|key| new.keys.insert(key, &version.encode()));
        new
    }

    /// The metadata of an empty database at this revision.
    fn with_revision(revision: u64) -> EtcdKeys {
        EtcdKeys {
            revision,
            has_changes: false,
            keys: OrderedMap::default(),
            leases: Leases::default(),
            leased: BTreeSet::new(),
            history: History::default(),
            noted: BTreeMap::new(),
        }
    }

    /// Continues at a higher revision, without a history.
    pub(super) fn continue_at(&mut self, revision: u64) {
        (self.revision, self.history) = (revision, History::default());
        self.history.set_compacted(revision);
    }

    /// The revision of the store, which includes the changes that the command in progress has made.
    pub fn revision(&self) -> u64 {
        self.revision + u64::from(self.has_changes)
    }

    /// The metadata of a key.
    pub fn version(&self, key: &[u8]) -> Option<KeyVersion> {
        self.keys.get(key).map(KeyVersion::decode)
    }

    /// The number of keys.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The keys in a range.
    pub fn range(&self, range: &KeyRange) -> impl ExactSizeIterator<Item = (&[u8], KeyVersion)> {
        self.keys.range(range.positions(&self.keys)).map(|(key, version)| (key, KeyVersion::decode(version)))
    }

    /// The keys in a range as they were at a revision, each with its old value if it has changed since. The
    /// history must contain all later changes.
    pub fn range_at(
        &self,
        range: &KeyRange,
        revision: u64,
    ) -> impl Iterator<Item = (&[u8], KeyVersion, Option<&[u8]>)> {
        let present = self.range(range).map(|(key, version)| (key, Some((key, version, None))));
        let changed = self.history.first_changes(range, revision).map(|(key, change)| {
            let old = change.map(|change| change.old.as_ref());
            (key, old.map(|old| old.map(|old| (key, old.version, Some(&*old.value)))))
        });
        let (mut present, mut changed) = (present.peekable(), changed.peekable());
        let merged = std::iter::from_fn(move || {
            work::count_visit();
            let next_key = present.peek().map(|(key, _)| *key);
            let Some((key, old)) = changed.next_if(|(key, _)| next_key.is_none_or(|next| *key <= next))
            else {
                return present.next().map(|(_, found)| found);
            };
            let found = present.next_if(|(next, _)| *next == key).and_then(|(_, found)| found);
            Some(old.unwrap_or(found))
        });
        merged.flatten()
    }

    /// The number of keys that [`EtcdKeys::range_at`] returns.
    pub fn count_at(&self, range: &KeyRange, revision: u64) -> usize {
        if range.end == RangeEnd::Single {
            return self.range_at(range, revision).count();
        }
        self.range(range).len().saturating_add_signed(-self.history.growth(range, revision))
    }

    /// The latest changes.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Whether the history may lack a change of a key in a range, from a revision on.
    pub fn may_have_lost(&self, range: &KeyRange, revision: u64) -> bool {
        let compacted = self.history.compacted();
        if revision >= compacted {
            return false;
        }
        let losses = self.history.lost().of(range);
        if losses.change < revision {
            return false;
        }
        // These may be the losses of similar keys. The keys at the start of the history show all lost puts.
        let mut keys = self.range_at(range, compacted - 1).peekable();
        let has_all_keys = range.end == RangeEnd::Single && keys.peek().is_some();
        losses.deletion >= revision && !has_all_keys
            || keys
                .enumerate()
                .any(|(at, (_, key, _))| key.mod_revision >= revision || at == CHECKED_KEYS_MAX)
    }

    /// Deletes the changes before a revision. Then the keys can no longer be read as they were before it.
    pub fn compact(&mut self, revision: u64) {
        self.history.compact(revision);
    }

    /// Deletes the oldest revisions while the history has more than this size, in bytes.
    pub(super) fn trim_history(&mut self, bytes_max: usize) {
        self.history.trim(bytes_max);
    }

    /// The leases.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Creates a lease, or starts its time again.
    pub fn renew_lease(&mut self, id: LeaseId, seconds: u64, clock: ClusterTime) {
        self.leases.renew(id, seconds, clock);
    }

    /// Renews leases as if the requests had arrived at the given times. Ignores leases that do not exist, or
    /// already last longer.
    pub fn renew_leases(&mut self, renewals: LoggedRenewals) {
        let renewals = match renewals {
            LoggedRenewals::All(time) => self.leases.ids().map(|id| (id, time)).collect(),
            LoggedRenewals::Some(renewals) => renewals,
        };
        for (id, time) in renewals {
            let lease = self.leases.get(id).filter(|lease| lease.expires_at < lease.end_after(time));
            if let Some(lease) = lease {
                self.leases.renew(id, lease.seconds, time);
            }
        }
    }

    /// The keys of a lease, in order.
    pub fn keys_of(&self, lease: LeaseId) -> impl Iterator<Item = &Bytes> {
        self.keys_of_from(lease, Bytes::default())
    }

    /// The keys of a lease that are not lower than `first`, in order.
    pub fn keys_of_from(&self, lease: LeaseId, first: Bytes) -> impl Iterator<Item = &Bytes> {
        self.leased.range((lease, first)..).take_while(move |(other, _)| *other == lease).map(|(_, key)| key)
    }

    /// Removes a lease. Returns its keys, which must be deleted.
    fn take_lease(&mut self, id: LeaseId) -> Vec<Key> {
        self.leases.remove(id);
        self.keys_of(id).map(|key| Key::new(key)).collect()
    }

    /// Remembers the old value of a key until [`EtcdKeys::record`] is called. Must be called with every
    /// change of the key; only the first call counts. `old` is the string before the change, if there was
    /// one.
    pub(super) fn note(&mut self, key: &[u8], old: impl FnOnce() -> Option<Bytes>) {
        // `None` if the key did not exist.
        let version = self.version(key);
        self.noted.entry(Bytes::from(key)).or_insert_with_key(|key| {
            let version = version?;
            Some(KeyValue { key: key.clone(), value: old().unwrap_or_default(), version })
        });
    }

    /// Forgets the calls of [`EtcdKeys::note`], because the changes are undone. So the keys keep their
    /// revisions and leases.
    pub(super) fn forget_noted(&mut self) {
        self.noted.clear();
    }

    /// Adds the changes of all keys that were passed to [`EtcdKeys::note`] to the history, in the order of
    /// the keys. `value` returns the present string of a key. If these keys still exist, they belong to
    /// `lease` from now on.
    pub(super) fn record(&mut self, lease: Option<LeaseId>, value: impl Fn(&[u8]) -> Option<Bytes>) {
        for (key, old) in std::mem::take(&mut self.noted) {
            let new = value(&key);
            if old.is_none() && new.is_none() {
                // The command has created the key and deleted it again.
                continue;
            }
            self.has_changes = true;
            let (revision, old_version) = (self.revision(), old.as_ref().map(|old| old.version));
            if let Some(old_lease) = old_version.and_then(|version| version.lease) {
                self.leased.remove(&(old_lease, key.clone()));
            }
            let new = new.map(|value| {
                let version = KeyVersion {
                    create_revision: old_version.map_or(revision, |old_version| old_version.create_revision),
                    mod_revision: revision,
                    version: old_version.map_or(0, |old_version| old_version.version) + 1,
                    lease,
                };
                self.keys.insert(&key, &version.encode());
                if let Some(lease) = lease {
                    self.leased.insert((lease, key.clone()));
                }
                KeyValue { key: key.clone(), value, version }
            });
            if new.is_none() {
                self.keys.remove(&key);
            }
            self.history.push(Change { revision, key, new, old });
        }
    }

    /// Ends a command: its changes, if there are any, are a new revision. `bytes_max` replaces the limits
    /// of the history.
    fn end_command(&mut self, clock: ClusterTime, version: ClusterVersion, bytes_max: Option<usize>) {
        if std::mem::take(&mut self.has_changes) {
            self.revision += 1;
            if version.has(Rule::EtcdRevisionTimes) {
                self.history.note_time(clock, self.revision);
            }
            if version.has(Rule::LostEtcdChanges) && !self.history.are_losses_replicated() {
                let compacted = self.history.compacted();
                self.history.replicate_losses(compacted, LostChanges::all_before(compacted));
            }
            // Only after a change: the setting may be new, and nodes need not agree on other calls.
            match bytes_max {
                Some(bytes_max) => self.history.trim(bytes_max),
                None => self.history.enforce_limits(),
            }
        }
    }

    /// A digest of all metadata. It is updated with every change, so this call is cheap.
    pub(super) fn digest(&self) -> u64 {
        let parts = [self.revision, self.keys.digest(), self.leases.digest(), self.history.digest()];
        xxh3_64_with_seed(parts.map(u64::to_le_bytes).as_flattened(), 0)
    }
}

/// The digest covers everything but the noted keys. Between two commands there are none.
impl PartialEq for EtcdKeys {
    fn eq(&self, other: &EtcdKeys) -> bool {
        self.digest() == other.digest() && self.leased == other.leased
    }
}

impl Eq for EtcdKeys {}

impl KeyVersion {
    /// Encodes the metadata as four numbers. A lease with id 0 stands for no lease.
    fn encode(self) -> [u8; 32] {
        let lease = self.lease.map_or(0, |lease| lease.0.cast_unsigned());
        let numbers = [self.create_revision, self.mod_revision, self.version, lease].map(u64::to_le_bytes);
        numbers.as_flattened().try_into().expect("four numbers")
    }

    /// Decodes the result of [`KeyVersion::encode`].
    fn decode(bytes: &[u8]) -> KeyVersion {
        let (numbers, _) = bytes.as_chunks::<8>();
        let number = |index: usize| numbers.get(index).map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let lease = Some(LeaseId(number(3).cast_signed())).filter(|lease| lease.0 != 0);
        let (create_revision, mod_revision, version) = (number(0), number(1), number(2));
        KeyVersion { create_revision, mod_revision, version, lease }
    }
}
