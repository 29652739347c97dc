//! The memory for the entries of a table, in no particular order.
//!
//! [Records](super::record) of the same size lie next to each other in chunks, so they need neither an
//! allocation nor a pointer of their own. All other entries are stored whole, in chunks of another kind.
//!
//! When an entry is removed, the last one of its size takes its slot. So the chunks stay full, and the memory
//! of deleted keys returns to the allocator, in whatever order they are deleted.

use std::mem;

use super::lent_lists::LentLists;
use super::record::{NewRecord, RECORD_BYTES_MIN, Record, class_of, overwrite_string};
use crate::bytes::Bytes;
use crate::keys::entry::{Entry, EntryRef, Revision, digest_of_string};
use crate::keys::key::{Key, KeyRef};
use crate::object::Removed;
use crate::types::ClusterTime;

/// The size of a chunk of records, in bytes. The allocator puts nine of them into 512 KiB, but only seven of
/// 64 KiB.
const CHUNK_BYTES: usize = 56 << 10;

/// The number of bits in a [`Slot`] that select a record in its chunk.
const RECORD_BITS: u32 = (CHUNK_BYTES / RECORD_BYTES_MIN).next_power_of_two().ilog2();

/// This bit is set in the [`Slot`] of a whole entry.
const WHOLE: u32 = 1 << 31;

/// Maximum number of chunks of records, which is enough for 28 GiB. Further entries are stored whole.
const CHUNKS_MAX: usize = (WHOLE >> RECORD_BITS) as usize;

/// The number of whole entries in a chunk.
const WHOLE_PER_CHUNK: usize = CHUNK_BYTES / size_of::<(Key, Entry)>();

/// This many slots of each size may stay empty. So nothing is moved while keys come and go, or grow.
const HOLES_MAX: usize = 16;

/// The number of buckets that take as long to free as one chunk of records.
const BUCKETS_PER_CHUNK: usize = 32;

/// About the number of entries in a bucket.
const ENTRIES_PER_BUCKET: usize = 10;

/// Where an entry is stored.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Slot(u32);

/// The two kinds of slots.
enum Location {
    /// The number of the chunk, and the position in it.
    Record(usize, usize),
    /// The position among all whole entries.
    Whole(usize),
}

impl Slot {
    fn of_record(chunk: usize, at: usize) -> Slot {
        Slot(u32::try_from(chunk << RECORD_BITS | at).expect("the number of chunks is limited"))
    }

    fn of_whole(at: usize) -> Slot {
        Slot(WHOLE | i32::try_from(at).expect("there are fewer entries than hashes").cast_unsigned())
    }

    /// Whether the entry is stored whole.
    pub(crate) fn is_whole(self) -> bool {
        self.0 & WHOLE != 0
    }

    #[inline]
    fn location(self) -> Location {
        let number = (self.0 & !WHOLE) as usize;
        if self.is_whole() {
            Location::Whole(number)
        } else {
            Location::Record(number >> RECORD_BITS, number % (1 << RECORD_BITS))
        }
    }
}

/// Records of one size.
#[derive(Clone, Default, Debug)]
struct Chunk {
    bytes: Vec<u8>,
    size: usize,
}

/// All records of one size.
#[derive(Clone, Default, Debug)]
struct Class {
    /// The numbers of the chunks. All but the last one are full.
    chunks: Vec<usize>,
    /// Slots without a record.
    holes: Vec<Slot>,
}

/// Entries with their keys.
#[derive(Clone, Default, Debug)]
pub(crate) struct Slots {
    chunks: Vec<Chunk>,
    /// The numbers of the chunks that belong to no class.
    unused_chunks: Vec<usize>,
    classes: Vec<Class>,
    /// All chunks but the last one are full.
    whole: Vec<Vec<(Key, Entry)>>,
    lent_lists: LentLists,
}

impl Slots {
    #[inline]
    fn record(&self, chunk: usize, at: usize) -> Record<'_> {
        let Chunk { bytes, size } = &self.chunks[chunk];
        Record(&bytes[at * size..][..*size])
    }

    #[inline]
    fn record_mut(&mut self, chunk: usize, at: usize) -> &mut [u8] {
        self.lent_lists.clear();
        let Chunk { bytes, size } = &mut self.chunks[chunk];
        &mut bytes[at * *size..][..*size]
    }

    fn whole_mut(&mut self, at: usize) -> &mut (Key, Entry) {
        &mut self.whole[at / WHOLE_PER_CHUNK][at % WHOLE_PER_CHUNK]
    }

    /// The key and the entry in a slot.
    #[inline(always)]
    #[allow(clippy::inline_always, reason = "most callers need only a part of the result")]
    pub(crate) fn get(&self, slot: Slot) -> (&[u8], EntryRef<'_>) {
        match slot.location() {
            Location::Record(chunk, at) => {
                let record = self.record(chunk, at);
                (record.key(), EntryRef::of_record(record, &self.lent_lists))
            }
            Location::Whole(at) => {
                let (key, entry) = &self.whole[at / WHOLE_PER_CHUNK][at % WHOLE_PER_CHUNK];
                (key.as_bytes(), entry.view())
            }
        }
    }

    /// Reads the beginning and the end of a slot, to load it into the CPU caches. Returns a value that
    /// depends on them, so that the compiler cannot remove the reads.
    #[inline]
    pub(crate) fn prefetch(&self, slot: Slot) -> u64 {
        match slot.location() {
            Location::Record(chunk, at) => {
                let Record(bytes) = self.record(chunk, at);
                u64::from(bytes[0] ^ bytes[bytes.len() - 1])
            }
            Location::Whole(at) => {
                let (key, entry) = &self.whole[at / WHOLE_PER_CHUNK][at % WHOLE_PER_CHUNK];
                u64::from(key.hash()) ^ entry.revision().0
            }
        }
    }

    /// The entry in a slot, if it is stored whole.
    #[inline]
    pub(crate) fn get_mut(&mut self, slot: Slot) -> Option<&mut Entry> {
        if let Location::Whole(at) = slot.location() { Some(&mut self.whole_mut(at).1) } else { None }
    }

    /// The entry in a slot, which must be overwritten or removed next.
    pub(crate) fn take(&mut self, key: KeyRef<'_>, slot: Slot) -> Entry {
        match self.get_mut(slot) {
            Some(entry) => mem::take(entry),
            None => self.get(slot).1.to_entry(key),
        }
    }

    /// Replaces the entry in a slot. Returns the new entry if it needs another slot.
    #[inline]
    pub(crate) fn overwrite(&mut self, slot: Slot, key: &Key, entry: Entry) -> Option<Entry> {
        match (slot.location(), entry.to_record(key)) {
            (Location::Record(chunk, at), Some(new)) if new.size == self.chunks[chunk].size => {
                new.write(self.record_mut(chunk, at));
            }
            (Location::Whole(at), None) => self.whole_mut(at).1 = entry,
            _ => return Some(entry),
        }
        None
    }

    /// Replaces a string in a record by one of the same length, if the record keeps its layout. Returns the
    /// difference of their digests.
    #[inline]
    pub(crate) fn overwrite_string(
        &mut self,
        slot: Slot,
        key: KeyRef<'_>,
        string: &Bytes,
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Option<u64> {
        let Location::Record(chunk, at) = slot.location() else { return None };
        let old = self.record(chunk, at);
        let old_string = old.string_like(string, expires_at, revision).filter(|_| !string.is_shared())?;
        let old_digest = digest_of_string(key, old_string, old.expires_at(), old.revision());

        overwrite_string(self.record_mut(chunk, at), string, expires_at, revision);
        Some(digest_of_string(key, string, expires_at, revision).wrapping_sub(old_digest))
    }

    /// Adds an entry.
    pub(crate) fn add(&mut self, key: &Key, entry: Entry) -> Slot {
        if let Some(slot) = entry.to_record(key).and_then(|new| self.add_record(&new)) {
            return slot;
        }
        if self.whole.last().is_none_or(|last| last.len() == WHOLE_PER_CHUNK) {
            // The first chunk grows with its entries, because many databases have only a few.
            self.whole.push(Vec::with_capacity(if self.whole.is_empty() { 0 } else { WHOLE_PER_CHUNK }));
        }
        let chunk = self.whole.len() - 1;
        self.whole[chunk].push((key.clone(), entry));
        Slot::of_whole(chunk * WHOLE_PER_CHUNK + self.whole[chunk].len() - 1)
    }

    /// `None` if all chunks are in use.
    fn add_record(&mut self, new: &NewRecord<'_>) -> Option<Slot> {
        let class = class_of(new.size);
        if self.classes.len() <= class {
            self.classes.resize_with(class + 1, Class::default);
        }
        let slot = self.classes[class].holes.pop().or_else(|| self.add_slot(new.size))?;
        if let Location::Record(chunk, at) = slot.location() {
            new.write(self.record_mut(chunk, at));
        }
        Some(slot)
    }

    /// Adds a slot after all others of this size. `None` if all chunks are in use.
    fn add_slot(&mut self, size: usize) -> Option<Slot> {
        let chunks = &mut self.classes[class_of(size)].chunks;
        if chunks.last().is_none_or(|last| self.chunks[*last].bytes.len() + size > CHUNK_BYTES) {
            if self.unused_chunks.is_empty() && self.chunks.len() < CHUNKS_MAX {
                self.unused_chunks.push(self.chunks.len());
                self.chunks.push(Chunk::default());
            }
            let number = self.unused_chunks.pop()?;
            // The first chunk grows with its records, because most sizes have only a few.
            let bytes = Vec::with_capacity(if chunks.is_empty() { 0 } else { CHUNK_BYTES });
            self.chunks[number] = Chunk { bytes, size };
            chunks.push(number);
        }
        let number = *chunks.last()?;
        let bytes = &mut self.chunks[number].bytes;
        let end = bytes.len() + size;
        if end > bytes.capacity() {
            bytes.reserve_exact(end.next_power_of_two().min(CHUNK_BYTES) - bytes.len());
        }
        bytes.resize(end, 0);
        Some(Slot::of_record(number, end / size - 1))
    }

    /// Removes an entry. If another one was moved, returns its old and its new slot.
    pub(crate) fn remove(&mut self, slot: Slot) -> Option<(Slot, Slot)> {
        match slot.location() {
            Location::Record(chunk, _) => self.remove_record(slot, self.chunks[chunk].size),
            Location::Whole(at) => {
                let chunk = self.whole.len() - 1;
                let last = self.whole[chunk].pop().expect("no chunk is empty");
                let last_at = chunk * WHOLE_PER_CHUNK + self.whole[chunk].len();
                self.whole.pop_if(|chunk| chunk.is_empty());
                (last_at != at).then(|| {
                    *self.whole_mut(at) = last;
                    (Slot::of_whole(last_at), slot)
                })
            }
        }
    }

    fn remove_record(&mut self, slot: Slot, size: usize) -> Option<(Slot, Slot)> {
        self.lent_lists.clear();
        let Class { chunks, holes } = &mut self.classes[class_of(size)];
        holes.push(slot);
        if holes.len() <= HOLES_MAX {
            return None;
        }
        let number = *chunks.last().expect("the record was in a chunk");
        let mut bytes = mem::take(&mut self.chunks[number].bytes);
        let start = bytes.len() - size;
        let last = Slot::of_record(number, start / size);
        // The last slot is given up. If it has a record, that fills the new hole.
        let hole = holes.swap_remove(holes.iter().position(|hole| *hole == last).unwrap_or(HOLES_MAX));
        if let Location::Record(chunk, at) = hole.location() {
            if chunk == number {
                bytes.copy_within(start.., at * size);
            } else {
                self.chunks[chunk].bytes[at * size..][..size].copy_from_slice(&bytes[start..]);
            }
        }
        bytes.truncate(start);
        if bytes.is_empty() {
            self.unused_chunks.extend(chunks.pop());
        } else {
            if chunks.len() == 1 && start < bytes.capacity() / 4 {
                bytes.shrink_to(bytes.capacity() / 2);
            }
            self.chunks[number].bytes = bytes;
        }
        (hole != last).then_some((last, hole))
    }

    /// Moves the chunk of records with this number to a new allocation. Returns its size, in bytes; `None`
    /// after the last one.
    pub(crate) fn reallocate_chunk(&mut self, number: usize) -> Option<usize> {
        let bytes = &mut self.chunks.get_mut(number)?.bytes;
        let old = mem::replace(bytes, Vec::with_capacity(bytes.capacity()));
        bytes.extend_from_slice(&old);
        Some(old.len())
    }

    /// The whole entry at a position, with its key.
    pub(crate) fn whole_at(&mut self, at: usize) -> Option<&mut (Key, Entry)> {
        self.whole.get_mut(at / WHOLE_PER_CHUNK)?.get_mut(at % WHOLE_PER_CHUNK)
    }

    /// For a deleted table: frees as many entries as `buckets` buckets have, or more. Adds the elements of
    /// large collections to `elements`. Returns whether all memory is free.
    pub(crate) fn free(&mut self, buckets: usize, elements: &mut Removed) -> bool {
        self.chunks.truncate(self.chunks.len().saturating_sub(buckets.div_ceil(BUCKETS_PER_CHUNK)));
        for _ in 0..buckets.saturating_mul(ENTRIES_PER_BUCKET) {
            let Some((_, entry)) = self.whole.last_mut().and_then(Vec::pop) else { break };
            elements.append(entry.value().view().garbage());
            self.whole.pop_if(|chunk| chunk.is_empty());
        }
        self.chunks.is_empty() && self.whole.is_empty()
    }
}
