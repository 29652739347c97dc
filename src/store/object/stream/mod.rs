//! A stream: entries in the order of their ids, and consumer groups that read them.
//!
//! The entries are packed in blocks (`block`), which are the elements of a tree. The groups with their
//! consumers and pending entries are the records of a second tree (`groups`). So changes and lookups take
//! logarithmic time, and copies share their memory.
//!
//! Unlike other collections, a stream still exists when it is empty: it continues its ids, and keeps its
//! groups.
//!
//! # Known limitations
//!
//! * Deleting a consumer takes time proportional to the number of its pending entries.

use std::borrow::Cow;
use std::fmt;

use quorate_base::codec;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::packed::{Element, Packed};
use super::tree::{Removed, Tree, TreeRange};

mod block;
mod edits;
mod groups;
mod lag;
mod producers;
mod references;
#[cfg(test)]
mod tests;

pub use block::{BLOCK_ENTRIES, StreamEntry};
use block::{Block, new_block};
pub use groups::{Consumer, Group, GroupEditor, Groups, Pending};
pub use lag::EntryCounter;
pub use producers::Deduplication;
pub use references::References;

/// The size of an encoded id, in bytes.
const ID_BYTES: usize = 16;

/// The id of an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct StreamId {
    /// Usually the time when the entry was added, in milliseconds since 1970.
    pub milliseconds: u64,
    /// Distinguishes entries of the same millisecond.
    pub number: u64,
}

impl StreamId {
    /// Lower than the id of any entry.
    pub const MIN: StreamId = StreamId { milliseconds: 0, number: 0 };
    /// The highest id.
    pub const MAX: StreamId = StreamId { milliseconds: u64::MAX, number: u64::MAX };

    /// The next higher id.
    pub fn next(self) -> Option<StreamId> {
        let StreamId { milliseconds, number } = self;
        match number.checked_add(1) {
            Some(number) => Some(StreamId { milliseconds, number }),
            None => Some(StreamId { milliseconds: milliseconds.checked_add(1)?, number: 0 }),
        }
    }

    /// The next lower id.
    pub fn previous(self) -> Option<StreamId> {
        let StreamId { milliseconds, number } = self;
        match number.checked_sub(1) {
            Some(number) => Some(StreamId { milliseconds, number }),
            None => Some(StreamId { milliseconds: milliseconds.checked_sub(1)?, number: u64::MAX }),
        }
    }

    /// Encodes the id as bytes with the same order.
    fn to_bytes(self) -> [u8; ID_BYTES] {
        (u128::from(self.milliseconds) << 64 | u128::from(self.number)).to_be_bytes()
    }

    fn of_bytes(bytes: [u8; ID_BYTES]) -> StreamId {
        let [milliseconds, number] =
            [0, 8].map(|at| u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes")));
        StreamId { milliseconds, number }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.milliseconds, self.number)
    }
}

/// A stream.
#[derive(Clone, Default, Debug)]
pub struct Stream {
    /// The entries. Each element is a block.
    blocks: Tree,
    groups: Groups,
    totals: Totals,
    /// The sum of the digests of all blocks.
    digest: u64,
}

/// Numbers about all entries that a stream has and had.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Totals {
    /// The number of entries.
    len: u64,
    /// New entries must have a higher id.
    pub last_id: StreamId,
    /// The highest id of an entry that was deleted with XDEL.
    pub max_deleted_id: StreamId,
    /// The number of entries that were ever added.
    pub added: u64,
}

/// Which entries are trimmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Excess {
    /// The oldest ones, if there are more than this number.
    Beyond(usize),
    /// Those with a lower id.
    Below(StreamId),
}

impl Stream {
    /// The number of entries.
    #[expect(clippy::len_without_is_empty, reason = "an empty stream exists like others")]
    pub fn len(&self) -> usize {
        usize::try_from(self.totals.len).expect("they are in memory")
    }

    /// Numbers about all entries.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The number of blocks in which the entries are stored.
    pub fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// The consumer groups.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The id of the first entry.
    pub fn first_id(&self) -> Option<StreamId> {
        self.range(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id)
    }

    /// The entry with this id.
    pub fn get(&self, id: StreamId) -> Option<StreamEntry<'_>> {
        self.range(id, id).next()
    }

    /// The entries between two ids, which are included, in ascending order.
    pub fn range(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = StreamEntry<'_>> {
        let start = self.block_of(from);
        let entries = (start..self.blocks.len()).map(|at| self.block(at)).flat_map(|block| block.entries());
        entries.skip_while(move |entry| entry.id < from).take_while(move |entry| entry.id <= to)
    }

    /// Like [`Stream::range`], in descending order.
    pub fn range_back(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = StreamEntry<'_>> {
        let end = if self.blocks.len() == 0 { 0 } else { self.block_of(to) + 1 };
        let entries = (0..end).rev().flat_map(|at| {
            let entries: Vec<StreamEntry<'_>> = self.block(at).entries().collect();
            entries.into_iter().rev()
        });
        entries.skip_while(move |entry| entry.id > to).take_while(move |entry| entry.id >= from)
    }

    /// The position of the last block that begins with this id or a lower one; 0 if there is none.
    fn block_of(&self, id: StreamId) -> usize {
        let (place, found) = self.blocks.find(&id.to_bytes());
        if found.is_some() { place.at } else { place.at.saturating_sub(1) }
    }

    fn block(&self, at: usize) -> Block<'_> {
        to_block(self.blocks.locate(at).1)
    }

    /// Adds an entry. `fields` are names and values, alternately.
    ///
    /// # Panics
    ///
    /// If the id is not higher than the last one.
    pub fn add(&mut self, id: StreamId, fields: &[&[u8]]) {
        self.add_with_limit(id, fields, BLOCK_ENTRIES);
    }

    /// Like [`Stream::add`], with this value of the setting `stream-node-max-entries`.
    ///
    /// # Panics
    ///
    /// If the id is not higher than the last one.
    pub fn add_with_limit(&mut self, id: StreamId, fields: &[&[u8]], block_entries_max: u64) {
        assert!(id > self.totals.last_id && !fields.is_empty());
        let last = self.blocks.len().checked_sub(1).map(|at| (at, self.block(at)));
        match last.and_then(|(at, block)| Some((at, block.with_entry(id, fields, block_entries_max)?))) {
            Some((at, extended)) => self.replace_block(at, Some(&extended)),
            None => {
                let (key, value) = (id.to_bytes(), new_block(id, fields));
                let new = Element { key: &key, value: &value };
                self.digest = self.digest.wrapping_add(to_block(new).digest());
                self.blocks.insert(self.blocks.len(), new);
            }
        }
        self.totals.len += 1;
        self.totals.added += 1;
        self.totals.last_id = id;
    }

    /// Replaces a block, or removes it if `new` is `None`. The key of the block stays the same.
    fn replace_block(&mut self, at: usize, new: Option<&[u8]>) {
        let (place, old) = self.blocks.locate(at);
        self.digest = self.digest.wrapping_sub(to_block(old).digest());
        let key: [u8; ID_BYTES] = old.key.try_into().expect("the key is an id");
        match new {
            Some(value) => {
                let new = Element { key: &key, value };
                self.digest = self.digest.wrapping_add(to_block(new).digest());
                self.blocks.replace(place, new);
            }
            None => self.blocks.remove(place),
        }
    }

    /// Deletes an entry. Returns whether it existed.
    pub fn remove(&mut self, id: StreamId) -> bool {
        if self.get(id).is_none() {
            return false;
        }
        let at = self.block_of(id);
        self.remove_from_block(at, |entry| entry == id);
        self.totals.max_deleted_id = self.totals.max_deleted_id.max(id);
        true
    }

    /// Removes some entries of a block. Returns their number.
    fn remove_from_block(&mut self, at: usize, is_removed: impl FnMut(StreamId) -> bool) -> usize {
        let (rest, removed) = self.block(at).without(is_removed);
        if removed > 0 {
            self.replace_block(at, rest.as_deref());
            self.totals.len -= removed as u64;
        }
        removed
    }

    /// Removes the oldest entries. With `is_exact`, removes all that are in excess; otherwise only whole
    /// blocks, and at most `count_max` entries.
    pub fn trim(&mut self, excess: Excess, is_exact: bool, count_max: usize) -> Removed {
        let (mut whole, mut count, mut digest) = (0, 0, 0u64);
        for block in self.blocks.range(0..self.blocks.len()).map(to_block) {
            let is_whole = match excess {
                Excess::Beyond(len_max) => self.len() - count >= len_max.saturating_add(block.len()),
                Excess::Below(id) => block.last() < id,
            };
            if !is_whole || count + block.len() > count_max {
                break;
            }
            whole += 1;
            count += block.len();
            digest = digest.wrapping_add(block.digest());
        }
        let mut removed = self.blocks.remove_range(0..whole);
        self.digest = self.digest.wrapping_sub(digest);
        self.totals.len -= count as u64;
        if is_exact && self.blocks.len() > 0 {
            let mut rest = match excess {
                Excess::Beyond(len_max) => self.len().saturating_sub(len_max),
                Excess::Below(_) => usize::MAX,
            };
            count += self.remove_from_block(0, |id| {
                let is_removed = rest > 0 && !matches!(excess, Excess::Below(first) if id >= first);
                rest = if is_removed { rest - 1 } else { 0 };
                is_removed
            });
        }
        removed.count = count;
        removed
    }

    /// Sets the last id, and the other totals if they are given, like XSETID. Does not check them against the
    /// entries.
    pub fn set_last_id(&mut self, last_id: StreamId, added: Option<u64>, max_deleted_id: Option<StreamId>) {
        let Totals { len, max_deleted_id: old_deleted_id, added: old_added, .. } = self.totals;
        let (added, max_deleted_id) = (added.unwrap_or(old_added), max_deleted_id.unwrap_or(old_deleted_id));
        self.totals = Totals { len, last_id, max_deleted_id, added };
    }

    /// Creates a consumer group. Returns whether its name was free.
    pub fn create_group(&mut self, name: &[u8], last_id: StreamId, entries_read: Option<u64>) -> bool {
        self.groups.create(name, last_id, entries_read)
    }

    /// Deletes a consumer group. `None` if it does not exist.
    pub fn destroy_group(&mut self, name: &[u8]) -> Option<Removed> {
        self.groups.destroy(name)
    }

    /// Changes a consumer group. `None` if it does not exist.
    pub fn change_group<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut GroupEditor<'_>) -> R,
    ) -> Option<R> {
        self.groups.change(name, change)
    }

    /// The size of its elements, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.blocks.bytes() + self.groups.tree().bytes()
    }

    pub(super) fn digest(&self) -> u64 {
        let Totals { len, last_id, max_deleted_id, added } = self.totals;
        let ids = [last_id, max_deleted_id].map(StreamId::to_bytes);
        let numbers = [len, added, self.groups.digest()].map(u64::to_le_bytes);
        let seed = xxh3_64_with_seed(ids.as_flattened(), self.digest);
        xxh3_64_with_seed(numbers.as_flattened(), seed)
    }

    /// The nodes of both trees, to free them in steps after the stream was dropped.
    pub(super) fn garbage(&self) -> Removed {
        let mut garbage = self.blocks.garbage();
        garbage.append(self.groups.tree().garbage());
        garbage
    }
}

/// A snapshot contains a stream as the leaves of both trees. An element with the totals and the number of the
/// records of groups comes first.
impl Stream {
    /// The number of elements in a snapshot.
    pub(super) fn packed_len(&self) -> usize {
        1 + self.groups.tree().len() + self.blocks.len()
    }

    /// For a snapshot: the whole leaf that contains position `at`, and the position after the leaf. Position
    /// 0 is the element with the totals. The records of the groups follow, and then the blocks.
    pub(super) fn packed_at(&self, at: usize) -> (Cow<'_, [u8]>, usize) {
        let (groups, records) = (self.groups.tree(), self.groups.tree().len());
        if at == 0 {
            let value = codec::encode(&(records as u64, self.totals));
            let mut packed = Vec::new();
            Element { key: &[], value: &value }.append_to(&mut packed);
            return (Cow::Owned(packed), 1);
        }
        let (tree, before) = if at <= records { (groups, 1) } else { (&self.blocks, 1 + records) };
        let (packed, after) = tree.packed_at(at - before);
        (packed, before + after)
    }

    /// Restores a stream from a snapshot. `None` if it is not valid.
    pub(super) fn of_leaves(leaves: Vec<Packed>) -> Option<Stream> {
        let mut leaves = leaves.into_iter();
        let head = leaves.next()?;
        let head =
            head.elements().next().filter(|element| element.packed_bytes() == head.as_bytes().len())?;
        let (records, totals): (u64, Totals) = codec::decode(head.value).ok()?;
        let mut rest = usize::try_from(records).ok()?;
        let mut groups = Vec::new();
        while rest > 0 {
            let leaf = leaves.next()?;
            rest = rest.checked_sub(leaf.elements().count())?;
            groups.push(leaf);
        }
        Stream::of_parts(Tree::of_leaves(leaves.collect()), Groups::of_tree(Tree::of_leaves(groups))?, totals)
    }

    /// The trees of the blocks and of the groups.
    pub(super) fn trees(&self) -> [&Tree; 2] {
        [&self.blocks, self.groups.tree()]
    }

    /// The same trees, to move them in memory.
    pub(super) fn trees_mut(&mut self) -> (&mut Tree, &mut Tree) {
        (&mut self.blocks, &mut self.groups.tree)
    }

    /// `None` if the blocks are not valid, or do not match the totals.
    fn of_parts(blocks: Tree, groups: Groups, totals: Totals) -> Option<Stream> {
        let mut stream = Stream { blocks, groups, totals, digest: 0 };
        let (mut last, mut len, mut digest) = (StreamId::MIN, 0, 0u64);
        for element in stream.blocks.range(0..stream.blocks.len()) {
            let block = Block::read(element)?;
            let is_after_last = block.first() > last && block.len() > 0;
            last = block.check().filter(|_| is_after_last)?;
            len += block.len() as u64;
            digest = digest.wrapping_add(block.digest());
        }
        stream.digest = digest;
        (len == totals.len && last <= totals.last_id).then_some(stream)
    }
}

impl PartialEq for Stream {
    fn eq(&self, other: &Stream) -> bool {
        fn elements(tree: &Tree) -> TreeRange<'_> {
            tree.range(0..tree.len())
        }
        self.totals == other.totals
            && self.digest() == other.digest()
            && elements(&self.blocks).eq(elements(&other.blocks))
            && elements(self.groups.tree()).eq(elements(other.groups.tree()))
    }
}

impl Eq for Stream {}

fn to_block(element: Element<'_>) -> Block<'_> {
    Block::read(element).expect("blocks are checked when a snapshot is loaded")
}
