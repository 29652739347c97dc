//! Frees the memory of deleted databases and large collections in steps.
//!
//! FLUSHALL can delete millions of keys, and DEL a list with millions of elements. Freeing all of them at
//! once can take longer than an election timeout. So their memory is kept here, and each turn of the node
//! frees a part of it.
//!
//! # Known limitations
//!
//! * The metadata of the etcd API are still freed at once.

use quorate_search::Content;

use crate::expiry::expirations::Expirations;
use crate::hash_table::record::StoredValue;
use crate::hash_table::table::Table;
use crate::keys::entry::EntryRef;
use crate::object::Removed;

/// The number of buckets, with about ten keys each, that are freed in a turn. That takes about 0.1 ms.
pub(crate) const FREED_PER_TURN: usize = 256;

/// The number of buckets that are freed together with one inner node of a collection, which has up to 32
/// leaves. So both take about as long.
const BUCKETS_PER_NODE: usize = 8;

/// The number of records and postings of a search index that are freed together with one bucket.
const RECORDS_PER_BUCKET: usize = 8;

/// A bucket with its entries, or the leaves that are freed with it, usually need more memory than this.
const BUCKET_BYTES_MIN: usize = 256;

/// Memory that is not used any more.
#[derive(Clone, Debug, Default)]
pub(crate) struct Garbage {
    /// Deleted tables.
    tables: Vec<Table>,
    /// Indexes of expiry times.
    expirations: Vec<Expirations>,
    /// Search indexes.
    indexes: Vec<Content>,
    /// The elements of large collections.
    elements: Removed,
    /// The size of the last collection that was stored as a whole since there was no garbage, in bytes.
    stored_bytes: usize,
}

impl Garbage {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
            && self.expirations.is_empty()
            && self.indexes.is_empty()
            && self.elements.is_free()
    }

    /// Adds a table. A small one is freed at once.
    pub(crate) fn add_table(&mut self, mut table: Table) {
        if !table.free_some(FREED_PER_TURN, &mut self.elements) {
            self.tables.push(table);
        }
    }

    /// Adds an index of expiry times. A small one is freed at once.
    pub(crate) fn add_expirations(&mut self, expirations: Expirations) {
        if expirations.len() > FREED_PER_TURN {
            self.expirations.push(expirations);
        }
    }

    /// Adds a search index. A small one is freed at once.
    pub(crate) fn add_index(&mut self, mut content: Content) {
        if !content.free_some(RECORDS_PER_BUCKET * FREED_PER_TURN) {
            self.indexes.push(content);
        }
    }

    /// Frees all search indexes at once.
    pub(crate) fn free_indexes(&mut self) {
        self.indexes.clear();
    }

    /// Adds elements of a collection.
    pub(crate) fn add_elements(&mut self, elements: Removed) {
        if !elements.is_free() {
            self.elements.append(elements);
        }
    }

    /// Adds the elements of a value that is about to be dropped, if it is a large collection.
    #[inline]
    pub(crate) fn add_value(&mut self, entry: EntryRef<'_>) {
        if let StoredValue::Object(value) = entry.stored()
            && value.is_collection()
        {
            self.add_elements(value.garbage());
        }
    }

    /// Frees about as much garbage as a collection has just grown, in bytes, or more. So garbage does not
    /// accumulate when collections are filled and deleted again and again.
    pub(crate) fn free_for(&mut self, bytes: usize) {
        if bytes > 0 {
            self.free(bytes.div_ceil(BUCKET_BYTES_MIN));
        }
    }

    /// Like [`Garbage::free_for`], for a collection that is stored as a whole. The work is delayed until the
    /// next one is stored, because turns have usually done it by then.
    pub(crate) fn free_for_stored(&mut self, bytes: usize) {
        self.free_for(self.stored_bytes);
        self.stored_bytes = bytes;
    }

    /// Takes over the memory of a keyspace that is not used any more.
    pub(crate) fn append(&mut self, mut other: Garbage) {
        self.tables.append(&mut other.tables);
        self.expirations.append(&mut other.expirations);
        self.indexes.append(&mut other.indexes);
        self.elements.append(other.elements);
    }

    /// Frees up to `count` buckets, up to `count` elements of an index of expiry times, and elements of
    /// collections that take as long.
    pub(crate) fn free(&mut self, count: usize) {
        if !self.is_empty() {
            self.free_last(count);
        }
    }

    /// The part of [`Garbage::free`] that is only needed if there is garbage. It is not inlined.
    fn free_last(&mut self, count: usize) {
        self.tables.pop_if(|table| table.free_some(count, &mut self.elements));
        if let Some(expirations) = self.expirations.last_mut() {
            expirations.free(count);
        }
        self.expirations.pop_if(|expirations| expirations.len() == 0);
        self.indexes.pop_if(|content| content.free_some(RECORDS_PER_BUCKET * count));
        self.elements.free(count.div_ceil(BUCKETS_PER_NODE));
        if self.is_empty() {
            self.stored_bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{ClusterTime, Database, Databases, Expiry, Key, Keyspace, List};

    const KEYS: u64 = 12_000;

    /// Writes many keys that expire at different times.
    fn fill(databases: &mut Databases) {
        for number in 0..KEYS {
            let (key, expiry) = (Key::from(&*number.to_string()), Expiry::At(ClusterTime(1 + number)));
            databases.change(Database::default(), |space| space.put(key, "v".into(), expiry));
        }
    }

    /// The number of turns until everything is freed.
    fn turns(databases: &mut Databases) -> usize {
        (0..).take_while(|_| databases.free_garbage()).count()
    }

    #[test]
    fn deleted_databases_are_freed_in_steps() {
        let mut databases = Databases::default();
        fill(&mut databases);
        assert_eq!(turns(&mut databases), 0);
        databases.clear();
        assert_eq!((databases.entries(), databases.memory()), (0, 0));
        assert!((20..50).contains(&turns(&mut databases)), "12,000 expiry times, 256 in a turn");
        fill(&mut databases);
        let mut new = Databases::default();
        new.take_over(&mut databases);
        assert!((20..50).contains(&turns(&mut new)), "a snapshot has replaced the databases");
    }

    #[test]
    fn the_old_keys_of_a_snapshot_are_freed_in_steps() {
        for is_cancelled in [false, true] {
            let mut databases = Databases::default();
            fill(&mut databases);
            databases.begin_snapshot(1 << 20);
            databases.clear();
            turns(&mut databases);
            if is_cancelled {
                databases.cancel_snapshot();
            } else {
                while databases.next_snapshot_block().is_some() {}
            }
            assert!(turns(&mut databases) > 2);
        }
    }

    /// A list with 40,000 values of 100 bytes.
    fn with_list() -> Databases {
        let mut databases = Databases::default();
        databases
            .change(Database::default(), |space| {
                space.change(&Key::from("k"), |list: &mut List| {
                    (0..40_000).for_each(|at| list.insert(at, &[7; 100]));
                })
            })
            .expect("a new list");
        databases
    }

    #[test]
    fn large_collections_are_freed_in_steps() {
        type Deletion = (&'static str, fn(&mut Keyspace));
        let deletions: [Deletion; 4] = [
            ("deleted", |space| drop(space.take(&Key::from("k")))),
            ("replaced", |space| space.put(Key::from("k"), "v".into(), Expiry::Never)),
            ("deleted with all keys", Keyspace::clear),
            ("made shorter", |space| {
                let removed = space.change(&Key::from("k"), |list: &mut List| list.keep(0..30));
                assert_eq!(space.discard(removed.expect("a list")), 39_970);
            }),
        ];
        for (what, delete) in deletions {
            let mut databases = with_list();
            databases.change(Database::default(), delete);
            assert!(turns(&mut databases) > 2, "{what}");
            for is_cancelled in [false, true] {
                let mut databases = with_list();
                databases.begin_snapshot(1 << 20);
                databases.next_snapshot_block().expect("the list needs several blocks");
                databases.change(Database::default(), delete);
                // The snapshot still needs the list.
                turns(&mut databases);
                if is_cancelled {
                    databases.cancel_snapshot();
                } else {
                    while databases.next_snapshot_block().is_some() {}
                }
                assert!(turns(&mut databases) > 2, "{what} during a snapshot");
            }
        }
    }

    #[test]
    fn a_growing_list_frees_the_memory_of_a_deleted_one() {
        let mut databases = with_list();
        databases.change(Database::default(), |space| drop(space.take(&Key::from("k"))));
        databases.take_over(&mut with_list());
        assert!(databases.free_garbage());
        for at in 0..80_000 {
            databases
                .change(Database::default(), |space| {
                    space.change(&Key::from("l"), |list: &mut List| list.insert(at, &[7; 100]))
                })
                .expect("a list");
        }
        assert!(!databases.free_garbage());
    }

    #[test]
    fn new_keys_free_the_memory_of_deleted_ones() {
        let mut databases = Databases::default();
        for _ in 0..3 {
            fill(&mut databases);
            assert!(!databases.free_garbage(), "writing the keys has freed the deleted ones");
            databases.change(Database::default(), Keyspace::clear);
        }
    }
}
