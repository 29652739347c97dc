//! A file between the thread that receives changes and the one that applies them.
//!
//! The server disconnects a replica that receives too slowly. So changes are received at full speed, also
//! while the snapshot is loaded.

use std::fs::{
    File, OpenOptions, {self},
};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_runtime::arbitrary_seed;

/// When everything was read, a file of this size is emptied, in bytes.
const FILE_BYTES: u64 = 64 << 20;

/// Maximum number of bytes that are read at once.
const READ_BYTES_MAX: u64 = 1 << 20;

/// Creates a file without a name, which disappears with this process. Only its owner can read it meanwhile,
/// because it contains keys.
pub(super) fn temporary_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("quorate-import-{:016x}", arbitrary_seed()));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// The state of the file.
#[derive(Default)]
struct SpoolState {
    written: u64,
    read: u64,
    /// Why nothing more will be written.
    end: Option<String>,
    /// Whether the reader has no interest in more.
    is_abandoned: bool,
    /// How many bytes of changes the cluster has stored, as the server counts them.
    applied: u64,
    /// Whether the server waits for this number.
    is_asked: bool,
}

/// Changes that were received and not applied yet.
pub(super) struct Spool {
    file: File,
    state: Mutex<SpoolState>,
    changed: Condvar,
}

impl Spool {
    /// An empty spool. `applied` is the offset up to which the cluster has stored changes.
    pub(super) fn create(applied: u64) -> io::Result<Spool> {
        let state = Mutex::new(SpoolState { applied, ..SpoolState::default() });
        Ok(Spool { file: temporary_file()?, state, changed: Condvar::new() })
    }

    fn state(&self) -> MutexGuard<'_, SpoolState> {
        // A panic ends the process, so the state is valid.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds changes. Returns `false` if nobody reads them any more.
    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<bool> {
        let mut state = self.state();
        if state.read == state.written && state.written >= FILE_BYTES {
            self.file.set_len(0)?;
            (state.read, state.written) = (0, 0);
        }
        self.file.write_all_at(bytes, state.written)?;
        state.written += bytes.len() as u64;
        self.changed.notify_all();
        Ok(!state.is_abandoned)
    }

    /// No further changes follow, for this reason.
    pub(super) fn end(&self, reason: String) {
        self.state().end = Some(reason);
        self.changed.notify_all();
    }

    /// The next changes. Waits until there are some, but not longer than `patience`.
    ///
    /// # Errors
    ///
    /// The reason if no more will follow.
    pub(super) fn read(&self, patience: Duration) -> Result<Vec<u8>, String> {
        let is_idle = |state: &mut SpoolState| state.read == state.written && state.end.is_none();
        let waited = self.changed.wait_timeout_while(self.state(), patience, is_idle);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let count = (state.written - state.read).min(READ_BYTES_MAX);
        if let Some(end) = state.end.clone().filter(|_| count == 0) {
            return Err(end);
        }
        let mut bytes = vec![0; usize::try_from(count).expect("it is limited")];
        self.file.read_exact_at(&mut bytes, state.read).map_err(|error| error.to_string())?;
        state.read += count;
        Ok(bytes)
    }

    /// The number of bytes that were not read yet.
    pub(super) fn unread(&self) -> u64 {
        let state = self.state();
        state.written - state.read
    }

    /// The cluster has stored all changes up to this offset. `is_asked`: the server waits for it.
    pub(super) fn set_applied(&self, bytes: u64, is_asked: bool) {
        let mut state = self.state();
        state.applied = bytes;
        state.is_asked |= is_asked;
    }

    /// The offset up to which the cluster has stored changes, and whether the server has asked for it since
    /// the last call. The receiving thread sends the offset as `REPLCONF ACK`.
    pub(super) fn applied(&self) -> (u64, bool) {
        let mut state = self.state();
        (state.applied, std::mem::take(&mut state.is_asked))
    }

    /// Tells the writer to stop.
    pub(super) fn abandon(&self) {
        self.state().is_abandoned = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read_in_their_order_up_to_the_end() {
        let spool = Spool::create(7).expect("a temporary file");
        assert_eq!((spool.applied(), spool.write(b"one").expect("a file")), ((7, false), true));
        spool.write(b"two").expect("a file");
        assert_eq!((spool.unread(), spool.read(Duration::ZERO)), (6, Ok(b"onetwo".to_vec())));
        spool.write(b"three").expect("a file");
        spool.end("closed".to_owned());
        assert_eq!(spool.read(Duration::ZERO), Ok(b"three".to_vec()));
        assert_eq!(spool.read(Duration::ZERO), Err("closed".to_owned()));
        spool.set_applied(9, true);
        assert_eq!([spool.applied(), spool.applied()], [(9, true), (9, false)]);
        spool.abandon();
        assert!(!spool.write(b"four").expect("a file"));
    }
}
