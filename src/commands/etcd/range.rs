//! Reads keys, as they are now or as they were at an earlier revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_base::limits::{ETCD_READ_BYTES_MAX, ETCD_RESPONSE_BYTES_MAX};
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyValue, KeyVersion};
use quorate_store::{Bytes, Key, Keyspace};

use super::requests::{EtcdError, EtcdResponse, PutRequest, RangeRequest, SortTarget};

/// The number of bytes that can still be added to a response.
pub(super) struct Room(usize);

/// The changes that the earlier operations of a transaction will make when they are executed.
#[derive(Default)]
pub(super) struct Changes<'a> {
    /// The puts by their keys.
    pub(super) puts: BTreeMap<&'a Bytes, &'a PutRequest>,
    /// The number of keys that will be deleted.
    pub(super) deleted: usize,
    /// The room that is left for the values of deleted keys, once there are any. They have a higher limit
    /// than the rest of the response, which can contain the same value many times.
    pub(super) old_values: Option<Room>,
}

/// A key in the result.
struct Found<'a> {
    key: &'a [u8],
    version: KeyVersion,
    value: &'a [u8],
}

/// The approximate size of a key's metadata in a response, in bytes.
pub(super) const METADATA_BYTES: usize = 128;

impl Default for Room {
    fn default() -> Room {
        Room(ETCD_RESPONSE_BYTES_MAX)
    }
}

impl Room {
    /// The limit for a request that only reads and is no log entry, and for the values of deleted keys.
    pub(super) fn of_read() -> Room {
        Room(ETCD_READ_BYTES_MAX)
    }

    /// The room for the response to a write, which can return two of the longest values.
    pub(super) fn of_write(space: &Keyspace) -> Room {
        Room(ETCD_RESPONSE_BYTES_MAX.max(2 * space.settings().etcd_request_bytes_max()))
    }

    /// No limit, for a response whose size was checked before.
    pub(super) fn unlimited() -> Room {
        Room(usize::MAX)
    }

    /// Subtracts the size of a part of the response. Fails if that part would make the response too large.
    pub(super) fn take(&mut self, bytes: usize) -> Result<(), EtcdError> {
        self.0 = self.0.checked_sub(bytes).ok_or(EtcdError::ResponseTooLarge)?;
        Ok(())
    }

    /// Subtracts the size that the response to a request can have after `changes`. These are not executed
    /// yet, so this is an estimate, which is never too low.
    pub(super) fn reserve(
        &mut self,
        space: &Keyspace,
        etcd: &EtcdKeys,
        request: &RangeRequest,
        changes: &Changes<'_>,
    ) -> Result<(), EtcdError> {
        let has_changes = !changes.puts.is_empty() || changes.deleted > 0;
        // The changes do not affect the result of a request that names a revision. But they turn the present
        // revision into a past one, which can only be read if the history contains it (see `check_revision`).
        if request.revision > 0 && has_changes && request.revision < etcd.history().compacted() {
            return Err(EtcdError::Compacted);
        }
        if request.revision > 0 || !has_changes {
            return read(space, etcd, request, self).map(drop);
        }
        if request.count_only {
            return Ok(());
        }
        let size = |found: Found<'_>| found.size() - if request.keys_only { found.value.len() } else { 0 };
        let limit = request.limit();
        // After deletions, the response can contain keys that were beyond the limit before. In the worst
        // case, it has the largest of all these keys.
        let wanted = if request.needs_all() { usize::MAX } else { limit.saturating_add(changes.deleted) };
        let unchanged = changes.without_puts(present(space, etcd, &request.range));
        let unchanged = unchanged.filter(|found| request.includes(found.version));
        let mut sizes: Vec<usize> = unchanged.take(wanted).map(size).collect();
        sizes.sort_unstable_by_key(|size| Reverse(*size));
        sizes.truncate(limit);
        self.take(sizes.into_iter().chain(changes.puts_in(&request.range, space).map(size)).sum())
    }

    /// Like [`Room::reserve`], for a response that contains all keys in a range.
    pub(super) fn reserve_all(
        &mut self,
        space: &Keyspace,
        etcd: &EtcdKeys,
        range: &KeyRange,
        changes: &Changes<'_>,
    ) -> Result<(), EtcdError> {
        let unchanged = changes.without_puts(present(space, etcd, range));
        let mut found = unchanged.chain(changes.puts_in(range, space));
        found.try_for_each(|found| self.take(found.size()))
    }
}

impl<'a> Changes<'a> {
    /// Removes the keys from `found` to which the changes give new values.
    fn without_puts<'b>(&self, found: impl Iterator<Item = Found<'b>>) -> impl Iterator<Item = Found<'b>> {
        found.filter(|found| !self.puts.contains_key(&Bytes::from(found.key)))
    }

    /// The keys in a range to which the changes give new values, with these values.
    fn puts_in<'b>(&self, range: &KeyRange, space: &'b Keyspace) -> impl Iterator<Item = Found<'b>>
    where
        'a: 'b,
    {
        let puts = self.puts.range::<Bytes, _>(range.bounds()).map(|(_, put)| *put);
        puts.map(|put| Found { key: &put.key, version: KeyVersion::default(), value: new_value(space, put) })
    }
}

/// The present value of a key.
pub(super) fn value<'a>(space: &'a Keyspace, key: &[u8]) -> &'a [u8] {
    space.string(&Key::new(key)).ok().flatten().unwrap_or_default()
}

/// The value of the key after a put, which can keep the present one.
pub(super) fn new_value<'a>(space: &'a Keyspace, request: &'a PutRequest) -> &'a [u8] {
    request.value.as_ref().map_or_else(|| value(space, &request.key), |value| &**value)
}

/// The present keys in a range.
fn present<'a>(
    space: &'a Keyspace,
    etcd: &'a EtcdKeys,
    range: &KeyRange,
) -> impl ExactSizeIterator<Item = Found<'a>> {
    etcd.range(range).map(|(key, version)| Found { key, version, value: value(space, key) })
}

/// Copies the present keys in a range.
pub(super) fn copy_all(space: &Keyspace, etcd: &EtcdKeys, range: &KeyRange) -> Vec<KeyValue> {
    present(space, etcd, range).map(|found| found.copy()).collect()
}

/// Whether a requested revision is earlier than the present one. 0 means the present one.
fn is_past(etcd: &EtcdKeys, revision: u64) -> bool {
    (1..etcd.revision()).contains(&revision)
}

/// Checks that the keys can be read as they were at a revision. The present revision can always be read, even
/// if the latest command has changed more keys than the history can hold.
pub(super) fn check_revision(etcd: &EtcdKeys, revision: u64) -> Result<(), EtcdError> {
    if revision > etcd.revision() {
        Err(EtcdError::FutureRevision)
    } else if is_past(etcd, revision) && revision < etcd.history().compacted() {
        Err(EtcdError::Compacted)
    } else {
        Ok(())
    }
}

/// Executes a Range request.
pub(super) fn read(
    space: &Keyspace,
    etcd: &EtcdKeys,
    request: &RangeRequest,
    room: &mut Room,
) -> Result<EtcdResponse, EtcdError> {
    check_revision(etcd, request.revision)?;
    let limit = request.limit();
    // One more key than the limit shows whether there are more. As in etcd, the limit applies before sorting
    // if the request has a sort target but no sort order.
    let wanted = if request.needs_all() { usize::MAX } else { limit.saturating_add(1) };
    let wanted = if request.count_only { 0 } else { wanted };
    let (mut found, count): (Vec<Found<'_>>, _) = if is_past(etcd, request.revision) {
        let keys = etcd.range_at(&request.range, request.revision).take(wanted);
        let found = keys.map(|(key, version, old)| Found {
            key,
            version,
            value: old.unwrap_or_else(|| value(space, key)),
        });
        (found.collect(), etcd.count_at(&request.range, request.revision))
    } else {
        let keys = present(space, etcd, &request.range);
        let count = keys.len();
        (keys.take(wanted).collect(), count)
    };
    found.retain(|found| request.includes(found.version));
    request.sort(&mut found, |found| (found.version, found.value));
    let has_more = found.len() > limit;
    found.truncate(limit);
    if request.keys_only {
        found.iter_mut().for_each(|found| found.value = &[]);
    }
    found.iter().try_for_each(|found| room.take(found.size()))?;
    let keys = found.iter().map(Found::copy).collect();
    let count = u64::try_from(count).expect("a count fits in 64 bits");
    Ok(EtcdResponse::Range { keys, has_more, count, revision: etcd.revision() })
}

impl Found<'_> {
    /// The approximate size of the key in a response, in bytes.
    fn size(&self) -> usize {
        self.key.len() + self.value.len() + METADATA_BYTES
    }

    fn copy(&self) -> KeyValue {
        KeyValue { key: self.key.into(), value: self.value.into(), version: self.version }
    }
}

impl RangeRequest {
    /// The maximum number of keys in the response.
    pub(super) fn limit(&self) -> usize {
        usize::try_from(self.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// Whether all keys in the range must be sorted or filtered before the limit applies.
    pub(super) fn needs_all(&self) -> bool {
        self.order.is_some() || (self.mod_revisions, self.create_revisions) != ((0, 0), (0, 0))
    }

    /// Whether the revisions of a key are in the requested ranges.
    pub(super) fn includes(&self, version: KeyVersion) -> bool {
        let is_between = |revision: u64, (lowest, highest): (u64, u64)| {
            revision >= lowest && (highest == 0 || revision <= highest)
        };
        is_between(version.mod_revision, self.mod_revisions)
            && is_between(version.create_revision, self.create_revisions)
    }

    /// Sorts the keys as requested. `found` must be in the order of the keys. `parts` returns the metadata
    /// and the value of a key.
    pub(super) fn sort<'a, T>(&self, found: &mut [T], parts: impl Fn(&T) -> (KeyVersion, &'a [u8])) {
        let number = |version: KeyVersion| match self.sort_target {
            SortTarget::Version => version.version,
            SortTarget::Create => version.create_revision,
            SortTarget::Mod => version.mod_revision,
            SortTarget::Key | SortTarget::Value => 0,
        };
        let is_descending = self.order == Some(true);
        let compare = |one: &T, other: &T| {
            let ((one, one_value), (other, other_value)) = (parts(one), parts(other));
            let order = match self.sort_target {
                SortTarget::Value => one_value.cmp(other_value),
                _ => number(one).cmp(&number(other)),
            };
            if is_descending { order.reverse() } else { order }
        };
        match self.sort_target {
            SortTarget::Key if is_descending => found.reverse(),
            SortTarget::Key => {}
            _ => found.sort_by(compare),
        }
    }
}
