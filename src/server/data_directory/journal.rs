//! The file `journal`, in which a process notes which log entries it executes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use log::warn;
use quorate_node::recovery::journal::{CacheId, Executor, Journal, JournalFile};
use quorate_runtime::file_call;
use quorate_storage::disk::permissions::file_mode;
use quorate_system::process::kernel_file;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) const NAME: &str = "journal";

/// Linux chooses this text at random when the machine starts.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// More than the length of a record, in bytes.
const READ_BYTES_MAX: u64 = 512;

#[derive(Debug)]
struct Stored {
    path: PathBuf,
    /// `None` after the file was removed.
    file: Option<io::Result<File>>,
    /// The length of the file, in bytes.
    length: usize,
}

/// Opens the journal of a locked data directory. A node also runs without the file, such as on a full disk.
pub(super) fn open(data: &Path, executor: Executor) -> Journal {
    let (path, mut content) = (data.join(NAME), Vec::new());
    let mode = file_mode(data);
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(mode).open(&path);
    let file = file.and_then(|file| (&file).take(READ_BYTES_MAX).read_to_end(&mut content).map(|_| file));
    let cache = file.as_ref().ok().and_then(cache_id);
    Journal::open(
        Box::new(Stored { path, file: Some(file), length: content.len() }),
        &content,
        cache,
        executor,
    )
}

/// Changes when the machine restarts, and in a copy of the file, which may be older than the copy of the log.
fn cache_id(file: &File) -> Option<CacheId> {
    let boot = Some(kernel_file(Path::new(BOOT_ID))).filter(|boot| !boot.is_empty())?;
    CacheId::new(xxh3_64_with_seed(boot.as_bytes(), file.metadata().ok()?.ino()))
}

impl JournalFile for Stored {
    fn write(&mut self, record: &[u8]) -> Result<(), String> {
        file_call(|| self.overwrite_or_remove(record))
    }
}

impl Stored {
    fn overwrite_or_remove(&mut self, record: &[u8]) -> Result<(), String> {
        let Some(file) = self.file.take() else { return Ok(()) };
        let written = file.and_then(|file| {
            if std::mem::replace(&mut self.length, record.len()) > record.len() {
                file.set_len(0)?;
            }
            file.write_all_at(record, 0)?;
            self.file = Some(Ok(file));
            Ok(())
        });
        let (Err(error), path) = (written, self.path.display()) else { return Ok(()) };
        warn!("cannot write {path}: {error}; continuing without it until the next start");
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {path}: {error}. Check the disk, then start the node again"))
            }
            _ => Ok(()),
        }
    }
}
