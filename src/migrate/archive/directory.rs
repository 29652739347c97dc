//! The files in the directory of an archive.

use std::path::Path;

use quorate_base::identity::ClusterId;
use quorate_base::time::WallClock;
use quorate_console::Failure;

use super::format::FileHeader;
use crate::place::Place;
use crate::shards;
use crate::snapshot::{Backup, cannot_read};

/// The extension of a base backup. Its name is the index of the last entry that it includes.
const BASE: &str = "backup";

/// The extension of a file with log entries. Its name is the index of its first entry.
const ENTRIES: &str = "entries";

/// The files that an archive had when its directory was read.
#[derive(Clone, Debug)]
pub(super) struct Archive {
    pub(super) place: Place,
    /// The indexes of the base backups, in ascending order.
    pub(super) bases: Vec<u64>,
    /// The first indexes of the files with entries, in ascending order.
    pub(super) logs: Vec<u64>,
    /// Files of which the writing was not completed.
    pub(super) unfinished: Vec<Place>,
    /// The size of the newest base backup, and of the files with entries after it.
    pub(super) base_bytes: u64,
    pub(super) growth_bytes: u64,
}

/// A text that sorts before the names with this index and all later ones.
pub(super) fn name_before(index: u64) -> String {
    format!("{index:020}")
}

pub(super) fn base_name(index: u64) -> String {
    format!("{index:020}.{BASE}")
}

pub(super) fn log_name(first: u64) -> String {
    format!("{first:020}.{ENTRIES}")
}

impl Archive {
    /// Reads a directory, which may have no files of an archive.
    pub(super) fn read(place: &Place) -> Result<Archive, Failure> {
        let (bases, logs, unfinished) = Default::default();
        let mut archive =
            Archive { place: place.clone(), bases, logs, unfinished, base_bytes: 0, growth_bytes: 0 };
        let mut files = place.list("").map_err(|error| cannot_read(place, &error))?;
        files.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        files.dedup_by(|(one, _), (other, _)| one == other);
        for (name, version) in files {
            let parts: Vec<&str> = name.split('.').collect();
            let index = parts[0].parse::<i64>().ok().and_then(|index| u64::try_from(index).ok());
            let Some(index @ 1..) = index.filter(|index| format!("{index:020}") == parts[0]) else {
                continue;
            };
            match parts[1..] {
                [BASE] => {
                    archive.bases.push(index);
                    (archive.base_bytes, archive.growth_bytes) = (version.bytes, 0);
                }
                [ENTRIES] => {
                    archive.logs.push(index);
                    archive.growth_bytes += version.bytes;
                }
                [BASE | ENTRIES, _, "unfinished"] => archive.unfinished.push(place.join(&name)),
                _ => {}
            }
        }
        Ok(archive)
    }

    /// Reads a directory that must be an archive. `command` is the subcommand of the program, for the error.
    pub(super) fn open(place: &Place, command: &str) -> Result<Archive, Failure> {
        let archive =
            if place.local().is_some_and(Path::is_file) { None } else { Some(Archive::read(place)?) };
        archive.filter(|archive| !archive.is_empty()).ok_or_else(|| {
            let message = format!("{place} is not a directory of 'quorate backup --follow'");
            Failure::usage_of(command, message)
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bases.is_empty() && self.logs.is_empty()
    }

    pub(super) fn base_path(&self, index: u64) -> Place {
        self.place.join(&base_name(index))
    }

    pub(super) fn log_path(&self, first: u64) -> Place {
        self.place.join(&log_name(first))
    }

    /// The files with entries, from the one that contains this entry on.
    pub(super) fn logs_from(&self, index: u64) -> &[u64] {
        &self.logs[self.logs.partition_point(|first| *first <= index).saturating_sub(1)..]
    }

    /// Opens a base backup, unless it belongs to another cluster than the newest one.
    pub(super) fn base(&self, index: u64) -> Result<Backup, Failure> {
        let backup = self.open_base(index)?;
        let has_other_id = self.id_of_base(index).is_some_and(|id| Some(id) != self.unique_id());
        if has_other_id || Some(backup.cluster()) != self.cluster() {
            return Err(Failure::damaged(format!("{} belongs to another cluster", self.base_path(index))));
        }
        Ok(backup)
    }

    fn id_of_base(&self, index: u64) -> Option<ClusterId> {
        Some(self.open_base(index).ok()?.read_header().ok()?.unique_id()?.id)
    }

    /// The random id in the newest base backup that has one, or else in the newest such file with entries.
    pub(super) fn unique_id(&self) -> Option<ClusterId> {
        let of_base = self.bases.iter().rev().find_map(|index| self.id_of_base(*index));
        of_base.or_else(|| self.logs.iter().rev().find_map(|first| self.log_header(*first)?.unique_id))
    }

    fn open_base(&self, index: u64) -> Result<Backup, Failure> {
        let path = self.base_path(index);
        let backup = Backup::open(&path)?;
        if backup.last().index.0 != index {
            return Err(Failure::damaged(format!("{path} was renamed: it has another position")));
        }
        Ok(backup)
    }

    /// The time of the last entry that a base backup includes.
    pub(super) fn base_time(&self, index: u64) -> Result<WallClock, Failure> {
        self.base(index)?.read_time()
    }

    /// Says that the archive has only a part of the data, if this base backup is that of a shard.
    pub(super) fn shard_note(&self, index: u64) -> Option<String> {
        // Damage is reported when the base backup is verified or loaded.
        let shard = self.base(index).ok()?.read_shard().ok()??;
        Some(format!("the archive covers only {}; each shard needs its own", shards::describe(&shard)))
    }

    /// The header of a file with entries, if it can be read.
    pub(super) fn log_header(&self, first: u64) -> Option<FileHeader> {
        FileHeader::read(&mut self.log_path(first).open().ok()?).ok()
    }

    /// The cluster that the newest readable base backup belongs to, or else the newest entries.
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        let of_base = self.bases.iter().rev().find_map(|index| Some(self.open_base(*index).ok()?.cluster()));
        of_base.or_else(|| self.logs.iter().rev().find_map(|first| Some(self.log_header(*first)?.cluster)))
    }
}
