//! The keys of a snapshot.
//!
//! Before an entry changes, the keyspace passes it to [`KeySnapshot::save`]. If the entry is part of the
//! snapshot and the iteration has not reached it yet, it is written to the current block immediately. When
//! the iteration arrives there, it finds an entry with a higher revision, and skips it.
//!
//! A large collection is written in pieces. Until all are written, the snapshot has a copy, which shares its
//! memory with the collection in the store.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use super::block::{Block, PartialCollection};
use super::iterator::Remaining;
use crate::entry::{EntryRef, Revision};
use crate::extension::ExtensionSnapshot;
use crate::key::{Key, KeyRef};
use crate::object::Removed;
use crate::table::Table;
use crate::types::Database;

/// Iterates over the keys as they were at a certain revision.
#[derive(Clone, Debug)]
pub(crate) struct KeySnapshot {
    /// The number of the database when the snapshot began.
    database: Database,
    /// The latest revision when the snapshot began. Entries with a higher revision are not part of the
    /// snapshot.
    revision: Revision,
    /// The keys that have arrived from another shard since, with revisions that are not higher.
    arrived: BTreeSet<Key>,
    /// The size of a block, in bytes.
    bytes: usize,
    /// The keys that the iteration has not reached yet.
    remaining: Remaining<Key>,
    /// The old table, if all keys have been deleted since the snapshot began.
    old_table: Option<Table>,
    /// Blocks that are full, and have not been returned yet.
    complete_blocks: VecDeque<Vec<u8>>,
    /// The current block of strings.
    strings: Block,
    /// The current block of collections.
    collections: Block,
    /// Collections that are not written completely yet.
    incomplete_collections: VecDeque<PartialCollection>,
    /// The memory of collections that are written completely. If such a collection was deleted meanwhile, the
    /// snapshot had the last copy.
    garbage: Removed,
    /// The extension of the database, if it has one.
    extension: Option<Box<dyn ExtensionSnapshot>>,
    /// A block about deleted keys, if there were any.
    deleted: Option<Vec<u8>>,
}

impl KeySnapshot {
    /// Starts a snapshot of all entries up to `revision`, in blocks of about `bytes` bytes. The
    /// `extension` and the encoded block in `deleted` follow the keys.
    pub(crate) fn new(
        database: Database,
        revision: Revision,
        bytes: usize,
        extension: Option<Box<dyn ExtensionSnapshot>>,
        deleted: Option<Vec<u8>>,
    ) -> KeySnapshot {
        KeySnapshot {
            database,
            revision,
            arrived: BTreeSet::new(),
            bytes,
            remaining: Remaining::Everything,
            old_table: None,
            complete_blocks: VecDeque::new(),
            strings: Block::of_strings(database, bytes),
            collections: Block::of_collections(database, bytes),
            incomplete_collections: VecDeque::new(),
            garbage: Removed::default(),
            extension,
            deleted,
        }
    }

    pub(crate) fn database(&self) -> Database {
        self.database
    }

    /// Whether an entry is part of the snapshot, and has not been written yet.
    pub(crate) fn needs(&self, key: KeyRef<'_>, entry: EntryRef<'_>) -> bool {
        let is_ahead = || match &self.remaining {
            Remaining::Everything => true,
            Remaining::From(next) => key >= next.view(),
            Remaining::Nothing => false,
        };
        self.includes(key, entry) && is_ahead() && self.old_table.is_none()
    }

    /// Whether an entry existed when the snapshot began.
    fn includes(&self, key: KeyRef<'_>, entry: EntryRef<'_>) -> bool {
        entry.revision() <= self.revision
            && (self.arrived.is_empty() || !self.arrived.contains(&key.to_key()))
    }

    /// Leaves out a new entry that has kept its revision from another shard.
    pub(crate) fn exclude(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        if self.needs(key, entry) {
            self.arrived.insert(key.to_key());
        }
    }

    /// Saves an entry that is about to change or to be deleted.
    pub(crate) fn save(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        if self.needs(key, entry) {
            self.write(key, entry);
        }
    }

    /// Takes over the table when all keys are deleted. If that happens again, the new keys are not part of
    /// the snapshot.
    pub(crate) fn save_all(&mut self, entries: &mut Table) {
        if self.old_table.is_none() && !matches!(self.remaining, Remaining::Nothing) {
            self.old_table = Some(mem::take(entries));
        }
    }

    /// The table that [`KeySnapshot::save_all`] has taken over, so that the keyspace can free it in steps
    /// when the snapshot ends.
    pub(crate) fn into_old_table(self) -> Option<Table> {
        self.old_table
    }

    /// The next block. `None`: the snapshot is complete.
    pub(crate) fn next_block(&mut self, entries: &Table) -> Option<Vec<u8>> {
        self.continue_collections();
        if self.complete_blocks.is_empty() {
            match self.old_table.take() {
                Some(mut old_table) => {
                    let remaining_before = self.remaining.clone();
                    self.continue_iteration(&old_table);
                    // Only the snapshot needs the old table. So free the entries that were written just now.
                    if let (Some(from), Remaining::From(next)) = (remaining_before.start(), &self.remaining) {
                        old_table.free(from, next);
                    }
                    self.old_table = Some(old_table);
                }
                None => self.continue_iteration(entries),
            }
        }
        // Without a complete block, the iteration has ended: the last two blocks and the metadata follow.
        let strings = &mut self.strings;
        let collections = &mut self.collections;
        let (database, bytes) = (self.database, self.bytes);
        (self.complete_blocks.pop_front())
            .or_else(|| mem::replace(strings, Block::of_strings(database, bytes)).finish())
            .or_else(|| mem::replace(collections, Block::of_collections(database, bytes)).finish())
            .or_else(|| Block::of_extension(self.extension.as_deref_mut()?, bytes))
            .or_else(|| self.deleted.take())
    }

    /// Continues the iteration until a block is complete.
    fn continue_iteration(&mut self, entries: &Table) {
        let Some(from) = self.remaining.start() else { return };
        for (key, entry) in entries.scan(from) {
            if !self.complete_blocks.is_empty() {
                self.remaining = Remaining::From(key.to_key());
                return;
            }
            if self.includes(key, entry) {
                self.write(key, entry);
                self.continue_collections();
            }
        }
        self.remaining = Remaining::Nothing;
    }

    /// Writes the queued collections until a block is complete.
    fn continue_collections(&mut self) {
        while self.complete_blocks.is_empty()
            && let Some(mut collection) = self.incomplete_collections.pop_front()
        {
            if !self.collections.add_piece(&mut collection) {
                let block =
                    mem::replace(&mut self.collections, Block::of_collections(self.database, self.bytes));
                self.complete_blocks.extend(block.finish());
            }
            if collection.is_complete() {
                self.garbage.append(collection.garbage());
            } else {
                self.incomplete_collections.push_front(collection);
            }
        }
    }

    /// For a snapshot that is canceled: drops the collections that are not written completely. `take_garbage`
    /// then returns their memory.
    pub(crate) fn cancel_collections(&mut self) {
        self.incomplete_collections
            .drain(..)
            .for_each(|collection| self.garbage.append(collection.garbage()));
    }

    /// Returns the memory that the snapshot does not need any more.
    pub(crate) fn take_garbage(&mut self) -> Removed {
        mem::take(&mut self.garbage)
    }

    /// Adds a string to the current block, or queues a collection, which is written in pieces.
    fn write(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        let Some(value) = entry.string() else {
            self.incomplete_collections.push_back(PartialCollection::new(key.to_key(), entry.to_entry(key)));
            return;
        };
        if !self.strings.add_string(key, value, entry) {
            let block = mem::replace(&mut self.strings, Block::of_strings(self.database, self.bytes));
            self.complete_blocks.extend(block.finish());
        }
    }
}
