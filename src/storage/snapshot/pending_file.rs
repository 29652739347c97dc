//! A file that is being written under a temporary name.

use quorate_base::limits::SNAPSHOT_SYNC_BYTES;

use super::SnapshotError;
use crate::disk::{Disk, During, write_pieces};

/// A file that still has a temporary name. It is written sequentially.
#[derive(Debug)]
pub(super) struct PendingFile<F> {
    pub(super) file: F,
    name: &'static str,
    /// The number of bytes written.
    pub(super) length: u64,
    /// The number of bytes written since the last sync.
    unsynced: u64,
}

impl<F> PendingFile<F> {
    pub(super) fn create<D: Disk<File = F>>(
        disk: &mut D,
        name: &'static str,
    ) -> Result<PendingFile<F>, SnapshotError> {
        let file = disk.create(name).during("create", name);
        let file = file.map_err(|failure| SnapshotError::of_write(failure, 0))?;
        Ok(PendingFile { file, name, length: 0, unsynced: 0 })
    }

    /// Appends two pieces of data, such as a block's header and content; either may be empty. Syncs
    /// regularly, because a single large sync would delay the log, which is on the same disk.
    pub(super) fn append<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        pieces: [&[u8]; 2],
    ) -> Result<(), SnapshotError> {
        let bytes = pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let pieces = pieces.into_iter().filter(|piece| !piece.is_empty());
        let written = write_pieces(disk, &self.file, self.length, pieces).during("write", self.name);
        written.map_err(|failure| SnapshotError::of_write(failure, bytes))?;
        self.length += bytes;
        self.unsynced += bytes;
        if self.unsynced >= SNAPSHOT_SYNC_BYTES { self.sync(disk) } else { Ok(()) }
    }

    /// Makes everything that was written durable.
    pub(super) fn sync<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<(), SnapshotError> {
        let synced = disk.sync(&self.file).during("sync", self.name);
        // Some file systems only report a full disk here.
        synced.map_err(|failure| SnapshotError::of_write(failure, self.unsynced))?;
        self.unsynced = 0;
        Ok(())
    }

    /// Renames the synced file to its final name and syncs the directory. If this fails, the file is deleted:
    /// its name may be visible now but lost after a power failure.
    pub(super) fn publish<D: Disk<File = F>>(&self, disk: &mut D, name: &str) -> Result<(), SnapshotError> {
        assert_eq!(self.unsynced, 0, "the file must be synced before it is renamed");
        disk.rename(self.name, name).during("rename a snapshot to", name)?;
        let synced = disk.sync_directory().during("sync the directory of", name);
        if synced.is_err() {
            drop(disk.remove(name));
        }
        Ok(synced?)
    }
}
