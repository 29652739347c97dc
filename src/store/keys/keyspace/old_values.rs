//! Lets a snapshot and an undo keep old values with few copies.

use super::{Expiry, Keyspace};
use crate::keys::entry::Entry;
use crate::snapshot::is_long_string;
use crate::transactions::old_parts::OldParts;
use crate::{ClusterTime, Key, Object};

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
