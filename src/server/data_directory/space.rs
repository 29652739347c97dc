//! Measures the space for a data directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_node::DiskSpace;
use quorate_storage::wal::LogSizes;
use rustix::fs::statvfs;

use super::layout::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;

/// The free space, and that of the log and the snapshots. Those are left out if at least `plenty` bytes are
/// free, because listing them can wait for the disk.
pub(crate) fn measure(data: &Path, plenty: u64) -> DiskSpace {
    // Some file systems do not report their size.
    let Some(found) = statvfs(data).ok().filter(|found| found.f_blocks > 0) else {
        return DiskSpace::default();
    };
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    if free >= plenty {
        return DiskSpace { free, used: 0 };
    }
    // A file that cannot be examined was just deleted.
    let files =
        [LOG_DIRECTORY, SNAPSHOT_DIRECTORY].into_iter().flat_map(|name| fs::read_dir(data.join(name)));
    let sizes =
        files.flatten().flatten().flat_map(|file| file.metadata()).map(|it| it.blocks() * BLOCK_BYTES);
    DiskSpace { free, used: sizes.sum() }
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
