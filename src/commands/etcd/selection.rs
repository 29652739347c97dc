//! Selects the keys of a Range response in steps, and without copying their values.
//!
//! The result is that of `range::read`, which needs one step and copies everything.

use std::ops::Range;

use quorate_base::limits::ETCD_LIST_KEYS_MAX;
use quorate_store::Keyspace;
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyVersion, KeysAtRevision, RangeEnd};

use super::range::{
    METADATA_BYTES, {self},
};
use super::requests::{EtcdError, Operation, RangeRequest, SortTarget};

/// A copy of a key with its metadata has at least this many bytes.
const COPY_BYTES_MIN: usize = 32;

/// The keys that a Range request returns. They stay the same while the store changes.
#[derive(Debug)]
pub struct Selection {
    request: RangeRequest,
    keys: KeysAtRevision,
    /// The number of keys in the range.
    count: usize,
    /// The positions in `keys` that were not visited yet. `None`: the selection is complete.
    unvisited: Option<Range<usize>>,
    /// The positions of the selected keys. When the selection is complete, they have the requested order.
    selected: Vec<usize>,
    /// Whether the limit has excluded keys.
    has_more: bool,
    /// The selected keys are copied if `keys` needs more bytes than this. `None`: the selection is not
    /// complete, or they were copied.
    copy_above: Option<usize>,
}

impl Selection {
    /// Begins to select the keys of a request.
    ///
    /// # Errors
    ///
    /// If the requested revision cannot be read.
    pub fn new(etcd: &EtcdKeys, request: RangeRequest) -> Result<Selection, EtcdError> {
        range::check_revision(etcd, request.revision)?;
        let revision = if request.revision == 0 { etcd.revision() } else { request.revision };
        let keys = KeysAtRevision::of_range(etcd, needed_range(etcd, &request, revision), revision);
        let (mut unvisited, count) = (keys.positions(), etcd.count_at(&request.range, revision));
        if request.count_only {
            unvisited.end = unvisited.start;
        } else if !request.needs_all() {
            // One more key than the limit shows whether there are more.
            unvisited.end = unvisited.start + unvisited.len().min(request.limit().saturating_add(1));
        }
        Ok(Selection {
            request,
            keys,
            count,
            unvisited: Some(unvisited),
            selected: Vec::new(),
            has_more: false,
            copy_above: None,
        })
    }

    /// See [`KeysAtRevision::follow`]. Must be called before other functions if the store may have changed.
    #[must_use]
    pub fn follow(&mut self, etcd: &EtcdKeys) -> bool {
        let is_complete = self.keys.follow(etcd);
        self.release_others();
        is_complete
    }

    /// Keeps only the selected keys, as soon as that needs less memory. At first all keys share their memory
    /// with the store, but each change of any key makes that less so.
    fn release_others(&mut self) {
        if self.copy_above.take_if(|bytes| *bytes < self.keys.size()).is_none() {
            return;
        }
        let bytes = self.keys.size_of_copy(&self.selected);
        if bytes < self.keys.size() {
            self.keys.keep_only(&mut self.selected);
        } else {
            self.copy_above = Some(bytes);
        }
    }

    /// Visits up to `keys_max` further keys. Returns whether the selection is complete.
    ///
    /// # Errors
    ///
    /// If too many keys are selected.
    pub fn advance(&mut self, space: &Keyspace, keys_max: usize) -> Result<bool, EtcdError> {
        let Some(unvisited) = &mut self.unvisited else { return Ok(true) };
        let is_included = |position: &usize| self.request.includes(self.keys.version(*position));
        self.selected.extend(unvisited.by_ref().take(keys_max).filter(is_included));
        if self.selected.len() > ETCD_LIST_KEYS_MAX {
            return Err(EtcdError::ResponseTooLarge);
        }
        if unvisited.start < unvisited.end {
            return Ok(false);
        }
        self.unvisited = None;
        self.sort(space);
        self.has_more = self.selected.len() > self.request.limit();
        self.selected.truncate(self.request.limit());
        self.selected.shrink_to_fit();
        // The exact size of a copy takes time to find out, and most selections never need it.
        self.copy_above = Some(self.selected.len() * COPY_BYTES_MIN);
        self.release_others();
        Ok(true)
    }

    /// Sorts the selected keys as requested.
    fn sort(&mut self, space: &Keyspace) {
        if self.request.sort_target == SortTarget::Key {
            return self.request.sort(&mut self.selected, |_| (KeyVersion::default(), &[]));
        }
        let find = |position: &usize| (*position, self.keys.find(*position, |key| range::value(space, key)));
        let mut found: Vec<_> = self.selected.iter().map(find).collect();
        self.request.sort(&mut found, |(_, (_, version, value))| (*version, *value));
        self.selected = found.into_iter().map(|(position, _)| position).collect();
    }

    /// The key at this place in the response, with its metadata and its value. `None` after the last one.
    pub fn get<'a>(&'a self, space: &'a Keyspace, place: usize) -> Option<(&'a [u8], KeyVersion, &'a [u8])> {
        let (key, version, value) =
            self.keys.find(*self.selected.get(place)?, |key| range::value(space, key));
        Some((key, version, if self.request.keys_only { &[] } else { value }))
    }

    /// The number of keys in the range, without the limit and the filters.
    pub fn count(&self) -> u64 {
        self.count as u64
    }

    /// Whether the limit has excluded keys.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// The memory that the selection needs in addition to the store, in bytes.
    pub fn size(&self) -> usize {
        self.keys.size() + self.selected.len() * size_of::<usize>()
    }
}

/// The part of a request's range that contains its result. At an old revision, only the later changes of
/// these keys must be undone.
fn needed_range(etcd: &EtcdKeys, request: &RangeRequest, revision: u64) -> KeyRange {
    let is_page = revision < etcd.revision() && request.limit > 0 && !request.needs_all();
    let after_page = || etcd.range_at(&request.range, revision).nth(request.limit().saturating_add(1));
    match is_page.then(after_page).flatten() {
        Some((key, ..)) => KeyRange { start: request.range.start.clone(), end: RangeEnd::Before(key.into()) },
        None => request.range.clone(),
    }
}

/// Estimates the size of the deleted values that an operation can return, in bytes. Stops as soon as it
/// exceeds `bytes_max`.
pub fn estimate_old_values(space: &Keyspace, operation: &Operation, bytes_max: usize) -> usize {
    let of_all = |operations: &[Operation]| {
        operations.iter().fold(0, |sum: usize, inner| match bytes_max.checked_sub(sum) {
            Some(left) => sum + estimate_old_values(space, inner, left),
            None => sum,
        })
    };
    match operation {
        Operation::Delete(request) if request.prev_kv => {
            estimate_keys(space, &request.range, (usize::MAX, true), bytes_max)
        }
        Operation::Txn(txn) => of_all(&txn.success).max(of_all(&txn.failure)),
        _ => 0,
    }
}

/// Estimates the size of the response to a request from the first present keys in its range, in bytes. Stops
/// as soon as it exceeds `bytes_max`.
pub fn estimate_response(space: &Keyspace, request: &RangeRequest, bytes_max: usize) -> usize {
    let limit = if request.count_only { 0 } else { request.limit() };
    estimate_keys(space, &request.range, (limit, !request.keys_only), bytes_max)
}

/// The same for up to `limit` keys of a range.
fn estimate_keys(
    space: &Keyspace,
    keys: &KeyRange,
    (limit, has_values): (usize, bool),
    bytes_max: usize,
) -> usize {
    let Some(etcd) = space.etcd() else { return 0 };
    let mut bytes = 0;
    for (key, _) in etcd.range(keys).take(limit) {
        let value_bytes = if has_values { range::value(space, key).len() } else { 0 };
        bytes += key.len() + value_bytes + METADATA_BYTES;
        if bytes > bytes_max {
            break;
        }
    }
    bytes
}
