//! Keys and their order.
//!
//! Keys are sorted by a 32-bit hash first and by their bytes second. Redis clients never see this order. It
//! has these advantages:
//!
//! * The cursor of SCAN is a hash. It has the same meaning on every node, remains valid when keys are added
//!   or removed, and needs no server-side state (see `commands::keyspace::scan`).
//! * The first bits of the hash select the bucket of a key (see `table`), and a search within the bucket
//!   compares numbers that are next to each other in memory.
//! * RANDOMKEY needs a single lookup.
//!
//! The hash is XXH3 without a seed, so all nodes have the same order. A client can create many keys with the
//! same hash. They are stored in a tree, and SCAN returns all of them in one step.
//!
//! Short keys are stored inline, which saves an allocation for most keys.

use std::cmp::Ordering;
use std::fmt;

use quorate_base::inline::inline;
use quorate_base::portable::counted_size;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

/// Keys up to this size are stored inline.
const INLINE_BYTES_MAX: usize = 18;

/// A key and its hash.
#[derive(Clone)]
pub struct Key(Form);

/// How a key is stored. Both variants contain the hash, so that it shares a machine word with the tag.
#[derive(Clone)]
enum Form {
    Inline { hash: u32, length: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Heap { hash: u32, bytes: Box<[u8]> },
}

/// The size of a key without its allocation: hash, tag, length and a short key share three words.
const KEY_BYTES: usize = counted_size::<Key>(24);

impl Key {
    /// Copies the bytes and computes the hash.
    pub fn new(bytes: &[u8]) -> Key {
        KeyRef::new(Key::hash_of(bytes), bytes).to_key()
    }

    /// The key, without a copy.
    #[inline]
    pub fn view(&self) -> KeyRef<'_> {
        KeyRef::new(self.hash(), self.as_bytes())
    }

    /// The hash of a key with these bytes: the upper half of a 64-bit hash. This can never change, because
    /// cursors and snapshots depend on it.
    pub fn hash_of(bytes: &[u8]) -> u32 {
        u32::try_from(xxh3_64(bytes) >> 32).expect("half of 64 bits")
    }

    /// The key as the client sent it.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Form::Inline { length, bytes, .. } => &bytes[..usize::from(*length)],
            Form::Heap { bytes, .. } => bytes,
        }
    }

    /// The memory that the key uses, in bytes, without the overhead of the allocator.
    #[inline]
    pub fn memory(&self) -> usize {
        self.view().memory()
    }

    /// The hash, which determines the order of keys.
    #[inline]
    pub fn hash(&self) -> u32 {
        match self.0 {
            Form::Inline { hash, .. } | Form::Heap { hash, .. } => hash,
        }
    }

    /// The lowest possible key with this hash, to start an iteration.
    pub fn first_of(hash: u32) -> Key {
        Key(Form::Inline { hash, length: 0, bytes: [0; INLINE_BYTES_MAX] })
    }
}

/// A [`Key`] whose bytes are borrowed, for example from the table. It has the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyRef<'a> {
    hash: u32,
    bytes: &'a [u8],
}

impl<'a> KeyRef<'a> {
    /// `hash` must be the hash of the bytes.
    pub(crate) fn new(hash: u32, bytes: &'a [u8]) -> KeyRef<'a> {
        KeyRef { hash, bytes }
    }

    /// The key as the client sent it.
    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The hash, which determines the order of keys.
    #[inline]
    pub fn hash(self) -> u32 {
        self.hash
    }

    /// A copy.
    #[inline]
    pub fn to_key(self) -> Key {
        let KeyRef { hash, bytes } = self;
        Key(match inline(bytes) {
            Some((length, bytes)) => Form::Inline { hash, length, bytes },
            None => Form::Heap { hash, bytes: bytes.into() },
        })
    }

    /// See [`Key::memory`].
    #[inline]
    pub(crate) fn memory(self) -> usize {
        KEY_BYTES + if self.bytes.len() > INLINE_BYTES_MAX { self.bytes.len() } else { 0 }
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        self.hash().cmp(&other.hash()).then_with(|| self.as_bytes().cmp(other.as_bytes()))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        match (&self.0, &other.0) {
            // The unused bytes are zero. A comparison of a fixed length needs no call.
            (
                Form::Inline { hash, length, bytes },
                Form::Inline { hash: other_hash, length: other_length, bytes: other_bytes },
            ) => (hash, length, bytes) == (other_hash, other_length, other_bytes),
            _ => self.hash() == other.hash() && self.as_bytes() == other.as_bytes(),
        }
    }
}

impl Eq for Key {}

impl From<&[u8]> for Key {
    fn from(bytes: &[u8]) -> Key {
        Key::new(bytes)
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Key {
        Key::new(text.as_bytes())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "'{}'", self.as_bytes().escape_ascii())
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_bytes())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
        // The hash is not part of the encoding.
        <&[u8]>::deserialize(deserializer).map(Key::new)
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;

    use super::*;

    #[test]
    fn keys_of_all_lengths_can_be_decoded() {
        for length in [0, 1, INLINE_BYTES_MAX, INLINE_BYTES_MAX + 1, 300] {
            let key = Key::new(&vec![7; length]);
            assert_eq!(key.as_bytes(), vec![7; length]);
            let encoded = codec::encode(&key);
            assert_eq!(encoded.len(), 8 + length);
            assert_eq!(codec::decode(&encoded), Ok(key));
        }
    }

    #[test]
    fn keys_are_ordered_by_a_stable_hash() {
        // These values must never change: cursors and snapshots depend on them.
        assert_eq!(Key::from("").hash(), 0x2d06_8005);
        assert_eq!(Key::from("Hello world").hash(), 0xb6ac_b9d8);
        assert!(Key::from("") < Key::from("Hello world"));
        assert!(Key::first_of(Key::from("a").hash()) <= Key::from("a"));
        assert_ne!(Key::from("a"), Key::from("b"));
    }
}
