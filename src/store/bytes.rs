//! Binary data with a small-size optimization.
//!
//! Most values are short. Storing them inline saves an allocation and a cache miss for each access. In
//! addition, serde would encode a `Vec<u8>` element by element, which is slow; this type is encoded in one
//! piece.
//!
//! Commands such as SETBIT and APPEND change a few bytes of a value that may have many megabytes. So values
//! are changed in place. The digest of a value of more than 1 MiB is the sum of the hashes of its chunks, and
//! only chunks with changed bytes are hashed again.

use std::cmp::Ordering;
use std::fmt;
use std::mem;
use std::ops::{Deref, Range};
use std::sync::Arc;

use quorate_base::inline::inline;
use quorate_base::limits::VALUE_BYTES_MAX_V3;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::memory::sizes::MOVED_BYTES_MAX;

/// Binary data. Up to 38 bytes are stored inline.
#[derive(Clone)]
pub struct Bytes(Form);

#[derive(Clone)]
enum Form {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    /// `digest` is 0 until it is calculated. Only values in the store need it: the digest of the entry (see
    /// `entry`), or that of the chunks if there are more than 1 MiB.
    Heap {
        bytes: Vec<u8>,
        digest: u64,
    },
    /// Like `Heap`, but clones share the data until one of them is changed.
    Shared {
        bytes: Arc<[u8]>,
        digest: u64,
    },
    /// Like `Shared`, but it is made from `Heap` without a copy, and becomes that again without one.
    Lent {
        bytes: Arc<Vec<u8>>,
        digest: u64,
    },
}

/// Data up to this size is stored inline.
pub(super) const INLINE_BYTES_MAX: usize = 38;

/// The size of the chunks that are hashed for the digest.
const CHUNK_BYTES: usize = 4 << 10;

/// A string that grows in small steps reserves its length divided by this. No limit counts that memory.
const SPARE_DIVISOR: usize = 7;

impl Bytes {
    /// The size that counts for this value without its allocation: tag, length and the bytes fill five words.
    pub const OWN_BYTES: usize = quorate_base::portable::counted_size::<Bytes>(40);

    /// A copy of the data whose clones need no further memory.
    pub fn shared(bytes: &[u8]) -> Bytes {
        if bytes.len() <= INLINE_BYTES_MAX {
            return Bytes::from(bytes);
        }
        Bytes(Form::Shared { bytes: bytes.into(), digest: 0 })
    }

    /// Makes later clones share the data, without copying it.
    pub(super) fn lend(&mut self) {
        if let Form::Heap { bytes, digest } = &mut self.0 {
            self.0 = Form::Lent { bytes: Arc::new(mem::take(bytes)), digest: *digest };
        }
    }

    /// Ends the sharing with clones, so that the data can change.
    fn make_unique(&mut self) {
        let (bytes, digest) = match &mut self.0 {
            Form::Shared { bytes, digest } => (bytes.to_vec(), *digest),
            Form::Lent { bytes, digest } => (mem::take(Arc::make_mut(bytes)), *digest),
            Form::Inline { .. } | Form::Heap { .. } => return,
        };
        self.0 = Form::Heap { bytes, digest };
    }

    /// Removes the data beyond this length, and frees its memory.
    pub(super) fn truncate(&mut self, length: usize) {
        if length < self.len() {
            *self = Bytes::from(&self[..length]);
        }
    }

    /// Whether it was made by [`Bytes::shared`].
    pub(super) fn is_shared(&self) -> bool {
        matches!(self.0, Form::Shared { .. })
    }

    /// Whether the data has more than 1 MiB, so that its digest is the sum of the hashes of its chunks.
    /// Values that cluster version 3 allows are hashed as a whole, because its snapshots contain that digest.
    pub(super) fn is_hashed_in_chunks(&self) -> bool {
        self.len() > VALUE_BYTES_MAX_V3
    }

    /// Calculates and stores the digest, if the data is not inline. `of_all` hashes data that is not divided
    /// into chunks.
    pub(super) fn update_digest(&mut self, of_all: impl FnOnce(&[u8]) -> u64) {
        let is_hashed_in_chunks = self.is_hashed_in_chunks();
        let (bytes, digest): (&[u8], _) = match &mut self.0 {
            Form::Inline { .. } => return,
            Form::Heap { bytes, digest } => (bytes, digest),
            Form::Shared { bytes, digest } => (bytes, digest),
            Form::Lent { bytes, digest } => (bytes, digest),
        };
        if !is_hashed_in_chunks {
            *digest = of_all(bytes);
        } else if *digest == 0 {
            *digest = hash_chunks(bytes, &(0..bytes.len().div_ceil(CHUNK_BYTES)));
        }
    }

    /// Sets the digest to 0 if calculating it would take much longer than a small change. Returns whether
    /// that is so.
    pub(super) fn postpone_digest(&mut self) -> bool {
        let is_slow = self.len() > CHUNK_BYTES && !self.is_hashed_in_chunks();
        if is_slow
            && let Form::Heap { digest, .. } | Form::Shared { digest, .. } | Form::Lent { digest, .. } =
                &mut self.0
        {
            *digest = 0;
        }
        is_slow
    }

    /// Whether the digest of a value in the store is 0 because of [`Bytes::postpone_digest`].
    pub(super) fn is_digest_postponed(&self) -> bool {
        self.digest() == Some(0) && !self.is_hashed_in_chunks()
    }

    /// The digest that [`Bytes::update_digest`] has stored. `None` for inline data.
    pub(super) fn digest(&self) -> Option<u64> {
        if let Form::Heap { digest, .. } | Form::Shared { digest, .. } | Form::Lent { digest, .. } = &self.0 {
            Some(*digest)
        } else {
            None
        }
    }

    /// Changes the bytes in a range in place. If the data is shorter, zeros are appended first.
    pub fn write<R>(&mut self, range: Range<usize>, change: impl FnOnce(&mut [u8]) -> R) -> R {
        self.make_unique();
        // The chunks to hash again. If the data grows, its last chunk changes, too.
        let changed = self.len().min(range.start) / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES);
        // The digest without the changed chunks. `None` if it must be calculated again.
        let kept_digest = self
            .digest()
            .filter(|digest| *digest != 0 && self.is_hashed_in_chunks())
            .map(|digest| digest.wrapping_sub(hash_chunks(self, &changed)));
        self.extend_to(range.end);
        match &mut self.0 {
            Form::Inline { bytes, .. } => change(&mut bytes[range]),
            Form::Heap { bytes, digest } => {
                let result = change(&mut bytes[range]);
                *digest = kept_digest.map_or(0, |kept| kept.wrapping_add(hash_chunks(bytes, &changed)));
                result
            }
            Form::Shared { .. } | Form::Lent { .. } => unreachable!("the sharing was ended above"),
        }
    }

    /// Moves the data to a new allocation, unless it is very long or in use by a clone. Returns the number of
    /// copied bytes.
    pub(super) fn reallocate(&mut self) -> usize {
        if matches!(&self.0, Form::Lent { bytes, .. } if Arc::strong_count(bytes) == 1) {
            self.make_unique();
        }
        match &mut self.0 {
            Form::Heap { bytes, .. } if bytes.len() <= MOVED_BYTES_MAX => *bytes = bytes.clone(),
            Form::Shared { bytes, .. } if bytes.len() <= MOVED_BYTES_MAX && Arc::strong_count(bytes) == 1 => {
                *bytes = Arc::from(&**bytes);
            }
            _ => return 0,
        }
        self.len()
    }

    /// Appends zeros up to this length.
    fn extend_to(&mut self, length: usize) {
        if length <= self.len() {
            return;
        }
        if let Form::Heap { bytes, .. } = &mut self.0 {
            if length > bytes.capacity() {
                // Reserve more than needed, so that most later changes do not copy a long value again.
                // A large step costs about as much as that copy, and is often the only one.
                let spare = length / SPARE_DIVISOR;
                let room = if length < CHUNK_BYTES || length - bytes.len() >= spare { 0 } else { spare };
                bytes.reserve_exact(length + room - bytes.len());
            }
            bytes.resize(length, 0);
        } else {
            let mut longer = vec![0; length];
            longer[..self.len()].copy_from_slice(self);
            *self = longer.into();
        }
    }
}

/// The sum of the hashes of these chunks, without those after the end of `bytes`. The hash of a chunk depends
/// on its position, so that the order of the chunks matters.
fn hash_chunks(bytes: &[u8], chunks: &Range<usize>) -> u64 {
    let offset = |chunk: usize| bytes.len().min(chunk * CHUNK_BYTES);
    let bytes = &bytes[offset(chunks.start)..offset(chunks.end)];
    let chunks = (chunks.start as u64..).zip(bytes.chunks(CHUNK_BYTES));
    chunks.fold(0, |sum, (number, chunk)| sum.wrapping_add(xxh3_64_with_seed(chunk, number)))
}

impl Default for Bytes {
    fn default() -> Bytes {
        Bytes(Form::Inline { length: 0, bytes: [0; INLINE_BYTES_MAX] })
    }
}

impl Deref for Bytes {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Form::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Form::Heap { bytes, .. } => bytes,
            Form::Shared { bytes, .. } => bytes,
            Form::Lent { bytes, .. } => bytes,
        }
    }
}

impl AsRef<[u8]> for Bytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Bytes) -> bool {
        **self == **other
    }
}

impl Eq for Bytes {}

impl PartialOrd for Bytes {
    fn partial_cmp(&self, other: &Bytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Bytes {
    fn cmp(&self, other: &Bytes) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(mut bytes: Vec<u8>) -> Bytes {
        if bytes.len() <= INLINE_BYTES_MAX {
            return Bytes::from(&bytes[..]);
        }
        bytes.shrink_to_fit();
        Bytes(Form::Heap { bytes, digest: 0 })
    }
}

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Bytes {
        match inline(bytes) {
            Some((length, bytes)) => Bytes(Form::Inline { length, bytes }),
            None => Bytes(Form::Heap { bytes: bytes.into(), digest: 0 }),
        }
    }
}

impl From<&str> for Bytes {
    fn from(text: &str) -> Bytes {
        Bytes::from(text.as_bytes())
    }
}

impl From<String> for Bytes {
    fn from(text: String) -> Bytes {
        Bytes::from(text.into_bytes())
    }
}

impl From<Box<str>> for Bytes {
    fn from(text: Box<str>) -> Bytes {
        Bytes::from(text.as_bytes())
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "\"{}\"", self.escape_ascii())
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        // Not as `Vec<u8>`, which would allocate the encoded length before the bytes are read.
        <&[u8]>::deserialize(deserializer).map(Bytes::from)
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::codec;
    use quorate_base::prng::Prng;
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn bytes_are_encoded_as_length_and_content() {
        let bytes = Bytes::from(&[0, 255, 10][..]);
        assert_eq!(codec::encode(&bytes), [3, 0, 0, 0, 0, 0, 0, 0, 0, 255, 10]);
        assert_eq!(codec::decode(&codec::encode(&bytes)), Ok(bytes));
    }

    #[test]
    fn inline_and_allocated_bytes_behave_the_same() {
        for length in [0, 1, INLINE_BYTES_MAX, INLINE_BYTES_MAX + 1, 300] {
            let plain = vec![7; length];
            let bytes = Bytes::from(&plain[..]);
            assert_eq!((&bytes[..], &bytes), (&plain[..], &Bytes::from(plain.clone())));
            assert_eq!(matches!(bytes.0, Form::Inline { .. }), length <= INLINE_BYTES_MAX);
            assert_eq!(codec::decode(&codec::encode(&bytes)), Ok(bytes));
        }
    }

    #[test]
    fn bytes_are_written_in_place_and_the_digest_stays_up_to_date() {
        for seed in 0..20 {
            // In every second run, the value soon becomes so long that its chunks are hashed.
            let mut plain = vec![9; usize::try_from(seed % 2).unwrap() * (VALUE_BYTES_MAX_V3 - CHUNK_BYTES)];
            let (mut prng, mut bytes) = (Prng::new(seed), Bytes::from(&plain[..]));
            let mut random =
                |limit: usize| usize::try_from(prng.below(limit as u64)).expect("it was a usize");
            for step in 0..100 {
                let start = random(plain.len() + 2 * CHUNK_BYTES * usize::from(step % 8 == 7) + 9);
                let range = start..start + random(20) + random(2) * random(CHUNK_BYTES);
                plain.resize(plain.len().max(range.end), 0);
                plain[range.clone()].fill(step);
                if step % 10 == 9 {
                    bytes = Bytes::shared(&bytes);
                    bytes.update_digest(xxh3_64);
                }
                bytes.write(range, |bytes| bytes.fill(step));
                assert_eq!(*bytes, *plain);
                if step > 20 {
                    let mut copy = Bytes::from(&plain[..]);
                    bytes.update_digest(xxh3_64);
                    copy.update_digest(xxh3_64);
                    assert_eq!(bytes.digest(), copy.digest());
                }
            }
        }
    }

    #[test]
    fn few_of_many_appends_copy_a_long_value() {
        let (mut bytes, mut reallocations) = (Bytes::from(vec![0; 1 << 20]), 0);
        let capacity = |bytes: &Bytes| match &bytes.0 {
            Form::Heap { bytes, .. } => bytes.capacity(),
            _ => 0,
        };
        for _ in 0..20_000 {
            let (length, old_capacity) = (bytes.len(), capacity(&bytes));
            bytes.write(length..length + 100, |bytes| bytes.fill(1));
            reallocations += u32::from(capacity(&bytes) != old_capacity);
            assert!(capacity(&bytes) <= bytes.len() + bytes.len() / 7);
        }
        assert!(reallocations < 10, "{reallocations}");
        bytes.write(0..5 << 20, |bytes| bytes.fill(2));
        assert_eq!(capacity(&bytes), 5 << 20, "a large step reserves nothing");
    }
}
