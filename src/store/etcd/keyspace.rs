//! Connects the metadata of the etcd API with the keys of its database.

use std::any::Any;

use quorate_base::codec;

use super::snapshot::{EtcdSnapshot, Part};
use super::{EtcdKeys, KeyVersion, LeaseId};
use crate::hash_table::table::Table;
use crate::keys::entry::{EntryRef, RESTORED_MIN};
use crate::keys::extension::{Extension, ExtensionSnapshot};
use crate::metadata::settings::Settings;
use crate::{Bytes, ClusterTime, ClusterVersion, Key, Keyspace, Object, Rule};

/// The value of an entry as the etcd API sees it, which only has strings.
fn string(entry: Option<EntryRef<'_>>) -> Option<Bytes> {
    let string = entry.filter(|entry| !entry.is_collection())?;
    if let Object::String(bytes) = string.to_object() { Some(bytes) } else { None }
}

/// Creates the metadata from its first block in a snapshot.
pub(crate) fn load(block: &[u8]) -> Option<Box<dyn Extension>> {
    Some(Box::new(EtcdKeys::of_first(&codec::decode(block).ok()?)?))
}

impl Extension for EtcdKeys {
    fn before_change(&mut self, key: &Key, old: Option<EntryRef<'_>>) {
        self.note(key.as_bytes(), || string(old));
    }

    fn forget_changes(&mut self) {
        self.forget_noted();
    }

    /// All changes of a command are one revision.
    fn end_command(
        &mut self,
        entries: &Table,
        clock: ClusterTime,
        version: ClusterVersion,
        settings: &Settings,
    ) {
        self.record(None, |key| string(entries.get(&Key::new(key))));
        EtcdKeys::end_command(self, clock, version, settings.etcd_history_bytes_max());
    }

    fn next_expiry(&self) -> Option<ClusterTime> {
        self.leases.first().map(|(end, _)| end)
    }

    fn expire_next(&mut self) -> Vec<Key> {
        self.leases.first().map(|(_, id)| self.take_lease(id)).unwrap_or_default()
    }

    fn digest(&self) -> u64 {
        EtcdKeys::digest(self)
    }

    fn snapshot(&self) -> Box<dyn ExtensionSnapshot> {
        Box::new(EtcdKeys::snapshot(self))
    }

    fn restore(&mut self, block: &[u8], entries: &mut Table) -> Option<()> {
        EtcdKeys::restore(self, codec::decode(block).ok()?, entries)
    }

    fn duplicate(&self) -> Box<dyn Extension> {
        Box::new(self.clone())
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl ExtensionSnapshot for EtcdSnapshot {
    fn write_next(&mut self, bytes_max: usize, block: &mut Vec<u8>) -> Option<()> {
        self.next_part(bytes_max).map(|part| codec::encode_into(&part, block))
    }

    fn duplicate(&self) -> Box<dyn ExtensionSnapshot> {
        Box::new(self.clone())
    }
}

fn metadata(extension: &mut Option<Box<dyn Extension>>) -> Option<&mut EtcdKeys> {
    (extension.as_deref_mut()? as &mut dyn Any).downcast_mut()
}

impl Keyspace {
    /// What the etcd API needs to know about the keys. `None` if it was never used with this database.
    pub fn etcd(&self) -> Option<&EtcdKeys> {
        (self.extension.as_deref()? as &dyn Any).downcast_ref()
    }

    /// Like [`Keyspace::etcd`], to change leases or to delete old changes.
    pub fn etcd_mut(&mut self) -> Option<&mut EtcdKeys> {
        metadata(&mut self.extension)
    }

    /// From now on, records what the etcd API needs to know about the keys. The first call takes time
    /// proportional to the number of keys.
    pub fn enable_etcd(&mut self) {
        if self.extension.is_none() {
            let strings = self.entries.iter().filter(|(_, entry)| !entry.is_collection());
            let mut etcd = EtcdKeys::new(strings.map(|(key, _)| key.as_bytes()));
            // The data can be from a backup that is older than the first use of the API in its cluster.
            if self.version().has(Rule::RestoredEtcdRevisions) && self.revision().0 >= RESTORED_MIN {
                etcd.continue_at(self.revision().0);
            }
            self.extension = Some(Box::new(etcd));
        }
    }

    /// Like [`Keyspace::enable_etcd`], with the metadata of another server. `keys` must be all keys of this
    /// database. `leases`: each with its duration in seconds, which begins now.
    pub fn adopt_etcd(
        &mut self,
        revision: u64,
        keys: Vec<(Bytes, KeyVersion)>,
        leases: impl IntoIterator<Item = (LeaseId, u64)>,
    ) {
        let mut etcd = EtcdKeys::with_revision(revision);
        leases.into_iter().for_each(|(id, seconds)| etcd.renew_lease(id, seconds, self.clock()));
        etcd.restore(Part::Keys(keys), &mut self.entries).expect("keys are valid at any position");
        self.extension = Some(Box::new(etcd));
    }

    /// Adds the changes since the previous call of this function to the history for the etcd API. From now
    /// on, the keys that were written belong to `lease`, or to no lease if it is `None`.
    pub fn record_etcd_changes(&mut self, lease: Option<LeaseId>) {
        if let Some(etcd) = metadata(&mut self.extension) {
            etcd.record(lease, |key| string(self.entries.get(&Key::new(key))));
        }
    }

    /// Deletes a lease with its keys.
    pub fn end_lease(&mut self, id: LeaseId) {
        let keys = self.etcd_mut().map(|etcd| etcd.take_lease(id)).unwrap_or_default();
        keys.iter().for_each(|key| drop(self.take(key)));
        self.record_etcd_changes(None);
    }

    /// The size of the keys and of the old values in their history, in bytes.
    pub fn etcd_size(&self) -> usize {
        self.memory() + self.etcd().map_or(0, |etcd| etcd.history.old_bytes())
    }

    /// The hash for the hash requests of the etcd maintenance API. It covers all entries, and is equal on all
    /// nodes that have executed the same commands. Leases do not count: their renewals have no revision.
    pub fn etcd_hash(&self) -> u32 {
        u32::try_from(self.digest >> 32).expect("32 bits")
    }
}
