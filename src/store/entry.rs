//! The value and metadata of a key, in a compact form.
//!
//! Most strings are short and stored inline (see `bytes`). Most keys never expire, so only those that do need
//! space for an expiry time: it is stored in a box together with the value.

use quorate_base::portable::counted_size;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::bytes::Bytes;
use super::key::Key;
use super::object::{Collection, Object, WrongType};
use super::types::ClusterTime;

/// The number of a change. A key has the revision of its last change. WATCH remembers this revision, and EXEC
/// compares it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Revision(pub u64);

impl Revision {
    /// Higher than the revision of any change. For a key that does not exist, WATCH remembers this number
    /// plus the latest revision. So a single number says that the key was missing, and at which revision.
    pub const LIMIT: Revision = Revision(1 << 62);
}

/// A value with its expiry time, and the revision of its last change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    content: Content,
    revision: Revision,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Content {
    Persistent(Object),
    Expiring(Box<Expiring>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Expiring {
    expires_at: ClusterTime,
    value: Object,
}

/// The average memory that the table needs for a key besides the key and the entry: its part of a bucket and
/// of the directory, and unused room.
const TABLE_BYTES: usize = 32;

/// The average memory that the index of expiry times needs for a key that expires, besides the key itself.
const INDEX_BYTES: usize = 24;

// The sizes of these types without their allocations.
const ENTRY_BYTES: usize = counted_size::<Entry>(48);
const EXPIRING_BYTES: usize = counted_size::<Expiring>(48);

impl Entry {
    /// An entry for this key. The key is not stored: it is only needed for the digest of a string.
    pub(super) fn new(
        key: &Key,
        mut value: Object,
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Entry {
        update_digest(key, &mut value, expires_at, revision);
        let content = match expires_at {
            Some(expires_at) => Content::Expiring(Box::new(Expiring { expires_at, value })),
            None => Content::Persistent(value),
        };
        Entry { content, revision }
    }

    /// The value.
    pub fn value(&self) -> &Object {
        match &self.content {
            Content::Persistent(value) => value,
            Content::Expiring(expiring) => &expiring.value,
        }
    }

    /// The value, without copying it.
    pub fn into_value(self) -> Object {
        match self.content {
            Content::Persistent(value) => value,
            Content::Expiring(expiring) => expiring.value,
        }
    }

    /// Changes a collection in place. If it is different afterwards, it gets this revision.
    pub(super) fn change<T: Collection, R>(
        &mut self,
        revision: Revision,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, WrongType> {
        let value = self.value_mut();
        T::of(value).ok_or(WrongType)?;
        let before = (value.len(), value.collection_digest());
        let result = change(T::of_mut(value).expect("the type was checked"));
        if before != (value.len(), value.collection_digest()) {
            self.revision = revision;
        }
        Ok(result)
    }

    /// Changes a string in place. It gets this revision even if it is the same afterwards. It may be
    /// [unhashed](Entry::is_unhashed) then.
    ///
    /// # Panics
    ///
    /// If the value has another type.
    pub(super) fn change_string<R>(
        &mut self,
        key: &Key,
        revision: Revision,
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> R {
        self.revision = revision;
        let Object::String(bytes) = self.value_mut() else { panic!("the value is not a string") };
        let result = change(bytes);
        if !bytes.postpone_digest() {
            self.update_digest(key);
        }
        result
    }

    /// Whether this is a string that was not hashed after its last change. Then [`Entry::digest`] is 0.
    pub(super) fn is_unhashed(&self) -> bool {
        matches!(self.value(), Object::String(bytes) if bytes.is_digest_postponed())
    }

    /// The digest of a string that is not hashed; `None` for all other entries.
    pub(super) fn missing_digest(&self, key: &Key) -> Option<u64> {
        // These strings are hashed as a whole, like all strings in old builds.
        self.is_unhashed().then(|| self.old_digest(key))
    }

    /// Hashes a string.
    pub(super) fn update_digest(&mut self, key: &Key) {
        let (expires_at, revision) = (self.expires_at(), self.revision);
        update_digest(key, self.value_mut(), expires_at, revision);
    }

    /// This entry's digest in builds before release 0.2.0, which hash long strings differently. It is needed
    /// to check their snapshots.
    pub(super) fn old_digest(&self, key: &Key) -> u64 {
        match self.value() {
            Object::String(bytes) => {
                xxh3_64_with_seed(bytes, digest_seed(key, self.expires_at(), self.revision))
            }
            _ => self.digest(key),
        }
    }

    fn value_mut(&mut self) -> &mut Object {
        match &mut self.content {
            Content::Persistent(value) => value,
            Content::Expiring(expiring) => &mut expiring.value,
        }
    }

    /// The memory that the entry and its key use, in bytes. It only depends on their content, so it is equal
    /// on all nodes.
    pub fn memory(&self, key: &Key) -> usize {
        // The index of expiry times has a copy of the key.
        let expiring =
            if self.expires_at().is_some() { EXPIRING_BYTES + INDEX_BYTES + key.memory() } else { 0 };
        key.memory() + ENTRY_BYTES + TABLE_BYTES + expiring + self.value().heap_bytes()
    }

    /// The expiry time, if the key expires.
    pub fn expires_at(&self) -> Option<ClusterTime> {
        match &self.content {
            Content::Persistent(_) => None,
            Content::Expiring(expiring) => Some(expiring.expires_at),
        }
    }

    /// When the next field expires, if the value is a hash with fields that expire.
    pub fn next_field_expiry(&self) -> Option<ClusterTime> {
        match self.value() {
            Object::ExpiringHash(hash) => hash.next_expiry(),
            _ => None,
        }
    }

    /// The revision of the last change.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// This entry's part of the store's digest. Fast even if the value is large.
    ///
    /// Of the key, only the 32-bit hash is included. Two keys with the same hash still have different
    /// digests, because every revision is unique.
    ///
    /// Strings up to the maximum length in version 3 of the cluster are hashed as a whole, because that
    /// version does so, and its snapshots contain the digest. Longer strings and collections have a digest of
    /// their own, which is updated with each change.
    pub(super) fn digest(&self, key: &Key) -> u64 {
        let value = self.value();
        let seed = digest_seed(key, self.expires_at(), self.revision);
        let content = match value {
            Object::String(bytes) => match bytes.digest() {
                None => return xxh3_64_with_seed(bytes, seed),
                Some(digest) if !bytes.is_hashed_in_chunks() => return digest,
                Some(digest) => digest,
            },
            _ => value.collection_digest(),
        };
        let parts = [value.object_type() as u64, content].map(u64::to_le_bytes);
        xxh3_64_with_seed(parts.as_flattened(), seed)
    }

    /// Whether the key has expired. It may still exist in memory.
    pub fn is_expired(&self, clock: ClusterTime) -> bool {
        self.expires_at().is_some_and(|expires_at| expires_at <= clock)
    }
}

/// Stores the digest of a new or changed string with its bytes, so that [`Entry::digest`] does not read them.
fn update_digest(key: &Key, value: &mut Object, expires_at: Option<ClusterTime>, revision: Revision) {
    if let Object::String(bytes) = value {
        bytes.update_digest(|bytes| xxh3_64_with_seed(bytes, digest_seed(key, expires_at, revision)));
    }
}

/// The seed for hashing a value. It contains everything else that the digest of an entry depends on.
fn digest_seed(key: &Key, expires_at: Option<ClusterTime>, revision: Revision) -> u64 {
    let expires_at = expires_at.map_or(0, |expires_at| expires_at.0);
    // The rotation and the multiplication spread the numbers over all bits. Otherwise different entries could
    // easily have the same sum.
    let key_and_expiry = (u64::from(key.hash()) << 32).wrapping_add(expires_at.rotate_left(17));
    key_and_expiry.wrapping_add(revision.0.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}
