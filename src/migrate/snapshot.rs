//! Reads the data in a backup, which is a snapshot file.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::ops::ControlFlow;
use std::path::Path;

use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use quorate_console::{Failure, show_progress};
use quorate_raft::Position;
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::shards::Shard;
use quorate_store::{ClusterVersion, Restorer, Store, SupportedVersions, find_shard};

/// A backup that is being read.
pub struct Backup {
    stream: SnapshotStream<Box<dyn Read>>,
    name: String,
}

impl Backup {
    /// Opens a file, or stdin for `-`.
    pub fn open_or_stdin(name: &str) -> Result<Backup, Failure> {
        if name == "-" { Backup::new(io::stdin(), "stdin".to_owned()) } else { Backup::open(Path::new(name)) }
    }

    pub(crate) fn open(path: &Path) -> Result<Backup, Failure> {
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| cannot_read(&name, &error))?;
        Backup::new(BufReader::new(file), name)
    }

    /// Begins to read a source. Errors call it `name`.
    pub(crate) fn new(source: impl Read + 'static, name: String) -> Result<Backup, Failure> {
        let source: Box<dyn Read> = Box::new(source);
        let stream = SnapshotStream::open(source).map_err(|error| failure(&name, error))?;
        let mut backup = Backup { stream, name };
        // Skip the first block, which contains the members of the cluster.
        backup.next_block(&mut Vec::new())?;
        Ok(backup)
    }

    /// The last log entry that the backup includes.
    pub fn last(&self) -> Position {
        self.stream.last()
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.stream.cluster()
    }

    /// Reads the next block of the store. Returns `false` at the end, when the whole file has been verified.
    pub(crate) fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, Failure> {
        self.stream.next_block(block).map_err(|error| failure(&self.name, error))
    }

    /// Reads the first blocks. Returns the time of the last log entry that the backup includes.
    pub(crate) fn read_time(&mut self) -> Result<WallClock, Failure> {
        self.read_header()?.time().ok_or_else(|| self.invalid())
    }

    /// Reads the blocks up to the header of the store.
    pub(crate) fn read_header(&mut self) -> Result<Restorer, Failure> {
        let mut restorer = Restorer::new();
        while self.add_next_block(&mut restorer, &mut Vec::new())? {
            if restorer.time().is_some() {
                return Ok(restorer);
            }
        }
        Err(self.invalid())
    }

    /// Reads the first blocks. Returns the state of the shard; `None` without shards.
    pub(crate) fn read_shard(&mut self) -> Result<Option<Shard>, Failure> {
        read_shard(&mut self.stream).map_err(|error| failure(&self.name, error))
    }

    /// Loads all data into memory.
    pub fn load(mut self) -> Result<Store, Failure> {
        let (mut restorer, mut block) = (Restorer::new(), Vec::new());
        while self.add_next_block(&mut restorer, &mut block)? {
            show_progress(&format!("{} MB", self.stream.offset() / 1_000_000));
        }
        restorer.finish().map_err(|_| self.invalid())
    }

    fn add_next_block(&mut self, restorer: &mut Restorer, block: &mut Vec<u8>) -> Result<bool, Failure> {
        let has_block = self.next_block(block)?;
        if has_block {
            restorer.add_block(block).map_err(|_| self.invalid())?;
            check_version(&self.name, restorer.version())?;
        }
        Ok(has_block)
    }

    fn invalid(&self) -> Failure {
        Failure::damaged(format!("{} is damaged: its data is not valid", self.name))
    }
}

/// See [`Backup::read_shard`]. The block with the members must have been read.
pub(crate) fn read_shard(stream: &mut SnapshotStream<impl Read>) -> Result<Option<Shard>, StreamError> {
    let (mut block, what) = (Vec::new(), "the state of the shard is not valid");
    while stream.next_block(&mut block)? {
        let found = find_shard(&block).map_err(|_| StreamError::Damaged { offset: stream.offset(), what })?;
        if let ControlFlow::Break(shard) = found {
            return Ok(shard);
        }
    }
    Ok(None)
}

/// Fails if data of this cluster version needs a later release.
pub(crate) fn check_version(name: &str, version: ClusterVersion) -> Result<(), Failure> {
    if version > SupportedVersions::default().latest {
        let message = format!("{name} has cluster version {version}; use a later release of quorate");
        return Err(Failure::damaged(message));
    }
    Ok(())
}

pub(crate) fn cannot_read(name: impl std::fmt::Display, error: &io::Error) -> Failure {
    Failure::io(format!("cannot read {name}: {error}"))
}

fn failure(name: &str, error: StreamError) -> Failure {
    match error {
        StreamError::Failed(error) => cannot_read(name, &error),
        other => Failure::damaged(format!("{name} is {other}")),
    }
}
