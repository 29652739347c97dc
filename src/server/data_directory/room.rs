//! The file `log/room`, from which a node computes the same capacity of its disk after a restart.
//!
//! The file is not synced, and a node also runs without it.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use log::debug;
use quorate_node::{DiskRecord, DiskRecordFile};
use quorate_runtime::file_call;
use quorate_storage::disk::permissions::file_mode;
use xxhash_rust::xxh3::xxh3_64;

use super::layout::LOG_DIRECTORY;
use super::space;

const NAME: &str = "room";

#[derive(Debug)]
struct RoomFile {
    directory: PathBuf,
}

/// Returns the stored record, and the file for later ones. `has_run`: the node has used the directory before.
/// If it has left no record, as in release 0.5.0, it may have had the whole file system.
pub(crate) fn open(data: &Path, has_run: bool) -> (DiskRecord, Box<dyn DiskRecordFile>) {
    let (directory, size) = (data.join(LOG_DIRECTORY), space::file_system_bytes(data));
    let stored = fs::read(directory.join(NAME)).ok().and_then(|bytes| decode(&bytes));
    let record =
        stored.unwrap_or(DiskRecord { room: if has_run { size } else { 0 }, ..DiskRecord::default() });
    // The directory may have been copied to a smaller disk.
    (DiskRecord { room: record.room.min(size), ..record }, Box::new(RoomFile { directory }))
}

impl DiskRecordFile for RoomFile {
    fn write(&mut self, record: DiskRecord) {
        let path = self.directory.join(NAME);
        let written = file_call(|| {
            // Overwriting needs no space.
            let mode = file_mode(&self.directory);
            let file = OpenOptions::new().write(true).create(true).truncate(false).mode(mode).open(&path)?;
            file.write_all_at(&encode(record), 0)
        });
        if let Err(error) = written {
            debug!("cannot write {}: {error}", path.display());
        }
    }
}

fn encode(record: DiskRecord) -> Vec<u8> {
    let mut bytes = [record.room, record.memory, record.snapshot].map(u64::to_le_bytes).concat();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<DiskRecord> {
    let (numbers, _) = bytes.as_chunks();
    let [room, memory, snapshot] = numbers.first_chunk()?.map(u64::from_le_bytes);
    Some(DiskRecord { room, memory, snapshot }).filter(|record| bytes.starts_with(&encode(*record)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_incomplete_record_is_ignored() {
        let record = DiskRecord { room: 3, memory: 2, snapshot: 1 };
        assert_eq!(decode(&encode(record)), Some(record));
        for at in 0..encode(record).len() {
            let mut bytes = encode(record);
            bytes[at] ^= 1;
            assert_eq!((decode(&bytes), decode(&bytes[..at])), (None, None));
        }
    }
}
