//! Reads what a data directory contains, and fills one that has no node.
//!
//! The mark of the work exists from before the source is read until the node is complete. Meanwhile no node
//! starts with the directory. So it has no writes of its own, interrupted work can begin again, and a failure
//! cannot be followed by an empty cluster.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate_console::{Failure, lock_failure, ownership};
use quorate_raft::NodeId;
use quorate_storage::disk::{Directory, sync_directories_above};
use quorate_storage::node_files::IDENTITY;

use super::content::{Content, Work};
use super::file_calls::{if_present, sync};
use super::layout::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
use super::new_cluster::FirstState;

/// A file of Redis or etcd from a bucket. These are not read as a stream.
const DOWNLOAD: &str = "restore-download";

/// A restore or an import in progress. If it is dropped, the directory is unusable until that is repeated.
#[derive(Debug)]
pub struct Filling {
    data: PathBuf,
    work: Work,
    /// Whether the directory was there before.
    existed: bool,
    /// The mark, whose lock excludes other processes.
    _mark: File,
}

impl Filling {
    /// Begins a restore, and deletes what an interrupted one has written.
    pub fn restore(data: &Path) -> Result<Filling, Failure> {
        let filling = Filling::begin(data, Work::Restore)?;
        filling.clear()?;
        Ok(filling)
    }

    /// Begins an import of the files of Redis, or continues an interrupted one.
    pub fn import(data: &Path) -> Result<Filling, Failure> {
        Filling::begin(data, Work::Import)
    }

    /// Empties a directory if it has an interrupted restore.
    pub fn abandon_restore(data: &Path) -> Result<(), Failure> {
        match read_content(data)? {
            Content::Unfinished(Work::Restore) => Filling::restore(data)?.undo(),
            _ => Ok(()),
        }
    }

    fn begin(data: &Path, work: Work) -> Result<Filling, Failure> {
        read_content(data)?.admit(work, data)?;
        let existed = exists(data)?;
        // A node that waits for its cluster has this lock.
        if exists(&data.join("lock"))? {
            lock_directory(data)?;
        }
        let mark = ownership::create_private_directory(data)
            .and_then(|()| OpenOptions::new().create(true).append(true).open(data.join(work.mark())))
            .and_then(|mark| sync(data).and(sync_directories_above(data)).map(|()| mark))
            .map_err(|error| cannot_write(data, &error))?;
        mark.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                Failure::usage(format!("another process is restoring or importing to {}", data.display()))
            }
            TryLockError::Error(error) => cannot_write(data, &error),
        })?;
        Ok(Filling { data: data.to_owned(), work, existed, _mark: mark })
    }

    /// A place for a temporary copy of the source.
    pub fn download_path(&self) -> PathBuf {
        self.data.join(DOWNLOAD)
    }

    /// Whether this or an interrupted attempt has written all files of the node.
    pub fn has_created_node(&self) -> Result<bool, Failure> {
        exists(&self.data.join(IDENTITY))
    }

    /// Creates the node, in place of what an interrupted attempt has written.
    pub fn create_node(&self, id: NodeId, state: FirstState) -> Result<(), Failure> {
        self.clear()?;
        state.write(&self.data, id)
    }

    /// Lets the node start.
    pub fn finish(self) -> Result<(), Failure> {
        let removed = fs::remove_file(self.data.join(self.work.mark())).and_then(|()| sync(&self.data));
        removed.map_err(|error| cannot_write(&self.data, &error))
    }

    /// Leaves the directory empty, or removes it if it did not exist before.
    pub fn undo(self) -> Result<(), Failure> {
        let (data, existed) = (self.data.clone(), self.existed);
        self.clear()?;
        self.finish()?;
        if existed { Ok(()) } else { fs::remove_dir_all(&data).map_err(|error| cannot_write(&data, &error)) }
    }

    fn clear(&self) -> Result<(), Failure> {
        // The identity says that the other files are complete, so it is removed first.
        if_present(fs::remove_file(self.data.join(IDENTITY)))
            .and_then(|()| sync(&self.data))
            .and_then(|()| if_present(fs::remove_file(self.download_path())))
            .and_then(|()| if_present(fs::remove_dir_all(self.data.join(LOG_DIRECTORY))))
            .and_then(|()| if_present(fs::remove_dir_all(self.data.join(SNAPSHOT_DIRECTORY))))
            .map_err(|error| cannot_write(&self.data, &error))
    }
}

/// Whether a directory contains a node that no restore or import may replace.
pub fn has_node(data: &Path) -> Result<bool, Failure> {
    Ok(read_content(data)?.has_node())
}

pub(super) fn read_content(data: &Path) -> Result<Content, Failure> {
    let mut names = list(data)?;
    // Without a node, the subdirectories may belong to another program.
    if !names.iter().any(|name| name == IDENTITY) {
        return Ok(Content::of(&names, &[]));
    }
    let mark = Work::Recovery.mark();
    names.extend(data.join(mark).exists().then(|| mark.to_owned()));
    Ok(Content::of(&names, &list(&data.join(LOG_DIRECTORY))?))
}

/// The names in a directory; none if it does not exist.
fn list(path: &Path) -> Result<Vec<String>, Failure> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    if_present(fs::read_dir(path).and_then(|entries| entries.map(name).collect()))
        .map_err(|error| cannot_open(path, &error))
}

fn exists(path: &Path) -> Result<bool, Failure> {
    path.try_exists().map_err(|error| cannot_open(path, &error))
}

/// Opens a directory, and keeps other processes from using it.
pub(super) fn lock_directory(path: &Path) -> Result<Directory, Failure> {
    Directory::open(path).map_err(|error| lock_failure(&error))
}

pub(super) fn cannot_create(path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot create {}: {error}", path.display()))
}

pub(super) fn cannot_open(path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot open {}: {error}", path.display()))
}

pub(super) fn cannot_write(data: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot write to {}: {error}; a node stores every write there", data.display()))
}
