//! A data directory that is being filled from the files of Redis, and files of Redis beside a node.
//!
//! The file `importing` exists from before the first file of the node is written until the files of Redis
//! were moved away. Meanwhile no node starts with the directory, so it has no writes of its own, and an
//! interrupted import can begin again.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use log::warn;
use quorate_console::{Failure, ownership, shell_path};
use quorate_raft::{Index, NodeId, Position, Term};
use quorate_storage::disk::sync_directories_above;
use quorate_storage::node_files::IDENTITY;
use quorate_store::Store;

use super::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, new_cluster};

/// The name of the data directory of `redis-server`, in the directory of Redis.
pub const SUBDIRECTORY: &str = "quorate";

const MARK: &str = "importing";

/// The default names of the files of Redis.
const REDIS_FILES: [&str; 3] = ["dump.rdb", "appendonly.aof", "appendonlydir"];

/// Whether a directory contains a node, and no import into it is in progress.
pub fn has_node(data: &Path) -> Result<bool, Failure> {
    Ok(exists(&data.join(IDENTITY))? && !exists(&data.join(MARK))?)
}

fn exists(path: &Path) -> Result<bool, Failure> {
    path.try_exists().map_err(|error| Failure::io(format!("cannot open {}: {error}", path.display())))
}

/// Fails if an import was interrupted, and warns of data that a node in this directory does not load.
pub(super) fn check(data: &Path) -> Result<(), Failure> {
    if exists(&data.join(MARK))? {
        let text = "is not complete; start redis-server as before, or move that directory away";
        return Err(Failure::usage(format!("the import into {} {text}", data.display())));
    }
    for path in REDIS_FILES.map(|name| data.join(name)).iter().filter(|path| path.exists()) {
        warn!(
            "{} is not loaded, and SAVE does not update it. Move it away, so that no backup copies it. To \
             copy its keys first, run: quorate import {}",
            path.display(),
            shell_path(path)
        );
    }
    let inner = data.join(SUBDIRECTORY);
    if inner.join(IDENTITY).exists() {
        warn!("{} contains another node, whose data is not loaded; see --data", inner.display());
    }
    Ok(())
}

/// An import in progress. No other process can begin one in the same directory.
#[derive(Debug)]
pub struct Import {
    data: PathBuf,
    /// The locked file `importing`.
    _mark: File,
}

impl Import {
    /// Begins an import, or continues an interrupted one.
    pub fn begin(data: &Path) -> Result<Import, Failure> {
        let path = data.join(MARK);
        // These directories are deleted if an import is repeated, so they must come from one.
        for used in [LOG_DIRECTORY, SNAPSHOT_DIRECTORY].map(|name| data.join(name)) {
            if exists(&used)? && !exists(&path)? {
                let text = "exists, but the file 'identity' beside it is missing; move it away";
                return Err(Failure::damaged(format!("{} {text}", used.display())));
            }
        }
        let mark = ownership::create_private_directory(data)
            .and_then(|()| OpenOptions::new().create(true).append(true).open(&path))
            .and_then(|mark| File::open(data)?.sync_all().and(sync_directories_above(data)).map(|()| mark));
        let mark = mark.map_err(|error| cannot_write(data, &error))?;
        match mark.try_lock() {
            Ok(()) => Ok(Import { data: data.to_owned(), _mark: mark }),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::usage(format!("another process is importing into {}", data.display())))
            }
            Err(TryLockError::Error(error)) => Err(cannot_write(data, &error)),
        }
    }

    /// Whether this or an interrupted import has written all files of the node.
    pub fn has_created_node(&self) -> Result<bool, Failure> {
        exists(&self.data.join(IDENTITY))
    }

    /// Creates a new cluster with this data. Replaces what an interrupted import has written.
    pub fn create_node(&self, id: NodeId, store: Store) -> Result<(), Failure> {
        let if_present = |removed: io::Result<()>| match removed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        // The identity says that the other files are complete, so it is removed first.
        if_present(fs::remove_file(self.data.join(IDENTITY)))
            .and_then(|()| File::open(&self.data)?.sync_all())
            .and_then(|()| if_present(fs::remove_dir_all(self.data.join(LOG_DIRECTORY))))
            .and_then(|()| if_present(fs::remove_dir_all(self.data.join(SNAPSHOT_DIRECTORY))))
            .map_err(|error| cannot_write(&self.data, &error))?;
        new_cluster::create(&self.data, id, Position { index: Index(1), term: Term(1) }, store)
    }

    /// Lets the node start.
    pub fn finish(self) -> Result<(), Failure> {
        let removed = fs::remove_file(self.data.join(MARK)).and_then(|()| File::open(&self.data)?.sync_all());
        removed.map_err(|error| cannot_write(&self.data, &error))
    }
}

fn cannot_write(data: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot write to {}: {error}; a node stores every write there", data.display()))
}
