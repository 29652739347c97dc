//! The entries of keys before a script has changed them.
//!
//! If a script exceeds a limit, all its changes are undone. Until then they are visible to the script only,
//! because a node executes nothing else meanwhile.

use std::collections::BTreeMap;
use std::mem;

use super::entry::Entry;
use super::key::Key;

/// Up to this number of entries are stored in a list, which keeps its memory for the next script. Most
/// scripts change no more keys.
const LISTED_MAX: usize = 8;

/// Old entries of a database.
#[derive(Clone, Debug, Default)]
pub(super) struct OldEntries {
    recording: Recording,
    /// The first entries, in the order of the changes. `None`: the key did not exist.
    listed: Vec<(Key, Option<Entry>)>,
    /// The entries after them.
    more: BTreeMap<Key, Option<Entry>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Recording {
    #[default]
    Off,
    On,
    /// All keys were deleted or replaced. Their number has no limit, so these changes remain.
    GivenUp,
}

impl OldEntries {
    /// Must be called before a script runs.
    pub(super) fn begin(&mut self) {
        self.recording = Recording::On;
    }

    /// Whether a script is running, even if the recording was given up.
    pub(super) fn is_recording(&self) -> bool {
        self.recording != Recording::Off
    }

    /// Must be called before the entry of a key changes. Only the first call for a key has an effect. The
    /// copy is cheap: a collection shares its memory with it, except for what changes.
    pub(super) fn save(&mut self, key: &Key, old: Option<&Entry>) {
        if self.recording == Recording::On {
            self.save_first(key, old);
        }
    }

    /// Stores the old entry of a key, unless one is stored already: only the entry from before the script is
    /// restored.
    fn save_first(&mut self, key: &Key, old: Option<&Entry>) {
        if self.listed.iter().any(|(other, _)| other == key) || self.more.contains_key(key) {
            return;
        }
        if self.listed.len() < LISTED_MAX {
            self.listed.push((key.clone(), old.cloned()));
        } else {
            self.more.insert(key.clone(), old.cloned());
        }
    }

    /// Must be called before all keys are deleted or replaced. That cannot be undone, so this drops the old
    /// entries, and records no more of them for this script.
    pub(super) fn give_up(&mut self) {
        if self.is_recording() {
            *self = OldEntries { recording: Recording::GivenUp, ..OldEntries::default() };
        }
    }

    /// Whether all changes since `begin` can be undone; `false` after `give_up`.
    pub(super) fn is_complete(&self) -> bool {
        self.recording != Recording::GivenUp
    }

    /// Ends the recording. Calls `visit` with each old entry before it is dropped.
    pub(super) fn forget(&mut self, mut visit: impl FnMut(&Entry)) {
        self.recording = Recording::Off;
        self.listed.iter().filter_map(|(_, entry)| entry.as_ref()).for_each(&mut visit);
        self.listed.clear();
        if !self.more.is_empty() {
            mem::take(&mut self.more).values().flatten().for_each(visit);
        }
    }

    /// Ends the recording, and returns the old entries.
    pub(super) fn end(&mut self) -> impl Iterator<Item = (Key, Option<Entry>)> {
        self.recording = Recording::Off;
        self.listed.drain(..).chain(mem::take(&mut self.more))
    }
}
