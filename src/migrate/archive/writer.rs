//! Adds entries and base backups to an archive, and deletes those that are older than the retention time.

use log::{info, warn};
use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use quorate_console::Failure;

use super::directory::Archive;
use super::format::{FileHeader, Record};
use super::lock::Lock;
use super::open_file::OpenFile;
use super::origin::Origin;
use super::records::Records;
use crate::backup::{Output, cannot_write};
use crate::place::Place;

/// The next base backup is due when the entries since the last one are this many times as large as it, and at
/// least have [`GROWTH_BYTES_MIN`]. That limits the time of a restore.
const GROWTH_FACTOR: u64 = 4;
const GROWTH_BYTES_MIN: u64 = 256 << 20;

/// A base backup is also due after this part of the retention time, and after a day at the latest. Files can
/// only be deleted up to a base backup.
const BASES_PER_RETENTION: u64 = 4;
const BASE_INTERVAL_MILLISECONDS_MAX: u64 = 24 * 3_600_000;

/// The longest pause after a file could not be deleted. A bucket may forbid that on purpose.
const DELETE_RETRY_MILLISECONDS: u64 = 3_600_000;

/// A base backup that does not have its name yet.
pub(super) struct CopiedBase {
    pub(super) index: u64,
    pub(super) bytes: u64,
    pub(super) output: Output,
}

/// An archive that only this process changes.
pub(super) struct Writer {
    pub(super) archive: Archive,
    lock: Lock,
    /// The retention time, in milliseconds.
    keep: u64,
    /// The header of the next file, whose field `first` is the next entry. `None` in a new archive.
    pub(super) next: Option<FileHeader>,
    pub(super) origin: Origin,
    file: Option<OpenFile>,
    is_synced: bool,
    /// The time of each base backup. 0 if it cannot be read.
    base_times: Vec<u64>,
    /// Whether the newest base backup, or a file after it, is damaged or missing.
    is_damaged: bool,
    /// No file is deleted before this time, because that has failed.
    delete_from: WallClock,
}

impl Writer {
    /// Opens or creates an archive. Before any change, call [`Writer::take_over`].
    pub(super) fn open(place: &Place, keep: u64) -> Result<Writer, Failure> {
        let (lock, archive) = (Lock::open(place)?, Archive::read(place)?);
        for file in archive.unfinished.iter().filter(|_| lock.is_taken()) {
            file.remove().map_err(|error| cannot_write(file, &error))?;
        }
        let mut writer = Writer {
            archive,
            lock,
            keep,
            next: None,
            origin: Origin::Empty,
            file: None,
            is_synced: true,
            base_times: Vec::new(),
            is_damaged: false,
            delete_from: WallClock(0),
        };
        writer.read_files()?;
        Ok(writer)
    }

    /// Finds the cluster of the archive, and the entry with which it continues.
    fn read_files(&mut self) -> Result<(), Failure> {
        let archive = &self.archive;
        let time = |index: &u64| archive.base_time(*index).inspect_err(|it| warn!("{}", it.message)).ok();
        self.base_times = archive.bases.iter().map(|index| time(index).map_or(0, |time| time.0)).collect();
        self.next = archive.cluster().map(|cluster| find_end(archive, cluster));
        self.origin = Origin::of(archive);
        archive.place.check_reads()
    }

    /// Stops another process that writes to the same bucket. Returns whether the archive was read again,
    /// because that process may have changed it.
    pub(super) fn take_over(&mut self) -> Result<bool, Failure> {
        if self.lock.is_taken() {
            return Ok(false);
        }
        self.lock.take()?;
        self.archive = Archive::read(&self.archive.place)?;
        self.read_files().map(|()| true)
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
        if header.unique_id != self.origin.unique_id() || self.file.as_ref().is_some_and(OpenFile::is_full) {
            header.unique_id = self.origin.unique_id();
            self.end_file()?;
        }
        if self.file.is_none() {
            // If this file exists, it has no intact entries.
            let path = self.archive.log_path(header.first);
            self.file =
                Some(OpenFile::create(&path, header.encode()).map_err(|it| cannot_write(&path, &it))?);
            self.archive.logs.retain(|first| *first != header.first);
            self.archive.logs.push(header.first);
        }
        let file = self.file.as_mut().expect("it was just created");
        file.append(&record.encode()).map_err(|error| cannot_write(&self.archive.place, &error))?;
        self.archive.growth_bytes += record.bytes.len() as u64;
        (self.next, self.is_synced) = (Some(FileHeader { first: record.end(), ..header }), false);
        Ok(())
    }

    /// Makes all records durable.
    pub(super) fn sync(&mut self) -> Result<(), Failure> {
        let (false, Some(file)) = (std::mem::replace(&mut self.is_synced, true), &mut self.file) else {
            return Ok(());
        };
        self.lock.confirm()?;
        file.sync().map_err(|error| cannot_write(&self.archive.place, &error))
    }

    fn end_file(&mut self) -> Result<(), Failure> {
        self.sync()?;
        self.file = None;
        Ok(())
    }

    /// If the end of the archive can be restored: the newest base backup, and the next entry.
    pub(super) fn restorable(&self) -> Option<(u64, u64)> {
        let (next, newest) = (self.next?, *self.archive.bases.last()?);
        (newest >= next.unbroken_after && !self.is_damaged).then_some((newest, next.first))
    }

    /// The newest base backup, or a file after it, is damaged or missing. So another one is due, and older
    /// files are not deleted in its favour.
    pub(super) fn distrust_base(&mut self) -> Result<(), Failure> {
        self.base_times.last_mut().into_iter().for_each(|time| *time = 0);
        self.is_damaged = true;
        self.end_file()
    }

    /// If a base backup is due, returns an entry that it must include.
    pub(super) fn due_base(&self, now: WallClock) -> Option<u64> {
        let (next, newest) = (self.next?, self.archive.bases.last().copied().unwrap_or(0));
        let interval = (self.keep / BASES_PER_RETENTION).min(BASE_INTERVAL_MILLISECONDS_MAX);
        let is_old = self.base_times.last().is_none_or(|time| time.saturating_add(interval) <= now.0);
        if self.is_damaged {
            Some(next.first - 1)
        } else if newest < next.unbroken_after {
            Some(next.unbroken_after)
        } else if is_old {
            (newest + 1 < next.first).then(|| next.first - 1)
        } else {
            // The node takes snapshots anyway. Any of them that is newer will do.
            let Archive { base_bytes, growth_bytes, .. } = self.archive;
            let has_grown = growth_bytes >= GROWTH_BYTES_MIN.max(GROWTH_FACTOR * base_bytes);
            (has_grown && newest + 1 < next.first).then_some(newest + 1)
        }
    }

    /// Gives a base backup its name. The archive must have all entries up to it, or a gap.
    pub(super) fn add_base(&mut self, base: &mut CopiedBase) -> Result<(), Failure> {
        let CopiedBase { index, bytes, ref mut output } = *base;
        self.end_file()?;
        self.lock.confirm()?;
        output.complete().map_err(|error| cannot_write(self.archive.base_path(index), &error))?;
        // It can replace a damaged one.
        if self.archive.bases.pop_if(|newest| *newest == index).is_some() {
            self.base_times.pop();
        }
        self.archive.bases.push(index);
        self.base_times.push(self.archive.base_time(index)?.0);
        self.origin.add_base(&self.archive, index);
        (self.archive.base_bytes, self.archive.growth_bytes, self.is_damaged) = (bytes, 0, false);
        info!("stored a base backup up to position {index}, {bytes} bytes");
        Ok(())
    }

    /// Deletes the files that no restore to a time within the retention time needs.
    pub(super) fn delete_old_files(&mut self, now: WallClock) -> Result<(), Failure> {
        let is_old = |time: &u64| (1..=now.0.saturating_sub(self.keep)).contains(time);
        let kept = self.base_times.iter().rposition(is_old).filter(|_| self.lock.is_taken());
        let Some(kept) = kept.filter(|_| now >= self.delete_from) else { return Ok(()) };
        let Archive { bases, logs, .. } = &self.archive;
        let kept_log = logs.partition_point(|first| *first <= bases[kept] + 1).saturating_sub(1);
        if kept + kept_log > 0 {
            self.lock.confirm()?;
        }
        // In this order, an interruption leaves no gap.
        let paths = bases[..kept].iter().map(|index| self.archive.base_path(*index));
        let mut deleted = 0;
        for path in paths.chain(logs[..kept_log].iter().map(|first| self.archive.log_path(*first))) {
            if let Err(error) = path.remove() {
                warn!("cannot delete {path}: {error}. The archive grows; trying again later");
                self.delete_from = WallClock(now.0 + self.keep.min(DELETE_RETRY_MILLISECONDS));
                break;
            }
            info!("deleted {path}, which is older than the retention time");
            deleted += 1;
        }
        let deleted_bases = kept.min(deleted);
        self.archive.bases.drain(..deleted_bases);
        self.base_times.drain(..deleted_bases);
        self.archive.logs.drain(..deleted - deleted_bases);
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
