//! The value and metadata of a key.
//!
//! The table packs small entries into [records](crate::hash_table::record), and stores the others whole.
//! An [`EntryRef`] reads both. An [`Entry`] is what is written, changed or removed.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::key::{Key, KeyRef};
use crate::bytes::Bytes;
use crate::hash_table::lent_lists::LentLists;
use crate::hash_table::record::{NewRecord, Record, StoredValue, record_bytes};
use crate::memory::sizes::Sizes;
use crate::object::{Collection, List, ListRef, Object, ObjectRef, ObjectType, WrongType};
use crate::types::ClusterTime;
use crate::version::ClusterVersion;

/// The number of a change. A key has the revision of its last change. WATCH remembers this revision, and EXEC
/// compares it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Revision(pub u64);

/// Only a restored cluster has such a high revision.
pub(crate) const RESTORED_MIN: u64 = 1 << 44;

impl Revision {
    /// Higher than the revision of any change. For a key that does not exist, WATCH remembers this number
    /// plus the latest revision. So a single number says that the key was missing, and at which revision.
    pub const LIMIT: Revision = Revision(1 << 62);
}

/// A value with its expiry time, and the revision of its last change.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Entry {
    value: Object,
    /// 0 if the key does not expire.
    expires_at: ClusterTime,
    revision: Revision,
}

/// An [`Entry`] for reading.
#[derive(Clone, Copy, Debug)]
pub struct EntryRef<'a>(Form<'a>);

#[derive(Clone, Copy, Debug)]
enum Form<'a> {
    Packed(Record<'a>, &'a LentLists),
    Whole(&'a Entry),
}

/// The average memory for an entry besides its slot: its part of a bucket and of the directory. Release 0.3.0
/// counts the entry, too.
const TABLE_SIZES: Sizes = Sizes::new(80, 15);

/// The average memory for an expiry time in the index. Release 0.3.0 has a copy of the key in addition.
const INDEX_SIZES: Sizes = Sizes::new(72, 20);

/// The size of an entry that is stored whole, without its key and its allocations.
const ENTRY_BYTES: usize = quorate_base::portable::counted_size::<Entry>(56);

impl Entry {
    /// An entry for this key. The key is not stored: it is only needed for the digest of a string.
    #[inline]
    pub(crate) fn new(
        key: &Key,
        value: Object,
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Entry {
        let mut entry = Entry { value, expires_at: expires_at.unwrap_or_default(), revision };
        entry.update_digest(key.view());
        entry
    }

    /// The entry, for reading.
    #[inline]
    pub fn view(&self) -> EntryRef<'_> {
        EntryRef(Form::Whole(self))
    }

    /// The value.
    pub fn value(&self) -> &Object {
        &self.value
    }

    /// The value, to move it in memory. Its content must not change.
    pub(crate) fn value_mut(&mut self) -> &mut Object {
        &mut self.value
    }

    /// The value, without copying it.
    pub fn into_value(self) -> Object {
        self.value
    }

    /// The expiry time, if the key expires.
    pub fn expires_at(&self) -> Option<ClusterTime> {
        Some(self.expires_at).filter(|time| time.0 > 0)
    }

    /// The revision of the last change.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The record for this entry. `None` if it is stored whole.
    #[inline]
    pub(crate) fn to_record<'a>(&'a self, key: &'a Key) -> Option<NewRecord<'a>> {
        if matches!(&self.value, Object::String(bytes) if bytes.is_shared()) {
            return None;
        }
        NewRecord::new(key.as_bytes(), self.value.view(), self.expires_at(), self.revision)
    }

    /// Changes a collection in place. If it is different afterwards, it gets this revision.
    pub(crate) fn change<T: Collection, R>(
        &mut self,
        revision: Revision,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, WrongType> {
        T::of(self.value.view()).ok_or(WrongType)?;
        let state = |value: ObjectRef<'_>| (value.len(), value.collection_digest());
        let before = state(self.value.view());
        let result = change(T::of_mut(&mut self.value).expect("the type was checked"));
        if before != state(self.value.view()) {
            self.revision = revision;
        }
        Ok(result)
    }

    /// Changes a string in place. It gets this revision even if it is the same afterwards. It may be
    /// [unhashed](EntryRef::is_unhashed) then.
    ///
    /// # Panics
    ///
    /// If the value has another type.
    pub(crate) fn change_string<R>(
        &mut self,
        key: &Key,
        revision: Revision,
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> R {
        self.revision = revision;
        let Object::String(bytes) = &mut self.value else { panic!("the value is not a string") };
        let result = change(bytes);
        if !bytes.postpone_digest() {
            self.update_digest(key.view());
        }
        result
    }

    /// Stores the digest of a new or changed string with its bytes, so that [`EntryRef::digest`] does not
    /// read them.
    #[inline]
    pub(crate) fn update_digest(&mut self, key: KeyRef<'_>) {
        let (expires_at, revision) = (self.expires_at(), self.revision);
        if let Object::String(bytes) = &mut self.value {
            bytes.update_digest(|bytes| digest_of_string(key, bytes, expires_at, revision));
        }
    }
}

impl<'a> EntryRef<'a> {
    #[inline]
    pub(crate) fn of_record(record: Record<'a>, lent_lists: &'a LentLists) -> EntryRef<'a> {
        EntryRef(Form::Packed(record, lent_lists))
    }

    /// The value. For a short list, the table keeps a copy until it changes. The other methods keep none, so
    /// the server uses only those.
    #[inline]
    pub fn value(self) -> ObjectRef<'a> {
        match self.0 {
            Form::Packed(record, lent_lists) => match record.value() {
                StoredValue::Object(value) => value,
                StoredValue::ShortList(list) => ObjectRef::List(lent_lists.lend(list)),
            },
            Form::Whole(entry) => entry.value.view(),
        }
    }

    #[inline(always)]
    #[allow(clippy::inline_always, reason = "most callers need only a part of the result")]
    pub(crate) fn stored(self) -> StoredValue<'a> {
        match self.0 {
            Form::Packed(record, _) => record.value(),
            Form::Whole(entry) => StoredValue::Object(entry.value.view()),
        }
    }

    /// Calls `read` with the value, whatever type it has.
    #[inline]
    pub fn with_value<R>(self, read: impl FnOnce(ObjectRef<'_>) -> R) -> R {
        match self.stored() {
            StoredValue::Object(value) => read(value),
            StoredValue::ShortList(list) => read(ObjectRef::List(&List::of_view(list))),
        }
    }

    /// The value, if it is a string.
    #[inline]
    pub fn string(self) -> Option<&'a [u8]> {
        if let StoredValue::Object(ObjectRef::String(bytes)) = self.stored() { Some(bytes) } else { None }
    }

    /// The value, if it is a list.
    #[inline]
    pub fn list(self) -> Option<ListRef<'a>> {
        match self.stored() {
            StoredValue::Object(value) => List::of(value).map(List::view),
            StoredValue::ShortList(list) => Some(list),
        }
    }

    /// The value, if it has this type. For a list, [`EntryRef::list`] needs less memory.
    #[inline]
    #[allow(clippy::disallowed_methods, reason = "the caller asks for a `List`")]
    pub fn collection<T: Collection>(self) -> Option<T::Ref<'a>> {
        match self.stored() {
            StoredValue::Object(value) => T::of(value),
            StoredValue::ShortList(_) if T::CAN_BE_LIST => T::of(self.value()),
            StoredValue::ShortList(_) => None,
        }
    }

    /// The type of the value.
    #[inline]
    pub fn object_type(self) -> ObjectType {
        match self.stored() {
            StoredValue::Object(value) => value.object_type(),
            StoredValue::ShortList(_) => ObjectType::List,
        }
    }

    /// Whether the value is not a string.
    #[inline]
    pub fn is_collection(self) -> bool {
        self.string().is_none()
    }

    /// The number of elements of a collection; 1 for a string.
    #[inline]
    pub fn elements(self) -> usize {
        match self.stored() {
            StoredValue::Object(value) => value.len(),
            StoredValue::ShortList(list) => list.len(),
        }
    }

    /// The expiry time, if the key expires.
    #[inline]
    pub fn expires_at(self) -> Option<ClusterTime> {
        match self.0 {
            Form::Packed(record, _) => record.expires_at(),
            Form::Whole(entry) => entry.expires_at(),
        }
    }

    /// The revision of the last change.
    #[inline]
    pub fn revision(self) -> Revision {
        match self.0 {
            Form::Packed(record, _) => record.revision(),
            Form::Whole(entry) => entry.revision,
        }
    }

    /// Whether the key has expired. It may still exist in memory.
    #[inline]
    pub fn is_expired(self, clock: ClusterTime) -> bool {
        self.expires_at().is_some_and(|expires_at| expires_at <= clock)
    }

    /// When the next field expires, if the value is a hash with fields that expire.
    #[inline]
    pub fn next_field_expiry(self) -> Option<ClusterTime> {
        match self.0 {
            Form::Whole(Entry { value: Object::ExpiringHash(hash), .. }) => hash.next_expiry(),
            _ => None,
        }
    }

    /// A copy of the entry of this key.
    #[inline]
    pub(crate) fn to_entry(self, key: KeyRef<'_>) -> Entry {
        let Form::Whole(entry) = self.0 else {
            let expires_at = self.expires_at().unwrap_or_default();
            let mut entry = Entry { value: self.to_object(), expires_at, revision: self.revision() };
            entry.update_digest(key);
            return entry;
        };
        entry.clone()
    }

    /// A copy of the value. It shares memory with the original where that is possible.
    #[inline]
    pub fn to_object(self) -> Object {
        match self.0 {
            Form::Packed(record, _) => match record.value() {
                StoredValue::Object(value) => value.to_object(),
                StoredValue::ShortList(list) => Object::List(List::of_view(list)),
            },
            Form::Whole(entry) => entry.value.clone(),
        }
    }

    /// A string that is not in a record.
    #[inline]
    fn whole_string(self) -> Option<&'a Bytes> {
        if let Form::Whole(Entry { value: Object::String(bytes), .. }) = self.0 { Some(bytes) } else { None }
    }

    /// Whether this is a string that was not hashed after its last change. Then [`EntryRef::digest`] is 0.
    pub(crate) fn is_unhashed(self) -> bool {
        self.whole_string().is_some_and(Bytes::is_digest_postponed)
    }

    /// The digest of a string that is not hashed; `None` for all other entries.
    pub(crate) fn missing_digest(self, key: KeyRef<'_>) -> Option<u64> {
        // These strings are hashed as a whole, like all strings in old builds.
        self.is_unhashed().then(|| self.old_digest(key))
    }

    /// This entry's digest in builds before release 0.2.0, which hash long strings differently. It is needed
    /// to check their snapshots.
    pub(crate) fn old_digest(self, key: KeyRef<'_>) -> u64 {
        match self.string() {
            Some(bytes) => digest_of_string(key, bytes, self.expires_at(), self.revision()),
            None => self.digest(key),
        }
    }

    /// This entry's part of the store's digest. Fast even if the value is large.
    ///
    /// Of the key, only the 32-bit hash is included. Two keys with the same hash still have different
    /// digests, because every revision is unique.
    ///
    /// Strings up to the maximum length in version 3 of the cluster are hashed as a whole, because that
    /// version does so, and its snapshots contain the digest. Longer strings and collections have a digest of
    /// their own, which is updated with each change.
    pub(crate) fn digest(self, key: KeyRef<'_>) -> u64 {
        let seed = digest_seed(key, self.expires_at(), self.revision());
        let content = match self.stored() {
            StoredValue::Object(ObjectRef::String(bytes)) => {
                match self.whole_string().and_then(|it| Some((it, it.digest()?))) {
                    None => return xxh3_64_with_seed(bytes, seed),
                    Some((string, digest)) if !string.is_hashed_in_chunks() => return digest,
                    Some((_, digest)) => digest,
                }
            }
            StoredValue::Object(value) => value.collection_digest(),
            StoredValue::ShortList(list) => list.digest(),
        };
        let parts = [self.object_type() as u64, content].map(u64::to_le_bytes);
        xxh3_64_with_seed(parts.as_flattened(), seed)
    }

    /// The sizes of the entry with its key.
    pub(crate) fn sizes(self, key: KeyRef<'_>) -> Sizes {
        let expires_at = self.expires_at();
        let (mut sizes, is_list) = match self.stored() {
            StoredValue::Object(ObjectRef::List(list)) => (list.view().sizes(), true),
            StoredValue::Object(value) => (value.sizes(), false),
            StoredValue::ShortList(list) => (list.sizes(), true),
        };
        let record_size = match self.0 {
            Form::Packed(Record(bytes), _) => Some(bytes.len()),
            Form::Whole(entry) => {
                record_bytes(key.as_bytes(), entry.value.view(), expires_at, entry.revision)
            }
        };
        // Up to cluster version 7, every list counts as a whole entry.
        let old_record_size = record_size.filter(|_| !is_list);
        let whole = key.memory() + ENTRY_BYTES;
        sizes.allocated = old_record_size.unwrap_or(whole + sizes.allocated);
        sizes.packed = old_record_size.unwrap_or(whole + sizes.packed).min(sizes.allocated);
        sizes.real = record_size.unwrap_or(whole + sizes.real).min(sizes.packed);
        sizes.counted += key.memory();
        sizes += TABLE_SIZES;
        if expires_at.is_some() {
            sizes.counted += key.memory();
            sizes += INDEX_SIZES;
        }
        sizes
    }

    /// About the memory that the entry and its key use, in bytes. It is equal on all nodes.
    pub fn memory(self, key: &Key, version: ClusterVersion) -> usize {
        self.sizes(key.view()).memory(version)
    }

    /// The size of the entry and its key for steps and limits, in bytes. It is equal in all releases.
    pub fn counted_bytes(self, key: &Key) -> usize {
        self.sizes(key.view()).counted
    }
}

/// The digest of an entry with a string that is hashed as a whole.
#[inline]
pub(crate) fn digest_of_string(
    key: KeyRef<'_>,
    string: &[u8],
    expires_at: Option<ClusterTime>,
    revision: Revision,
) -> u64 {
    xxh3_64_with_seed(string, digest_seed(key, expires_at, revision))
}

/// Compares the content, however it is stored.
impl PartialEq for EntryRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        let have_equal_values = || match (self.0, other.0) {
            (Form::Whole(one), Form::Whole(other)) => one.value == other.value,
            _ => self.to_object() == other.to_object(),
        };
        (self.expires_at(), self.revision()) == (other.expires_at(), other.revision()) && have_equal_values()
    }
}

/// The seed for hashing a value. It contains everything else that the digest of an entry depends on.
#[inline]
fn digest_seed(key: KeyRef<'_>, expires_at: Option<ClusterTime>, revision: Revision) -> u64 {
    let expires_at = expires_at.map_or(0, |expires_at| expires_at.0);
    // The rotation and the multiplication spread the numbers over all bits. Otherwise different entries could
    // easily have the same sum.
    let key_and_expiry = (u64::from(key.hash()) << 32).wrapping_add(expires_at.rotate_left(17));
    key_and_expiry.wrapping_add(revision.0.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}
