//! Lets a snapshot and an undo keep old values with few copies, and counts these.

use super::{Expiry, Keyspace};
use crate::keys::entry::Entry;
use crate::snapshot::is_long_string;
use crate::transactions::old_parts::OldParts;
use crate::{ClusterTime, Database, Key, Object, Store};

impl Store {
    /// About the memory that only the snapshot in progress needs, in bytes: the old values of keys that were
    /// changed or deleted before it has reached them. It falls as blocks are taken, and differs among nodes.
    pub fn old_values_bytes(&self) -> usize {
        let snapshots = self.databases().spaces.iter().filter_map(|space| space.snapshot.as_ref());
        snapshots.map(|snapshot| snapshot.old_values_bytes()).sum()
    }

    /// Counts for the undo in [`Store::attempt`] that a command will copy up to this many bytes of a
    /// collection. What was copied before does not count again.
    pub fn count_copies(&mut self, database: Database, key: &Key, bytes: usize) {
        self.databases_mut().change(database, |space| {
            space.old_entries.save_shared(key, space.entries.get(key));
            space.old_entries.count_change(key, bytes);
        });
    }
}

impl Keyspace {
    /// Whether a script or a transaction is running that may still be undone.
    pub fn may_be_undone(&self) -> bool {
        self.old_entries.is_recording()
    }

    /// If the value of a key is a long string, makes its clones share its bytes.
    pub(crate) fn lend_string(&mut self, key: &Key) {
        if let Some(slot) = self.entries.find(key) {
            self.entries.slots.get_mut(slot).into_iter().for_each(lend);
        }
    }

    /// Gives a string its old bytes and its old expiry time, in place.
    pub(super) fn put_parts_back(&mut self, key: Key, parts: &OldParts, expires_at: Option<ClusterTime>) {
        // A snapshot has begun before these changes, so it does not need the bytes that are cut off.
        let ranges: Vec<_> = parts.latest_first().map(|(range, _)| range).collect();
        let restored = self.change_parts(key.clone(), &ranges, |string| {
            string.truncate(parts.length());
            for (range, part) in parts.latest_first() {
                string.write(range, |bytes| bytes.copy_from_slice(part));
            }
        });
        restored.expect("only strings have parts");
        if self.entries.get(&key).is_some_and(|entry| entry.expires_at() != expires_at) {
            self.set_expiry(key, expires_at.map_or(Expiry::Never, Expiry::At));
        }
    }
}

/// If an entry has a long string, makes its clones share its bytes.
pub(super) fn lend(entry: &mut Entry) {
    if is_long_string(entry.view())
        && let Object::String(bytes) = entry.value_mut()
    {
        bytes.lend();
    }
}
