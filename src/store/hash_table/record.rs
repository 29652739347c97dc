//! A short key with a small value and their metadata, as bytes without pointers.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the type, whether there is an expiry time, whether the revision is long, the size of the padding |
//! | 1 | the length of the key |
//! | 5 or 8 | the revision |
//! | 0 or 8 | the expiry time |
//! | the rest | the key, the value, and padding up to the next size that records have |
//!
//! Records only exist in memory.

use crate::keys::entry::Revision;
use crate::object::{ListHead, ListRef, MapRef, ObjectRef, SmallRef, SortedSetRef};
use crate::types::ClusterTime;

/// A longer string is not stored in a record, because its digest would be calculated again for each change.
const STRING_BYTES_MAX: usize = 256;

/// The size of the smallest record, in bytes.
pub(crate) const RECORD_BYTES_MIN: usize = 16;

/// Up to this size, records have a multiple of 4 bytes; larger ones of 16.
const FINE_BYTES_MAX: usize = 256;

// The first byte.
const STRING: u8 = 0;
const HASH: u8 = 1;
/// The head of the value tells the two apart.
const SET_OR_LIST: u8 = 2;
const SORTED_SET: u8 = 3;
const TYPE_BITS: u8 = 3;
const EXPIRES: u8 = 4;
const LONG_REVISION: u8 = 8;
const PADDING_SHIFT: u32 = 4;

const SHORT_REVISION_BYTES: usize = 5;

/// The number of a size that records have. The numbers are small and ascending.
pub(crate) fn class_of(size: usize) -> usize {
    if size <= FINE_BYTES_MAX { size / 4 } else { FINE_BYTES_MAX / 4 + (size - FINE_BYTES_MAX) / 16 }
}

/// The offset of the expiry time, in a record with this first byte.
#[inline]
fn revision_end(flags: u8) -> usize {
    2 + if flags & LONG_REVISION == 0 { SHORT_REVISION_BYTES } else { 8 }
}

/// The offset of the key, in a record with this first byte.
#[inline]
fn key_start(flags: u8) -> usize {
    revision_end(flags) + if flags & EXPIRES == 0 { 0 } else { 8 }
}

/// The bits of the first byte that say which numbers precede the key.
#[inline]
fn flags_of(expires_at: Option<ClusterTime>, revision: Revision) -> u8 {
    let is_long = revision.0 >> (8 * SHORT_REVISION_BYTES) != 0;
    (if expires_at.is_some() { EXPIRES } else { 0 }) | if is_long { LONG_REVISION } else { 0 }
}

/// The size of a record with this many bytes before its padding.
#[inline]
fn padded(used: usize) -> usize {
    let size = if used <= FINE_BYTES_MAX { used.next_multiple_of(4) } else { used.next_multiple_of(16) };
    size.max(RECORD_BYTES_MIN)
}

/// The size of the record for an entry, even if its value has not returned to the small form yet. `None` if
/// the key is too long, or the value too large.
#[inline]
pub(crate) fn record_bytes(
    key: &[u8],
    value: ObjectRef<'_>,
    expires_at: Option<ClusterTime>,
    revision: Revision,
) -> Option<usize> {
    let value_bytes = match value {
        ObjectRef::String(bytes) if bytes.len() <= STRING_BYTES_MAX => bytes.len(),
        ObjectRef::Hash(map) | ObjectRef::Set(map) => map.small_bytes()?,
        ObjectRef::List(list) => list.view().record_bytes()?,
        ObjectRef::SortedSet(set) => set.small_bytes()?,
        _ => return None,
    };
    let key_bytes = usize::from(u8::try_from(key.len()).ok()?);
    Some(padded(key_start(flags_of(expires_at, revision)) + key_bytes + value_bytes))
}

/// The content of a record that is not written yet.
#[derive(Clone, Copy)]
pub(crate) struct NewRecord<'a> {
    head: [u8; 2],
    revision: Revision,
    expires_at: ClusterTime,
    key: &'a [u8],
    /// The first part of the value, if that is a list.
    list_head: Option<ListHead>,
    value: &'a [u8],
    /// The size with the padding, in bytes.
    pub(crate) size: usize,
}

impl<'a> NewRecord<'a> {
    /// `None` if the key is too long, or the value is not small.
    #[inline]
    pub(crate) fn new(
        key: &'a [u8],
        value: ObjectRef<'a>,
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Option<NewRecord<'a>> {
        let mut list_head = None;
        let (mut flags, value) = match value {
            ObjectRef::String(bytes) if bytes.len() <= STRING_BYTES_MAX => (STRING, bytes),
            ObjectRef::Hash(map) => (HASH, map.small()?.0),
            ObjectRef::Set(map) => (SET_OR_LIST, map.small()?.0),
            ObjectRef::List(list) => {
                let (head, leaf) = list.view().to_record()?;
                list_head = Some(head);
                (SET_OR_LIST, leaf)
            }
            ObjectRef::SortedSet(set) => (SORTED_SET, set.small()?.0),
            _ => return None,
        };
        flags |= flags_of(expires_at, revision);
        let used = key_start(flags) + key.len() + list_head.map_or(0, |head| head.len()) + value.len();
        let size = padded(used);
        let head = [flags | u8::try_from(size - used).ok()? << PADDING_SHIFT, u8::try_from(key.len()).ok()?];
        let expires_at = expires_at.unwrap_or_default();
        Some(NewRecord { head, revision, expires_at, key, list_head, value, size })
    }

    /// Overwrites `bytes`, which have the size of the record.
    #[inline]
    pub(crate) fn write(&self, bytes: &mut [u8]) {
        let flags = self.head[0];
        bytes[..2].copy_from_slice(&self.head);
        // The next field replaces the zeros after a short revision.
        bytes[2..10].copy_from_slice(&self.revision.0.to_le_bytes());
        if flags & EXPIRES != 0 {
            bytes[revision_end(flags)..][..8].copy_from_slice(&self.expires_at.0.to_le_bytes());
        }
        let (key, mut rest) = bytes[key_start(flags)..].split_at_mut(self.key.len());
        key.copy_from_slice(self.key);
        if let Some(head) = &self.list_head {
            rest[..head.len()].copy_from_slice(head);
            rest = &mut rest[head.len()..];
        }
        rest[..self.value.len()].copy_from_slice(self.value);
    }
}

/// Replaces the string and the numbers of a record for which [`Record::string_like`] has returned a string.
#[inline]
pub(crate) fn overwrite_string(
    record: &mut [u8],
    string: &[u8],
    expires_at: Option<ClusterTime>,
    revision: Revision,
) {
    let flags = record[0];
    let revision = revision.0.to_le_bytes();
    record[2..][..SHORT_REVISION_BYTES].copy_from_slice(&revision[..SHORT_REVISION_BYTES]);

    if let Some(time) = expires_at {
        record[revision_end(flags)..][..8].copy_from_slice(&time.0.to_le_bytes());
    }

    let start = key_start(flags) + usize::from(record[1]);
    record[start..][..string.len()].copy_from_slice(string);
}

/// The bytes of a record, with its padding.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a>(pub(crate) &'a [u8]);

impl<'a> Record<'a> {
    #[inline]
    fn number_at(self, offset: usize) -> u64 {
        u64::from_le_bytes(*self.0[offset..].first_chunk().expect("the record is complete"))
    }

    #[inline]
    pub(crate) fn revision(self) -> Revision {
        let unused_bytes = 10 - revision_end(self.0[0]);
        Revision(self.number_at(2) & u64::MAX >> (8 * unused_bytes))
    }

    #[inline]
    pub(crate) fn expires_at(self) -> Option<ClusterTime> {
        (self.0[0] & EXPIRES != 0).then(|| ClusterTime(self.number_at(revision_end(self.0[0]))))
    }

    #[inline]
    pub(crate) fn key(self) -> &'a [u8] {
        &self.0[key_start(self.0[0])..][..usize::from(self.0[1])]
    }

    /// The value, if it is a string whose place this one can take without a change of the layout.
    #[inline]
    pub(crate) fn string_like(
        self,
        string: &[u8],
        expires_at: Option<ClusterTime>,
        revision: Revision,
    ) -> Option<&'a [u8]> {
        let flags = flags_of(expires_at, revision);
        let has_layout = self.0[0] & (EXPIRES | LONG_REVISION) == flags && flags & LONG_REVISION == 0;

        match self.value() {
            StoredValue::Object(ObjectRef::String(old)) if has_layout && old.len() == string.len() => {
                Some(old)
            }
            _ => None,
        }
    }

    #[inline(always)]
    #[allow(clippy::inline_always, reason = "most callers need only a part of the result")]
    pub(crate) fn value(self) -> StoredValue<'a> {
        let (flags, key_bytes) = (self.0[0], usize::from(self.0[1]));
        let bytes = &self.0[key_start(flags) + key_bytes..self.0.len() - usize::from(flags >> PADDING_SHIFT)];
        StoredValue::Object(match flags & TYPE_BITS {
            STRING => ObjectRef::String(bytes),
            HASH => ObjectRef::Hash(MapRef::of_small(SmallRef(bytes))),
            SET_OR_LIST => match ListRef::of_record(bytes) {
                Some(list) => return StoredValue::ShortList(list),
                None => ObjectRef::Set(MapRef::of_small(SmallRef(bytes))),
            },
            _ => ObjectRef::SortedSet(SortedSetRef::of_small(SmallRef(bytes))),
        })
    }
}

/// A value as the table has it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoredValue<'a> {
    Object(ObjectRef<'a>),
    /// A list in a record, to which no [`ObjectRef`] can refer.
    ShortList(ListRef<'a>),
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_record_returns_what_was_written() {
        let times = [None, Some(ClusterTime(1)), Some(ClusterTime(u64::MAX))];
        let revisions = [0, (1 << 40) - 1, 1 << 40, Revision::LIMIT.0 - 1].map(Revision);
        for (key, value) in
            [0, 1, 12, 255].into_iter().flat_map(|key| (0..=256).map(move |value| (key, value)))
        {
            let (key, value) = (vec![0xFE; key], vec![0xFD; value]);
            for (time, revision) in times.into_iter().flat_map(|time| revisions.map(|it| (time, it))) {
                let new = NewRecord::new(&key, ObjectRef::String(&value), time, revision).unwrap();
                let mut bytes = vec![0xFF; new.size];
                new.write(&mut bytes);
                let record = Record(&bytes);
                assert_eq!(
                    (record.key(), record.expires_at(), record.revision()),
                    (&key[..], time, revision)
                );
                assert_matches!(record.value(), StoredValue::Object(ObjectRef::String(it)) if it == value);
            }
        }
        assert!(NewRecord::new(&[0; 256], ObjectRef::String(b""), None, Revision(1)).is_none());
    }
}
