//! Counts the memory of the old values that a snapshot and an undo keep, in all databases.

use crate::{Database, Key, Store};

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
