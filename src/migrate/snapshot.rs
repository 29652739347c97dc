//! Reads the data in a backup, which is a snapshot file.

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use quorate_console::{Failure, show_progress};
use quorate_raft::{Membership, Position};
use quorate_storage::snapshot::{SnapshotStream, StreamError};
use quorate_store::shards::Shard;
use quorate_store::{ClusterVersion, Restorer, Store, SupportedVersions, find_shard};

use crate::place::Place;

/// How a backup begins.
pub(crate) const BACKUP: &[u8] = b"quorsnp";

/// A backup that is being read.
pub struct Backup {
    stream: SnapshotStream<Box<dyn Read>>,
    name: String,
    /// The first block.
    membership: Vec<u8>,
}

/// The cluster from which a backup was taken.
pub struct SourceCluster {
    /// The id in its files.
    pub id: ClusterId,
    /// `None` if it has only had its initial voters.
    pub membership: Option<Membership>,
}

impl Backup {
    /// Opens a file, or stdin for `-`.
    pub fn open_or_stdin(place: &Place) -> Result<Backup, Failure> {
        match place.local().is_some_and(|path| path.as_os_str() == "-") {
            true => Backup::new(io::stdin(), "stdin".to_owned()),
            false => Backup::open(place),
        }
    }

    pub(crate) fn open(place: &Place) -> Result<Backup, Failure> {
        Backup::new(place.open().map_err(|error| cannot_read(place, &error))?, place.to_string())
    }

    /// Begins to read a source. Errors call it `name`.
    pub(crate) fn new(source: impl Read + 'static, name: String) -> Result<Backup, Failure> {
        let source: Box<dyn Read> = Box::new(source);
        let mut stream = SnapshotStream::open(source).map_err(|error| failure(&name, error))?;
        let mut membership = Vec::new();
        stream.next_block(&mut membership).map_err(|error| failure(&name, error))?;
        Ok(Backup { stream, name, membership })
    }

    /// The cluster from which the backup was taken.
    pub fn source_cluster(&self) -> SourceCluster {
        // The block has a checksum. If a later release has written it, loading the data says so.
        SourceCluster { id: self.cluster(), membership: codec::decode(&self.membership).ok() }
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

/// The path at which a file of Redis or etcd can be read. An object is copied to `copy`, unless it is a
/// backup.
pub fn foreign_path<'a>(place: &'a Place, copy: &'a Path) -> Result<Option<&'a Path>, Failure> {
    if let Some(path) = place.local() {
        return Ok(Some(path));
    }
    let (mut source, mut start) = (place.open().map_err(|error| cannot_read(place, &error))?, Vec::new());
    let read = source.by_ref().take(BACKUP.len() as u64).read_to_end(&mut start);
    read.map_err(|error| cannot_read(place, &error))?;
    if start == BACKUP {
        return Ok(None);
    }
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(copy)
        .and_then(|mut file| io::copy(&mut start.chain(source), &mut file))
        .map_err(|error| Failure::io(format!("cannot copy {place} to {}: {error}", copy.display())))?;
    Ok(Some(copy))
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
