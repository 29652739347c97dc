//! A data directory that `quorate restore` fills.
//!
//! The file `restore-incomplete` exists from before the backup is read until the node is complete. No node
//! starts with it, so a restore that fails or is killed cannot be followed by an empty cluster.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate_console::{Failure, lock_failure, ownership};
use quorate_storage::disk::{Directory, sync_directories_above};
use quorate_storage::node_files::IDENTITY;

use super::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};

const MARK: &str = "restore-incomplete";

/// A file of Redis or etcd from a bucket. These are not read as a stream.
const DOWNLOAD: &str = "restore-download";

/// What an empty directory may contain: the files of a node that was never formatted, and the directory that
/// some file systems create.
const IGNORED: [&str; 3] = ["lock", "incarnation", "lost+found"];

fn exists(path: &Path) -> Result<bool, Failure> {
    path.try_exists().map_err(|error| Failure::io(format!("cannot open {}: {error}", path.display())))
}

/// Whether a restore has begun, and was not completed.
pub fn is_incomplete(data: &Path) -> Result<bool, Failure> {
    exists(&data.join(MARK))
}

/// Fails if a node must not start with this directory.
pub(super) fn check(data: &Path) -> Result<(), Failure> {
    let text = "is not complete. Repeat it; or, to start without its data, empty that directory";
    match is_incomplete(data)? {
        true => Err(Failure::usage_of("restore", format!("the restore to {} {text}", data.display()))),
        false => Ok(()),
    }
}

/// A restore in progress. If it is dropped, the directory remains unusable until the next restore.
#[derive(Debug)]
pub struct Restoring {
    data: PathBuf,
    /// Whether the directory was there before.
    existed: bool,
    /// The locked mark.
    _mark: File,
}

impl Restoring {
    /// Marks a directory that is empty or does not exist, or deletes what an incomplete restore has written.
    pub fn begin(data: &Path) -> Result<Restoring, Failure> {
        let existed = is_incomplete(data)? || check_empty(data)?;
        let cannot_write = |error| cannot_write(data, &error);
        // A node that waits for its cluster has this lock.
        if exists(&data.join("lock"))? {
            Directory::open(data).map_err(|error| lock_failure(&error))?;
        }
        let mark = ownership::create_private_directory(data)
            .and_then(|()| OpenOptions::new().create(true).append(true).open(data.join(MARK)))
            .and_then(|mark| File::open(data)?.sync_all().and(sync_directories_above(data)).map(|()| mark))
            .map_err(cannot_write)?;
        mark.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                Failure::usage_of("restore", format!("another process is restoring to {}", data.display()))
            }
            TryLockError::Error(error) => cannot_write(error),
        })?;
        let restoring = Restoring { data: data.to_owned(), existed, _mark: mark };
        restoring.remove_node().map_err(cannot_write)?;
        Ok(restoring)
    }

    /// A place for a temporary copy of the source.
    pub fn download_path(&self) -> PathBuf {
        self.data.join(DOWNLOAD)
    }

    fn remove_node(&self) -> io::Result<()> {
        if_present(fs::remove_file(self.data.join(IDENTITY)))?;
        if_present(fs::remove_file(self.download_path()))?;
        if_present(fs::remove_dir_all(self.data.join(LOG_DIRECTORY)))?;
        if_present(fs::remove_dir_all(self.data.join(SNAPSHOT_DIRECTORY)))
    }

    /// Lets the node start.
    pub fn finish(self) -> Result<(), Failure> {
        if_present(fs::remove_file(self.download_path()))
            .and_then(|()| fs::remove_file(self.data.join(MARK)))
            .and_then(|()| File::open(&self.data)?.sync_all())
            .map_err(|error| cannot_write(&self.data, &error))
    }

    /// Leaves the directory empty, or removes it if it did not exist before.
    pub fn undo(self) -> Result<(), Failure> {
        let (data, existed) = (self.data.clone(), self.existed);
        self.remove_node().map_err(|error| cannot_write(&data, &error))?;
        self.finish()?;
        if existed { Ok(()) } else { fs::remove_dir_all(&data).map_err(|error| cannot_write(&data, &error)) }
    }
}

/// Checks that a directory is empty. Returns `false` if it does not exist.
fn check_empty(data: &Path) -> Result<bool, Failure> {
    let cannot_read = |error| Failure::io(format!("cannot read {}: {error}", data.display()));
    let entries = match fs::read_dir(data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !data.is_symlink() => return Ok(false),
        entries => entries.map_err(cannot_read)?,
    };
    for entry in entries {
        let name = entry.map_err(cannot_read)?.file_name();
        if !IGNORED.iter().any(|ignored| name == *ignored) {
            let (data, name) = (data.display(), name.display());
            let message = format!("{data} is not empty: it contains {name}. Restore to an empty directory");
            return Err(Failure::usage_of("restore", message));
        }
    }
    Ok(true)
}

fn if_present(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn cannot_write(data: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot write to {}: {error}", data.display()))
}
