//! The entries of keys before a script or a transaction has changed them.
//!
//! If it exceeds a limit, all its changes are undone. Until then they are visible to no other client,
//! because a node executes nothing else meanwhile.
//!
//! A copy of a collection is cheap, but that of a long string is not. So if a script changes only parts of a
//! string, such as a bit, only these parts are saved.
//!
//! The memory of the old entries counts for the [`Room`](crate::Room) of a log entry. So it is estimated from
//! the changes, and is equal on all nodes.

use quorate_base::lower_limits;
use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use super::old_parts::OldParts;
use crate::keys::entry::{Entry, EntryRef};
use crate::keys::key::Key;
use crate::object::Object;
use crate::types::ClusterTime;
use crate::{Keyspace, Rule};

/// Up to this number of entries are stored in a list, which keeps its memory for the next script. Most
/// scripts change no more keys.
const LISTED_MAX: usize = 8;

/// Strings up to this length are always copied, in bytes.
const COPIED_BYTES_MAX: usize = 1 << 10;

/// The memory for an old entry besides its key and its value, in bytes.
const ENTRY_BYTES: usize = 160;

/// A change of a collection copies about this many bytes that it has shared with its old entry.
pub(crate) const CHANGE_BYTES: usize = 2 << 10;

/// What is needed to restore one key.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldEntry {
    /// The entry after the changes in `parts`, and before all others; `Some(None)` if the key did not exist.
    /// `None` if there were no other changes.
    copy: Option<Option<Entry>>,
    parts: Option<Box<OldString>>,
    /// How much of `copy` is not counted yet, because it is shared with the present entry, in bytes.
    shared_bytes: usize,
}

/// What has changed of a string.
#[derive(Clone, Debug)]
pub(crate) struct OldString {
    pub(crate) parts: OldParts,
    pub(crate) expires_at: Option<ClusterTime>,
}

impl OldEntry {
    /// What has changed, if the key still has the same string.
    pub(crate) fn changed_in_place(&self) -> Option<&OldString> {
        self.parts.as_deref().filter(|_| self.copy.is_none())
    }

    /// The value and the expiry time before the script; `None` if the key did not exist. `present` is the
    /// entry of the key now.
    pub(crate) fn restore(
        self,
        key: &Key,
        present: Option<EntryRef<'_>>,
    ) -> Option<(Object, Option<ClusterTime>)> {
        let entry = self.copy.unwrap_or_else(|| present.map(|entry| entry.to_entry(key.view())))?;
        let (Some(old), Object::String(changed)) = (self.parts, entry.value()) else {
            let expires_at = entry.expires_at();
            return Some((entry.into_value(), expires_at));
        };
        let mut bytes = changed[..old.parts.length()].to_vec();
        old.parts.write_back(&mut bytes);
        Some((bytes.into(), old.expires_at))
    }

    fn copied(&self) -> Option<&Entry> {
        self.copy.as_ref()?.as_ref()
    }
}

/// Old entries of a database.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldEntries {
    recording: Recording,
    /// The first entries, in the order of the changes.
    listed: Vec<(Key, OldEntry)>,
    /// The entries after them.
    more: BTreeMap<Key, OldEntry>,
    /// About the memory that they need in addition to the present entries.
    bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Recording {
    #[default]
    Off,
    On,
    /// The present change is saved already.
    Paused,
    /// The keyspace has set all entries aside. An undo drops the later ones, so their changes are not saved.
    Flushed,
    /// All keys were deleted or replaced before cluster version 8. These changes remain.
    GivenUp,
}

impl OldEntries {
    /// Must be called before a script runs.
    pub(crate) fn begin(&mut self) {
        (self.recording, self.bytes) = (Recording::On, 0);
    }

    /// About the memory that the old entries need in addition to the present ones, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        if self.is_recording() { self.bytes } else { 0 }
    }

    /// Whether a script is running, even if the recording was given up.
    pub(crate) fn is_recording(&self) -> bool {
        self.recording != Recording::Off
    }

    /// Must be called before the entry of a key is replaced or removed.
    pub(crate) fn save(&mut self, key: &Key, old: Option<EntryRef<'_>>) {
        if self.recording == Recording::On {
            self.bytes += mem::take(&mut self.with_copy(key, old).shared_bytes) as u64;
        }
    }

    /// Must be called before a collection changes in place. The copy is cheap: the collection shares its
    /// memory with it, except for what changes.
    pub(crate) fn save_shared(&mut self, key: &Key, old: Option<EntryRef<'_>>) {
        if self.recording == Recording::On {
            self.with_copy(key, old);
        }
    }

    /// Must be called after such a change, with the size of the elements that it has removed.
    pub(crate) fn count_change(&mut self, key: &Key, removed_bytes: usize) {
        if self.recording == Recording::On {
            let shared = &mut self.of(key).shared_bytes;
            let copied = (CHANGE_BYTES + removed_bytes).min(*shared);
            *shared -= copied;
            self.bytes += copied as u64;
        }
    }

    /// What is saved of a key. The first call copies its entry.
    fn with_copy(&mut self, key: &Key, old: Option<EntryRef<'_>>) -> &mut OldEntry {
        let saved = self.of(key);
        if saved.copy.is_none() {
            saved.shared_bytes = ENTRY_BYTES + old.map_or(key.as_bytes().len(), |old| old.counted_bytes(key));
            saved.copy = Some(old.map(|old| old.to_entry(key.view())));
        }
        saved
    }

    /// Like `save`, before a change of only the expiry time and these bytes of a string, which may also grow.
    pub(crate) fn save_parts(&mut self, key: &Key, old: EntryRef<'_>, ranges: &[Range<usize>]) {
        let string = match old.string() {
            _ if self.recording != Recording::On => return,
            Some(string) if string.len() > lower_limits::for_large(COPIED_BYTES_MAX) => string,
            _ => return self.save(key, Some(old)),
        };
        let OldEntry { copy: None, parts, .. } = self.of(key) else { return };
        let new = || Box::new(OldString { parts: OldParts::new(string.len()), expires_at: old.expires_at() });
        let saved = &mut parts.get_or_insert_with(new).parts;
        let before = saved.bytes();
        if !saved.save(string, ranges) {
            return self.save(key, Some(old));
        }
        self.bytes += (saved.bytes() - before) as u64;
    }

    /// Must be called before a string is overwritten. If it has moved here, that copies it.
    pub(crate) fn count_moved_string(&mut self, key: &Key) {
        if self.recording == Recording::On {
            self.bytes += mem::take(&mut self.of(key).shared_bytes) as u64;
        }
    }

    /// Saves nothing from a call with `true` until one with `false`.
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        if matches!(self.recording, Recording::On | Recording::Paused) {
            self.recording = if is_paused { Recording::Paused } else { Recording::On };
        }
    }

    /// What is saved of a key. Adds the key if it is new.
    fn of(&mut self, key: &Key) -> &mut OldEntry {
        let position = self.listed.iter().position(|(other, _)| other == key).unwrap_or(self.listed.len());
        if position == LISTED_MAX {
            return self.more.entry(key.clone()).or_default();
        }
        if position == self.listed.len() {
            self.listed.push((key.clone(), OldEntry::default()));
        }
        &mut self.listed[position].1
    }

    /// Must be called when all entries are set aside, with their size in bytes.
    pub(crate) fn note_flush(&mut self, bytes: usize) {
        (self.recording, self.bytes) = (Recording::Flushed, self.bytes + bytes as u64);
    }

    /// Before cluster version 8, must be called before all keys are deleted or replaced.
    /// That cannot be undone, so this drops the old entries, and records no more of them for this script.
    pub(crate) fn give_up(&mut self) {
        if self.is_recording() {
            *self = OldEntries { recording: Recording::GivenUp, ..OldEntries::default() };
        }
    }

    /// Whether all changes since `begin` can be undone; `false` after `give_up`.
    pub(crate) fn is_complete(&self) -> bool {
        self.recording != Recording::GivenUp
    }

    /// Ends the recording. Calls `visit` with each old entry before it is dropped.
    pub(crate) fn forget(&mut self, mut visit: impl FnMut(&Entry)) {
        self.recording = Recording::Off;
        self.listed.iter().filter_map(|(_, old)| old.copied()).for_each(&mut visit);
        self.listed.clear();
        if !self.more.is_empty() {
            mem::take(&mut self.more).values().filter_map(OldEntry::copied).for_each(visit);
        }
    }

    /// Ends the recording, and returns the old entries.
    pub(crate) fn end(&mut self) -> impl Iterator<Item = (Key, OldEntry)> {
        self.recording = Recording::Off;
        self.listed.drain(..).chain(mem::take(&mut self.more))
    }
}

/// The bytes that a value shares with its old entry, while it moves to another key. It needs no more
/// memory there, so they only count when it changes.
#[derive(Debug)]
pub struct MovedBytes(usize);

impl MovedBytes {
    /// Must be called before the value is taken from its key.
    pub fn take(space: &mut Keyspace, key: &Key) -> MovedBytes {
        if space.old_entries.recording != Recording::On || !space.version().has(Rule::WholeTransactions) {
            return MovedBytes(0);
        }
        space.lend_string(key);
        let shares_strings = space.version().has(Rule::UndoInPlace);
        let entry = space.entries.get(key).filter(|entry| match entry.string() {
            // The undo of a string with saved parts needs a copy.
            Some(bytes) => {
                shares_strings && bytes.len() > COPIED_BYTES_MAX && space.old_entries.of(key).parts.is_none()
            }
            None => true,
        });
        let Some(entry) = entry else { return MovedBytes(0) };
        MovedBytes(mem::take(&mut space.old_entries.with_copy(key, Some(entry)).shared_bytes))
    }

    /// Must be called after the value was put at its new key.
    pub fn put(self, space: &mut Keyspace, key: &Key) {
        match space.old_entries.recording {
            Recording::On if self.0 > 0 => space.old_entries.of(key).shared_bytes += self.0,
            _ => space.old_entries.bytes += self.0 as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Bytes, Expiry};

    #[test]
    fn a_long_string_is_only_copied_when_its_saved_parts_would_be_larger() {
        let (mut space, key) = (Keyspace::latest(), Key::from("k"));
        space.put(key.clone(), vec![0; 100_000].into(), Expiry::Never);
        space.old_entries.begin();
        space.set_expiry(key.clone(), Expiry::At(ClusterTime(9)));
        let mut is_copied_after = |count: usize| {
            for part in (0..count).map(|at| at..at + 1) {
                let write = |value: &mut Bytes| value.write(part.clone(), |bytes| bytes.fill(1));
                space.change_parts(key.clone(), std::slice::from_ref(&part), write).expect("a string");
            }
            space.old_entries.of(&key).copy.is_some()
        };
        assert_eq!([is_copied_after(1_000), is_copied_after(3_000)], [false, true]);
    }
}
