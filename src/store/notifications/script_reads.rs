//! The keys that scripts have read for clients with CLIENT TRACKING. They are not replicated.

use std::collections::BTreeSet;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_base::limits::SCRIPT_READS_BYTES_MAX;

use crate::keys::key::Key;
use crate::types::Origin;

/// The keys that a script has read without declaring them.
#[derive(Debug)]
pub struct UndeclaredKeys {
    /// The connection that has called the script.
    pub reader: Origin,
    /// `None` if there were too many.
    pub keys: Option<BTreeSet<Key>>,
}

/// Only one thread uses this: the lock lets scripts that only read record keys, too.
#[derive(Debug, Default)]
pub struct ScriptReads {
    recorded: Mutex<Recorded>,
    /// Whether a script outside of the log has read undeclared keys.
    needs_entry: AtomicBool,
}

#[derive(Debug, Default)]
struct Recorded {
    /// The keys of the running script, and their size in bytes.
    running: (BTreeSet<Key>, usize),
    /// The scripts of the log entry that is being executed.
    of_entry: Vec<UndeclaredKeys>,
    /// The scripts of earlier log entries, with the indexes of these.
    finished: Vec<(u64, UndeclaredKeys)>,
}

impl ScriptReads {
    /// Records that the running script reads a key.
    pub fn add(&self, key: Key) {
        let ((keys, bytes), size) = (&mut self.lock().running, key.as_bytes().len() + 64);
        if *bytes <= SCRIPT_READS_BYTES_MAX && keys.insert(key) {
            *bytes += size;
        }
    }

    /// Ends the running script. `None` if it has only read the keys that it has declared.
    pub fn end_script(&self, reader: Origin, declared: &[Key]) -> Option<UndeclaredKeys> {
        let (mut keys, bytes) = mem::take(&mut self.lock().running);
        for key in declared {
            keys.remove(key);
        }
        let keys = (bytes <= SCRIPT_READS_BYTES_MAX).then_some(keys);
        keys.as_ref().is_none_or(|keys| !keys.is_empty()).then_some(UndeclaredKeys { reader, keys })
    }

    /// Keeps the keys of a script in the present log entry.
    pub fn keep(&self, keys: UndeclaredKeys) {
        self.lock().of_entry.push(keys);
    }

    /// Must be called after the log entry with this index, if changed keys were recorded for it.
    pub fn end_entry(&self, index: u64) {
        let Recorded { of_entry, finished, .. } = &mut *self.lock();
        finished.extend(of_entry.drain(..).map(|keys| (index, keys)));
    }

    /// The keys that were kept since the last call, with the indexes of their log entries.
    pub fn take(&self) -> Vec<(u64, UndeclaredKeys)> {
        mem::take(&mut self.lock().finished)
    }

    /// Records that the present read must be repeated in a log entry.
    pub fn request_entry(&self) {
        self.needs_entry.store(true, Ordering::Relaxed);
    }

    /// Whether [`ScriptReads::request_entry`] was called since the last call of this function.
    pub fn take_entry_request(&mut self) -> bool {
        mem::take(self.needs_entry.get_mut())
    }

    fn lock(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
