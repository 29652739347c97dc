//! The collections and long strings that a snapshot has yet to write, as they were when it began.
//!
//! They share their memory with the values in the keyspace. Of a collection, only the tree nodes that change
//! are copied, and of a string only the overwritten bytes. A value is recognized by its [`Identity`], so that
//! it stays shared when it gets another key or expiry time.
//!
//! # Known limitations
//!
//! * A value that moves to another database counts as deleted. If it is a string, its next change copies it.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::ops::Range;

use quorate_base::lower_limits;

use super::block::PartialCollection;
use crate::bytes::{Bytes, INLINE_BYTES_MAX};
use crate::keys::entry::{Entry, EntryRef};
use crate::keys::key::{Key, KeyRef};
use crate::object::{Object, ObjectRef};
use crate::transactions::old_parts::OldParts;
use crate::transactions::undo::CHANGE_BYTES;

/// Copying a string of up to this length needs about as much memory as sharing it, in bytes.
const COPIED_BYTES_MAX: usize = 512;

/// Whether an entry has a string that a snapshot shares instead of copying it.
pub(crate) fn is_long_string(entry: EntryRef<'_>) -> bool {
    let copied_max = || lower_limits::for_large(COPIED_BYTES_MAX).max(INLINE_BYTES_MAX);
    entry.string().is_some_and(|bytes| bytes.len() > copied_max())
}

/// Identifies a value of the keyspace until it changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Identity {
    /// The address of a string. No other string can get it while the snapshot holds this one.
    Address(usize),
    /// The digest of a collection. Equal collections can be confused, which only affects the estimate.
    Digest(u64),
}

impl Identity {
    pub(crate) fn of(value: ObjectRef<'_>) -> Identity {
        match value {
            ObjectRef::String(bytes) => Identity::Address(bytes.as_ptr().addr()),
            _ => Identity::Digest(value.collection_digest()),
        }
    }
}

/// A key that is not written yet.
#[derive(Clone, Debug)]
pub(super) enum Unwritten {
    /// The entry has the old revision and expiry time, but the bytes after the changes in the parts.
    String(Key, Entry, OldParts),
    Collection(PartialCollection),
}

#[derive(Clone, Debug)]
struct KeptValue {
    content: Unwritten,
    /// The value of the keyspace with which it shares memory.
    identity: Option<Identity>,
    /// The memory that only the snapshot needs, in bytes.
    own_bytes: usize,
    /// The memory that it shares, in bytes.
    shared_bytes: usize,
    /// Whether the keyspace has removed its value, so that the shared memory counts, too.
    is_removed: bool,
}

impl KeptValue {
    fn bytes(&self) -> usize {
        self.own_bytes + if self.is_removed { self.shared_bytes } else { 0 }
    }
}

/// A queue of unwritten keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptValues {
    queue: VecDeque<KeptValue>,
    /// How many values have left the queue.
    written: usize,
    /// For each shared value, its position in the queue plus `written`.
    numbers: BTreeMap<Identity, usize>,
    /// The sum of [`KeptValue::bytes`].
    bytes: usize,
}

impl KeptValues {
    /// About the memory that writing all values would free, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a collection, or a string whose clones share its bytes.
    pub(super) fn push(&mut self, key: KeyRef<'_>, entry: EntryRef<'_>) {
        let copy = entry.to_entry(key);
        let size = copy.value().view().sizes().real;
        let is_shared = !entry.is_collection() || size > CHANGE_BYTES;
        let identity = is_shared.then(|| Identity::of(copy.value().view()));
        let content = match entry.string() {
            Some(bytes) => Unwritten::String(key.to_key(), copy, OldParts::new(bytes.len())),
            None => Unwritten::Collection(PartialCollection::new(key.to_key(), copy)),
        };
        let shared_bytes = if is_shared { size } else { 0 };
        let own_bytes = size_of::<KeptValue>() + key.memory() + size - shared_bytes;
        self.numbers.extend(identity.map(|identity| (identity, self.written + self.queue.len())));
        self.bytes += own_bytes;
        self.queue.push_back(KeptValue { content, identity, own_bytes, shared_bytes, is_removed: false });
    }

    /// The key to write next.
    pub(super) fn first(&mut self) -> Option<&mut Unwritten> {
        self.queue.front_mut().map(|kept| &mut kept.content)
    }

    /// Removes the first key.
    pub(super) fn pop(&mut self) -> Option<Unwritten> {
        let kept = self.queue.pop_front()?;
        if let Some(identity) = kept.identity.filter(|it| self.numbers.get(it) == Some(&self.written)) {
            self.numbers.remove(&identity);
        }
        self.written += 1;
        self.bytes -= kept.bytes();
        Some(kept.content)
    }

    /// Records that the keyspace has removed a value, or has stored it again.
    pub(crate) fn set_removed(&mut self, entry: EntryRef<'_>, is_removed: bool) {
        if !self.numbers.is_empty() {
            self.update(entry.with_value(Identity::of), |kept| kept.is_removed = is_removed);
        }
    }

    /// Records that a collection has changed in place, and has lost elements of this size.
    pub(crate) fn count_change(&mut self, before: Identity, after: ObjectRef<'_>, removed_bytes: usize) {
        self.update(before, |kept| {
            // A copied leaf has at least one element.
            let element_bytes = after.sizes().real / after.len().max(1);
            let copied = (CHANGE_BYTES + removed_bytes.max(element_bytes)).min(kept.shared_bytes);
            kept.shared_bytes -= copied;
            kept.own_bytes += copied;
            kept.identity = Some(Identity::of(after));
        });
    }

    /// Calls `change` with a string of the keyspace. It overwrites these ranges; any if they are `None`.
    pub(crate) fn change_string<R>(
        &mut self,
        string: &mut Bytes,
        ranges: Option<&[Range<usize>]>,
        change: impl FnOnce(&mut Bytes) -> R,
    ) -> R {
        let identity = Identity::of(ObjectRef::String(string));
        if !self.numbers.contains_key(&identity) {
            return change(string);
        }
        let result = self.update(identity, |kept| {
            let Unwritten::String(_, entry, parts) = &mut kept.content else {
                unreachable!("only strings are identified by their address")
            };
            let before = parts.bytes();
            let is_saved = ranges.is_some_and(|ranges| parts.save(string, ranges));
            kept.own_bytes += parts.bytes() - before;
            if !is_saved {
                // The snapshot keeps the present bytes, so the change copies them.
                kept.own_bytes += mem::take(&mut kept.shared_bytes);
                kept.identity = None;
                return change(string);
            }
            // Without the clone of the snapshot, the string changes in place.
            *entry.value_mut() = Object::default();
            let result = change(string);
            string.lend();
            *entry.value_mut() = Object::String(string.clone());
            kept.identity = Some(Identity::of(ObjectRef::String(string)));
            result
        });
        result.expect("the string was found above")
    }

    /// Changes the value with this identity, if there is one, and updates the index and the sum.
    fn update<R>(&mut self, identity: Identity, change: impl FnOnce(&mut KeptValue) -> R) -> Option<R> {
        let number = self.numbers.remove(&identity)?;
        let kept = &mut self.queue[number - self.written];
        self.bytes -= kept.bytes();
        let result = change(kept);
        self.bytes += kept.bytes();
        self.numbers.extend(kept.identity.map(|identity| (identity, number)));
        Some(result)
    }
}
