//! The keys of a snapshot.
//!
//! Before an entry changes, the keyspace passes it to [`KeySnapshot::save`]. If the entry is part of the
//! snapshot and the iteration has not reached it yet, it is written to the current block immediately. When
//! the iteration arrives there, it finds an entry with a higher revision, and skips it.
//!
//! Collections and long strings wait in [`KeptValues`] instead, where they share their memory with the values
//! in the store. A large collection is written in pieces.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use super::block::Block;
use super::iterator::Remaining;
use super::kept::{KeptValues, Unwritten, is_long_string};
use crate::hash_table::table::Table;
use crate::keys::entry::{EntryRef, Revision};
use crate::keys::extension::ExtensionSnapshot;
use crate::keys::key::{Key, KeyRef};
use crate::object::Removed;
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
    /// The memory of the entries in `old_table`, in bytes.
    old_table_bytes: usize,
    /// The size of `complete_blocks`, in bytes.
    complete_bytes: usize,
    /// Blocks that are full, and have not been returned yet.
    complete_blocks: VecDeque<Vec<u8>>,
    /// The current block of strings.
    strings: Block,
    /// The current block of collections.
    collections: Block,
    /// Collections and long strings that are not written completely yet.
    pub(crate) kept: KeptValues,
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
            old_table_bytes: 0,
            complete_bytes: 0,
            complete_blocks: VecDeque::new(),
            strings: Block::of_strings(database, bytes),
            collections: Block::of_collections(database, bytes),
            kept: KeptValues::default(),
            garbage: Removed::default(),
            extension,
            deleted,
        }
    }

    pub(crate) fn database(&self) -> Database {
        self.database
    }

    /// See [`Store::old_values_bytes`](crate::Store::old_values_bytes).
    pub(crate) fn old_values_bytes(&self) -> usize {
        self.complete_bytes + self.kept.bytes() + self.old_table_bytes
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

    /// Saves an entry that is about to change or to be removed. A long string should have been lent.
    pub(crate) fn save(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        if self.needs(key, entry) {
            if is_long_string(entry) { self.kept.push(key, entry) } else { self.write(key, entry) }
        }
    }

    /// Saves an entry whose value is about to be dropped.
    pub(crate) fn save_replaced(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        if self.needs(key, entry) {
            self.write(key, entry);
        }
        self.kept.set_removed(entry, true);
    }

    /// Takes over the table when all keys are deleted, with their memory in bytes. If that happens again, the
    /// new keys are not part of the snapshot.
    pub(crate) fn save_all(&mut self, entries: &mut Table, bytes: usize) {
        if self.old_table.is_none() && !matches!(self.remaining, Remaining::Nothing) {
            (self.old_table, self.old_table_bytes) = (Some(mem::take(entries)), bytes);
        }
    }

    /// The table that [`KeySnapshot::save_all`] has taken over, so that the keyspace can free it in steps
    /// when the snapshot ends.
    pub(crate) fn into_old_table(self) -> Option<Table> {
        self.old_table
    }

    /// The next block. `None`: the snapshot is complete.
    pub(crate) fn next_block(&mut self, entries: &Table) -> Option<Vec<u8>> {
        self.write_kept();
        if self.complete_blocks.is_empty() {
            match self.old_table.take() {
                Some(mut old_table) => {
                    let remaining_before = self.remaining.clone();
                    self.continue_iteration(&old_table);
                    // Only the snapshot needs the old table. So free the entries that were written just now.
                    if let (Some(from), Remaining::From(next)) = (remaining_before.start(), &self.remaining) {
                        let freed = old_table.range(from).take_while(|(key, _)| *key < next.view());
                        for (key, entry) in freed {
                            self.old_table_bytes -= entry.sizes(key).real;
                            self.kept.set_removed(entry, true);
                        }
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
        (self.complete_blocks.pop_front().inspect(|block| self.complete_bytes -= block.len()))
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
                if entry.is_collection() {
                    self.write_kept();
                }
            }
        }
        self.remaining = Remaining::Nothing;
    }

    /// Writes the kept values until a block is complete.
    fn write_kept(&mut self) {
        while self.complete_blocks.is_empty()
            && let Some(first) = self.kept.first()
        {
            let is_written = match first {
                Unwritten::String(key, entry, parts) => {
                    self.strings.add_old_string(key.view(), entry.view(), parts);
                    true
                }
                Unwritten::Collection(collection) => {
                    self.collections.add_piece(collection);
                    collection.is_complete()
                }
            };
            self.finish_full_blocks();
            if is_written && let Some(Unwritten::Collection(collection)) = self.kept.pop() {
                self.garbage.append(collection.garbage());
            }
        }
    }

    /// Replaces each current block that is full by an empty one.
    fn finish_full_blocks(&mut self) {
        let (database, bytes) = (self.database, self.bytes);
        let mut finish = |current: &mut Block, new: fn(Database, usize) -> Block| {
            if !current.has_room()
                && let Some(block) = mem::replace(current, new(database, bytes)).finish()
            {
                self.complete_bytes += block.len();
                self.complete_blocks.push_back(block);
            }
        };
        finish(&mut self.strings, Block::of_strings);
        finish(&mut self.collections, Block::of_collections);
    }

    /// For a snapshot that is canceled: drops the values that are not written completely. `take_garbage` then
    /// returns the memory of the collections.
    pub(crate) fn drop_kept(&mut self) {
        while let Some(unwritten) = self.kept.pop() {
            if let Unwritten::Collection(collection) = unwritten {
                self.garbage.append(collection.garbage());
            }
        }
    }

    /// Returns the memory that the snapshot does not need any more.
    pub(crate) fn take_garbage(&mut self) -> Removed {
        mem::take(&mut self.garbage)
    }

    /// Adds a string to the current block, or queues a collection, which is written in pieces.
    fn write(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        let Some(value) = entry.string() else { return self.kept.push(key, entry) };
        if !self.strings.add_string(key, value, entry) {
            self.finish_full_blocks();
        }
    }
}
