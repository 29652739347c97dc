//! Lets the history and the keys share their values again after a snapshot, which has a copy for each use.

use super::{Change, EtcdKeys, KeyValue};
use crate::hash_table::table::Table;
use crate::keys::entry::Entry;
use crate::{Bytes, Key, Object};

impl EtcdKeys {
    /// Adds a change from a snapshot. `entries` has the keys, which precede it there.
    pub(super) fn restore_change(&mut self, mut change: Change, entries: &mut Table) {
        if let Some(old) = &mut change.old
            && let Some(previous) = self.history.last_value(&change.key).filter(|value| **value == old.value)
        {
            old.value = previous.clone();
        }
        if let Some(new) = &mut change.new {
            new.value = Bytes::shared(&new.value);
            if self.version(&new.key) == Some(new.version) {
                share_with_key(new, entries);
            }
        }
        self.history.push(change);
    }
}

/// Replaces the value of a key by an equal one that is shared.
fn share_with_key(KeyValue { key, value, .. }: &KeyValue, entries: &mut Table) {
    let key = Key::new(key);
    let Some(slot) = entries.find(&key).filter(|_| value.is_shared()) else { return };
    let old = entries.at(slot);
    if old.string().is_some_and(|bytes| *bytes == **value) {
        let entry = Entry::new(&key, Object::String(value.clone()), old.expires_at(), old.revision());
        entries.replace(&key, slot, entry);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::{Bytes, Database, Expiry, Key, Keyspace, Object, Restorer, Store};

    #[test]
    fn each_value_exists_once_after_a_snapshot() {
        let mut store = Store::latest();
        store.databases_mut().change(Database::ETCD, Keyspace::enable_etcd);
        for (number, length) in (0..30).zip([100, 5_000, (1 << 20) + 1].into_iter().cycle()) {
            let (key, value) =
                (Key::new(&[number % 3]), Object::String(Bytes::shared(&vec![number; length])));
            store.databases_mut().change(Database::ETCD, |space| space.put(key, value, Expiry::Never));
        }
        store.begin_snapshot(1_000);
        let mut restorer = Restorer::new();
        while let Some(block) = store.next_snapshot_block() {
            restorer.add_block(&block).unwrap();
        }
        let restored = restorer.finish().unwrap();
        assert!(restored == store && restored.digest() == store.digest());
        let space = restored.databases().get(Database::ETCD);
        let changes = space.etcd().unwrap().history().since(0);
        let of_history = changes.flat_map(|it| it.new.iter().chain(&it.old)).map(|it| it.value.as_ptr());
        let of_keys = (0..3).map(|number| space.string(&Key::new(&[number])).unwrap().unwrap().as_ptr());
        assert_eq!(of_history.chain(of_keys).collect::<BTreeSet<_>>().len(), 30);
    }
}
