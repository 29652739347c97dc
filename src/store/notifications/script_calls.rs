//! The commands that scripts have called, for INFO and MONITOR. They are not part of the replicated state: a
//! node records their words only while one of its clients has sent MONITOR.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::types::Database;

/// A command of a script: its database and its words.
pub type ScriptCall = (Database, Vec<Vec<u8>>);

/// The commands since the last call of [`ScriptCalls::take`]. Only one thread uses them: the lock lets
/// scripts that only read record commands, too.
#[derive(Debug, Default)]
pub struct ScriptCalls {
    /// How many more bytes are recorded.
    room: AtomicUsize,
    calls: Mutex<Vec<ScriptCall>>,
    /// Rows of the table of commands, and how often each was called.
    counts: Mutex<Vec<(usize, u64)>>,
}

impl ScriptCalls {
    /// Records a command, unless there is no room.
    pub fn record(&self, database: Database, words: &[&[u8]]) {
        let room = self.room.load(Ordering::Relaxed);
        if room > 0 {
            let bytes = words.iter().map(|word| word.len() + 1).sum();
            self.room.store(room.saturating_sub(bytes), Ordering::Relaxed);
            self.lock().push((database, words.iter().map(|word| word.to_vec()).collect()));
        }
    }

    /// Returns the recorded commands, and records about `room` bytes from now on.
    pub fn take(&self, room: usize) -> Vec<ScriptCall> {
        self.room.store(room, Ordering::Relaxed);
        std::mem::take(&mut self.lock())
    }

    /// Counts a call of the command in this row of the table.
    pub fn count(&self, row: usize) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        match counts.iter_mut().find(|(known, _)| *known == row) {
            Some((_, count)) => *count += 1,
            None => counts.push((row, 1)),
        }
    }

    /// Returns the counts since the last call of this function.
    pub fn take_counts(&self) -> Vec<(usize, u64)> {
        std::mem::take(&mut self.counts.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<ScriptCall>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
