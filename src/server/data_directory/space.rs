//! Measures the space for a data directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_base::limits::WAL_RECYCLED_MAX;
use quorate_node::DiskSpace;
use quorate_storage::wal::{LogSizes, is_recycled};
use rustix::fs::statvfs;

use super::layout::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;

/// The free space, and that of the log and the snapshots. Those are left out if at least `plenty` bytes are
/// free, because listing them can wait for the disk.
pub(crate) fn measure(data: &Path, plenty: u64) -> DiskSpace {
    measure_files(data, plenty).0
}

/// Like [`measure`], but the recycled segments that the log deletes on request count as free.
pub(crate) fn measure_for_plan(data: &Path, plenty: u64) -> DiskSpace {
    let (DiskSpace { free, used }, recycled) = measure_files(data, plenty);
    let optional: u64 = recycled.iter().skip(WAL_RECYCLED_MAX).sum();
    DiskSpace { free: free + optional, used: used - optional }
}

/// Returns the result of [`measure`], and the sizes of the recycled segments that it counts as used.
fn measure_files(data: &Path, plenty: u64) -> (DiskSpace, Vec<u64>) {
    let mut recycled = Vec::new();

    // Some file systems do not report their size.
    let Some(found) = statvfs(data).ok().filter(|found| found.f_blocks > 0) else {
        return (DiskSpace::default(), recycled);
    };
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    if free >= plenty {
        return (DiskSpace { free, used: 0 }, recycled);
    }

    let mut used = 0;
    let files =
        [LOG_DIRECTORY, SNAPSHOT_DIRECTORY].into_iter().flat_map(|name| fs::read_dir(data.join(name)));
    for file in files.flatten().flatten() {
        // A file that cannot be examined was just deleted.
        let bytes = file.metadata().map_or(0, |metadata| metadata.blocks() * BLOCK_BYTES);
        used += bytes;
        if file.file_name().to_str().is_some_and(is_recycled) {
            recycled.push(bytes);
        }
    }
    (DiskSpace { free, used }, recycled)
}

/// The room if there were no other files, in bytes; 0 if that is unknown.
pub(crate) fn file_system_bytes(data: &Path) -> u64 {
    statvfs(data).map_or(0, |found| {
        let reserved = found.f_bfree.saturating_sub(found.f_bavail);
        found.f_blocks.saturating_sub(reserved).saturating_mul(found.f_frsize)
    })
}

/// The sizes with which a log is created and opened: those for the smallest disk.
pub(super) fn initial_log_sizes() -> LogSizes {
    LogSizes::for_room(1)
}

/// The size to which the segments in a data directory grow, in bytes.
pub(super) fn segment_bytes_max(data: &Path) -> u64 {
    LogSizes::for_room(measure(data, u64::MAX).room()).segment_bytes
}
