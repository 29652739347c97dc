//! Adds entries and base backups to an archive, and deletes those that are older than the retention time.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use log::{info, warn};
use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use quorate_console::{Failure, lock_failure, ownership};
use quorate_storage::disk::Directory;

use super::directory::Archive;
use super::format::{FileHeader, Record};
use super::origin::Origin;
use super::records::Records;
use crate::backup::{Output, cannot_write};

/// A file with entries ends when it has this size, in bytes.
const FILE_BYTES: u64 = 64 << 20;

/// The next base backup is due when the entries since the last one are this many times as large as it, and at
/// least have [`GROWTH_BYTES_MIN`]. That limits the time of a restore.
const GROWTH_FACTOR: u64 = 4;
const GROWTH_BYTES_MIN: u64 = 256 << 20;

/// A base backup is also due after this part of the retention time, and after a day at the latest. Files can
/// only be deleted up to a base backup.
const BASES_PER_RETENTION: u64 = 4;
const BASE_INTERVAL_MILLISECONDS_MAX: u64 = 24 * 3_600_000;

/// An archive that only this process changes.
pub(super) struct Writer {
    pub(super) archive: Archive,
    _lock: Directory,
    /// The retention time, in milliseconds.
    keep: u64,
    /// The header of the next file, whose field `first` is the next entry. `None` in a new archive.
    pub(super) next: Option<FileHeader>,
    pub(super) origin: Origin,
    /// The file that is being written, and its size.
    file: Option<(File, u64)>,
    is_synced: bool,
    /// The time of each base backup. 0 if it cannot be read.
    base_times: Vec<u64>,
    /// The size of the newest base backup, and of the entries after it.
    base_bytes: u64,
    growth_bytes: u64,
}

fn failure(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| cannot_write(&path.display().to_string(), &error)
}

fn size(path: &Path) -> u64 {
    path.metadata().map_or(0, |metadata| metadata.len())
}

impl Writer {
    /// Opens or creates an archive, and finds the entry with which it continues.
    pub(super) fn open(path: &Path, keep: u64) -> Result<Writer, Failure> {
        ownership::create_private_directory(path).map_err(failure(path))?;
        let lock = Directory::open(path).map_err(|error| lock_failure(&error))?;
        let archive = Archive::read(path)?;
        archive.unfinished.iter().try_for_each(|path| fs::remove_file(path).map_err(failure(path)))?;
        let time = |index: &u64| archive.base_time(*index).inspect_err(|it| warn!("{}", it.message)).ok();
        let base_times = archive.bases.iter().map(|index| time(index).map_or(0, |time| time.0)).collect();
        let newest = archive.bases.last().copied().unwrap_or(0);
        let later = archive.logs.iter().filter(|first| **first > newest);
        Ok(Writer {
            next: archive.cluster().map(|cluster| find_end(&archive, cluster)),
            origin: Origin::of(&archive),
            growth_bytes: later.map(|first| size(&archive.log_path(*first))).sum(),
            base_bytes: size(&archive.base_path(newest)),
            archive,
            _lock: lock,
            keep,
            file: None,
            is_synced: true,
            base_times,
        })
    }

    /// Continues after a base backup with this index, without the entries up to it.
    pub(super) fn continue_after(&mut self, cluster: ClusterId, index: u64) -> Result<(), Failure> {
        self.next = Some(FileHeader { cluster, unique_id: None, first: index + 1, unbroken_after: index });
        self.end_file()
    }

    /// Appends the next record. It is not durable before [`Writer::sync`].
    pub(super) fn append(&mut self, record: &Record) -> Result<(), Failure> {
        let mut header = self.next.expect("the archive has begun");
        assert_eq!(record.first, header.first, "records are in order");
        self.origin.add_record(record);
        if header.unique_id != self.origin.unique_id() {
            header.unique_id = self.origin.unique_id();
            self.end_file()?;
        }
        if self.file.is_none() {
            // If this file exists, it has no intact entries.
            let path = self.archive.log_path(header.first);
            let create = || {
                let mut output = Output::create(&path.to_string_lossy())?;
                output.write(&header.encode())?;
                output.complete()?;
                OpenOptions::new().append(true).open(&path)
            };
            self.file = Some((create().map_err(failure(&path))?, 0));
            self.archive.logs.retain(|first| *first != header.first);
            self.archive.logs.push(header.first);
        }
        let ((file, file_bytes), bytes) = (self.file.as_mut().expect("it was just created"), record.encode());
        file.write_all(&bytes).map_err(failure(&self.archive.path))?;
        *file_bytes += bytes.len() as u64;
        self.growth_bytes += record.bytes.len() as u64;
        (self.next, self.is_synced) = (Some(FileHeader { first: record.end(), ..header }), false);
        if *file_bytes >= FILE_BYTES { self.end_file() } else { Ok(()) }
    }

    /// Makes all records durable.
    pub(super) fn sync(&mut self) -> Result<(), Failure> {
        match (std::mem::replace(&mut self.is_synced, true), &self.file) {
            (false, Some((file, _))) => file.sync_data().map_err(failure(&self.archive.path)),
            _ => Ok(()),
        }
    }

    fn end_file(&mut self) -> Result<(), Failure> {
        self.sync()?;
        self.file = None;
        Ok(())
    }

    /// If a base backup is due, returns an entry that it must include.
    pub(super) fn due_base(&self, now: WallClock) -> Option<u64> {
        let (next, newest) = (self.next?, self.archive.bases.last().copied().unwrap_or(0));
        let interval = (self.keep / BASES_PER_RETENTION).min(BASE_INTERVAL_MILLISECONDS_MAX);
        let is_old = self.base_times.last().is_none_or(|time| time.saturating_add(interval) <= now.0);
        if newest < next.unbroken_after {
            Some(next.unbroken_after)
        } else if is_old {
            (newest + 1 < next.first).then(|| next.first - 1)
        } else {
            // The node takes snapshots anyway. Any of them that is newer will do.
            let has_grown = self.growth_bytes >= GROWTH_BYTES_MIN.max(GROWTH_FACTOR * self.base_bytes);
            (has_grown && newest + 1 < next.first).then_some(newest + 1)
        }
    }

    /// Gives a base backup its name. The archive must have all entries up to it, or a gap.
    pub(super) fn add_base(&mut self, index: u64, output: &Output) -> Result<(), Failure> {
        self.end_file()?;
        let path = self.archive.base_path(index);
        output.complete().map_err(failure(&path))?;
        self.archive.bases.push(index);
        self.base_times.push(self.archive.base_time(index)?.0);
        self.origin.add_base(&self.archive, index);
        (self.base_bytes, self.growth_bytes) = (size(&path), 0);
        info!("stored a base backup up to position {index}, {} bytes", self.base_bytes);
        Ok(())
    }

    /// Deletes the files that no restore to a time within the retention time needs.
    pub(super) fn delete_old_files(&mut self, now: WallClock) -> Result<(), Failure> {
        let is_old = |time: &u64| (1..=now.0.saturating_sub(self.keep)).contains(time);
        let Some(kept) = self.base_times.iter().rposition(is_old) else { return Ok(()) };
        let Archive { bases, logs, .. } = &mut self.archive;
        let kept_index = bases[kept];
        let kept_log = logs.partition_point(|first| *first <= kept_index + 1).saturating_sub(1);
        let (bases, logs): (Vec<u64>, Vec<u64>) =
            (bases.drain(..kept).collect(), logs.drain(..kept_log).collect());
        self.base_times.drain(..kept);
        // In this order, an interruption leaves no gap.
        let paths = bases.iter().map(|index| self.archive.base_path(*index));
        for path in paths.chain(logs.iter().map(|first| self.archive.log_path(*first))) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failure(&path)(error)),
                _ => info!("deleted {}, which is older than the retention time", path.display()),
            }
        }
        Ok(())
    }
}

/// Finds the first entry that the newest file lacks. The next file begins there, so no file has to be
/// repaired.
fn find_end(archive: &Archive, cluster: ClusterId) -> FileHeader {
    let Some(&last_file) = archive.logs.last() else {
        let base = archive.bases.last().copied().expect("a file names the cluster");
        return FileHeader { cluster, unique_id: None, first: base + 1, unbroken_after: base };
    };
    let records = Records::new(archive, last_file);
    let intact = records.map_while(|record| record.inspect_err(|problem| warn!("{problem}")).ok());
    let first = intact.last().map_or(last_file, |record| record.end());
    let unbroken_after = archive.log_header(last_file).map_or(last_file - 1, |header| header.unbroken_after);
    FileHeader { cluster, unique_id: None, first, unbroken_after }
}
