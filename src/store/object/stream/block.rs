//! The entries of a stream, packed in blocks.
//!
//! A block is one element of a tree. Its key is the id that its first entry had when the block was created.
//! Ids are stored as differences to the key, and the field names of the first entry are stored once: later
//! entries with the same names have only values.
//!
//! `XADD` with `MAXLEN ~` and `MINID ~` removes only whole blocks. A block has room for as many entries as a
//! node of a stream in Redis, so that both remove the same entries.

use std::iter;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{ID_BYTES, StreamId};
use crate::object::packed::Element;

/// Maximum number of entries in a block, unless the setting `stream-node-max-entries` says otherwise. Deleted
/// ones count, too, as in Redis.
pub const BLOCK_ENTRIES: u64 = 100;

/// The most entries that a block can count.
const ENTRIES_MAX: u64 = u8::MAX as u64;

/// Maximum size of a block with several entries, in bytes.
const BYTES_MAX: usize = 4096;

// What is at the start of a block: the number of entries, the number of deleted entries, the digest, and the
// last id that was added, even if that entry was deleted.
const LEN_AT: usize = 0;
const DELETED_AT: usize = 1;
const DIGEST_AT: usize = 2;
const LAST_AT: usize = 10;
const HEAD_BYTES: usize = LAST_AT + ID_BYTES;

/// An entry of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StreamEntry<'a> {
    /// The id.
    pub id: StreamId,
    /// The names of the fields, if the entry has the same as the first one of its block.
    names: Option<&'a [u8]>,
    /// The values of the fields; or each name followed by its value.
    words: &'a [u8],
}

impl<'a> StreamEntry<'a> {
    /// The names and values of the fields, alternately.
    pub fn fields(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let (mut names, mut words) = (self.names.unwrap_or_default(), self.words);
        let (has_names, mut is_name) = (self.names.is_some(), self.names.is_some());
        iter::from_fn(move || {
            let word = read_word(if is_name { &mut names } else { &mut words });
            is_name = has_names && !is_name;
            word
        })
    }
}

/// A block, as it is stored.
#[derive(Clone, Copy)]
pub(super) struct Block<'a> {
    first: StreamId,
    bytes: &'a [u8],
    /// The field names of the first entry.
    names: &'a [u8],
    entries: &'a [u8],
}

impl<'a> Block<'a> {
    /// Reads an element of the tree. `None` if its head is not valid.
    pub(super) fn read(element: Element<'a>) -> Option<Block<'a>> {
        let first = StreamId::of_bytes(element.key.try_into().ok()?);
        let mut rest = element.value.get(HEAD_BYTES..)?;
        let names = read_word(&mut rest)?;
        Some(Block { first, bytes: element.value, names, entries: rest })
    }

    /// The id that the first entry had when the block was created.
    pub(super) fn first(&self) -> StreamId {
        self.first
    }

    /// The number of entries.
    pub(super) fn len(&self) -> usize {
        self.bytes[LEN_AT].into()
    }

    /// The last id that was added. Its entry may have been deleted.
    pub(super) fn last(&self) -> StreamId {
        StreamId::of_bytes(self.bytes[LAST_AT..HEAD_BYTES].try_into().expect("it has the size of an id"))
    }

    /// A hash of the block, which is stored in it.
    pub(super) fn digest(&self) -> u64 {
        u64::from_le_bytes(self.bytes[DIGEST_AT..LAST_AT].try_into().expect("eight bytes"))
    }

    /// The entries, in the order of their ids.
    pub(super) fn entries(&self) -> impl Iterator<Item = StreamEntry<'a>> + use<'a> {
        let (block, mut rest) = (*self, self.entries);
        iter::from_fn(move || block.read_entry(&mut rest))
    }

    /// Removes the next entry from `rest`, and decodes it (see `add_entry`). `None` at the end, or if the
    /// entry is not valid.
    fn read_entry(&self, rest: &mut &'a [u8]) -> Option<StreamEntry<'a>> {
        let milliseconds = read_number(rest)?;
        let number = read_number(rest)?;
        let id = StreamId {
            milliseconds: self.first.milliseconds.checked_add(milliseconds)?,
            number: if milliseconds == 0 { self.first.number.checked_add(number)? } else { number },
        };
        let length = read_number(rest)?;
        let words = take(rest, length >> 1)?;
        Some(StreamEntry { id, names: (length & 1 == 1).then_some(self.names), words })
    }

    /// Checks a block of a snapshot: all entries are complete, with ascending ids, and their number and the
    /// digest are correct. Returns the last id.
    pub(super) fn check(&self) -> Option<StreamId> {
        let (mut rest, mut last, mut count) = (self.entries, None, 0);
        while !rest.is_empty() {
            let entry = self.read_entry(&mut rest)?;
            let fields = entry.fields().count();
            let bytes: usize = entry.fields().map(|word| word_bytes(word.len())).sum();
            let expected = entry.words.len() + entry.names.map_or(0, <[u8]>::len);
            let is_valid = fields > 0 && fields % 2 == 0 && bytes == expected && last < Some(entry.id);
            if !is_valid {
                return None;
            }
            (last, count) = (Some(entry.id), count + 1);
        }
        let is_valid = count == self.len() && last <= Some(self.last());
        last.filter(|_| is_valid && digest(self.first, self.bytes) == self.digest())
    }

    /// The encoded block with another entry at its end. `None` if it is full. `entries_max` is the value of
    /// the setting.
    pub(super) fn with_entry(&self, id: StreamId, fields: &[&[u8]], entries_max: u64) -> Option<Vec<u8>> {
        let count = u64::from(self.bytes[LEN_AT]) + u64::from(self.bytes[DELETED_AT]);
        let added: usize = fields.iter().map(|word| word.len()).sum();
        if count >= ENTRIES_MAX || (1..=count).contains(&entries_max) || self.bytes.len() + added >= BYTES_MAX
        {
            return None;
        }
        let mut bytes = Vec::with_capacity(self.bytes.len() + added + 2 * fields.len() + 32);
        bytes.extend_from_slice(self.bytes);
        bytes[LEN_AT] += 1;
        bytes[LAST_AT..HEAD_BYTES].copy_from_slice(&id.to_bytes());
        add_entry(&mut bytes, self.first, self.names, id, fields);
        set_digest(self.first, &mut bytes);
        Some(bytes)
    }

    /// The encoded block without the entries for which `is_removed` is true, and the number of these entries.
    /// The block is `None` if no entry is left.
    pub(super) fn without(&self, mut is_removed: impl FnMut(StreamId) -> bool) -> (Option<Vec<u8>>, usize) {
        let mut bytes = self.bytes[..self.bytes.len() - self.entries.len()].to_vec();
        let (mut rest, mut removed) = (self.entries, 0);
        while !rest.is_empty() {
            let start = rest;
            let entry = self.read_entry(&mut rest).expect("it was checked");
            if is_removed(entry.id) {
                removed += 1;
            } else {
                bytes.extend_from_slice(&start[..start.len() - rest.len()]);
            }
        }
        let removed_number = u8::try_from(removed).expect("a block has few entries");
        bytes[LEN_AT] -= removed_number;
        bytes[DELETED_AT] += removed_number;
        set_digest(self.first, &mut bytes);
        ((bytes[LEN_AT] > 0).then_some(bytes), removed)
    }
}

/// A new block with one entry.
pub(super) fn new_block(id: StreamId, fields: &[&[u8]]) -> Vec<u8> {
    let mut names = Vec::new();
    fields.iter().step_by(2).for_each(|name| add_word(&mut names, name));
    let mut bytes = vec![0; HEAD_BYTES];
    bytes[LEN_AT] = 1;
    bytes[LAST_AT..].copy_from_slice(&id.to_bytes());
    add_word(&mut bytes, &names);
    add_entry(&mut bytes, id, &names, id, fields);
    set_digest(id, &mut bytes);
    bytes
}

/// Appends an entry to a block with the key `first` and the encoded field names `names`: the id relative to
/// `first`, the size of the words, and the words. If the entry has these names, the lowest bit of the encoded
/// size is set, and the words are only the values.
fn add_entry(bytes: &mut Vec<u8>, first: StreamId, names: &[u8], id: StreamId, fields: &[&[u8]]) {
    let milliseconds = id.milliseconds - first.milliseconds;
    add_number(bytes, milliseconds);
    add_number(bytes, if milliseconds == 0 { id.number - first.number } else { id.number });
    let mut rest = names;
    let has_same_names =
        fields.iter().step_by(2).all(|name| read_word(&mut rest) == Some(name)) && rest.is_empty();
    let words = || fields.iter().skip(usize::from(has_same_names)).step_by(1 + usize::from(has_same_names));
    let length: usize = words().map(|word| word_bytes(word.len())).sum();
    add_number(bytes, (length as u64) << 1 | u64::from(has_same_names));
    words().for_each(|word| add_word(bytes, word));
}

/// The hash of a block. It also depends on the key of the block.
fn digest(first: StreamId, bytes: &[u8]) -> u64 {
    let seed = u64::from(bytes[LEN_AT]) << 8 | u64::from(bytes[DELETED_AT]);
    xxh3_64_with_seed(&bytes[LAST_AT..], xxh3_64_with_seed(&first.to_bytes(), seed))
}

fn set_digest(first: StreamId, bytes: &mut [u8]) {
    let digest = digest(first, bytes);
    bytes[DIGEST_AT..LAST_AT].copy_from_slice(&digest.to_le_bytes());
}

/// Adds a number in groups of seven bits, the lowest first. All bytes but the last have their highest bit
/// set.
fn add_number(bytes: &mut Vec<u8>, mut number: u64) {
    loop {
        let [group, ..] = (number & 0x7f).to_le_bytes();
        number >>= 7;
        if number == 0 {
            return bytes.push(group);
        }
        bytes.push(group | 1 << 7);
    }
}

fn read_number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0u64;
    for shift in (0..u64::BITS).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        let group = u64::from(byte & 0x7f);
        number |= group << shift;
        if byte >> 7 == 0 {
            return (number >> shift == group).then_some(number);
        }
    }
    None
}

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(usize::try_from(length).ok()?)?;
    *bytes = rest;
    Some(taken)
}

/// Appends a word: a string, such as a name or a value, with its length in front.
fn add_word(bytes: &mut Vec<u8>, word: &[u8]) {
    add_number(bytes, word.len() as u64);
    bytes.extend_from_slice(word);
}

fn read_word<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = read_number(bytes)?;
    take(bytes, length)
}

/// The size of a word of this length together with its encoded length, in bytes.
fn word_bytes(length: usize) -> usize {
    let bits = (length | 1).ilog2() + 1;
    length + bits.div_ceil(7) as usize
}

const _: () = assert!(ID_BYTES == 16);
