//! The snapshot directory: creates, lists, reads and deletes snapshots.

use std::cmp::Reverse;
use std::fmt;

use quorate_base::identity::ClusterId;
use quorate_base::limits::{SNAPSHOT_BLOCK_BYTES_MAX, SNAPSHOT_MEMBERSHIP_BYTES_MAX, SNAPSHOTS_KEPT};
use quorate_raft::{Position, SnapshotId};

use super::SnapshotError;
use super::check::SnapshotCheck;
use super::file::{BUILDING_NAME, Chain, FOOTER_BYTES, Header, RECEIVING_NAME, file_name, position_of_file};
use super::pending_file::PendingFile;
use super::reader::Reader;
use super::receive::IncomingTransfer;
use crate::disk::{CheckProgress, Disk, During};

/// The name of the copy of a store that has differed from the other nodes.
pub const DIVERGED_NAME: &str = "diverged";

/// A directory of snapshots.
#[derive(Debug)]
pub struct Snapshots<D: Disk> {
    pub(super) disk: D,
    pub(super) cluster: ClusterId,
    /// Durable snapshots without known damage, newest first.
    stored: Vec<SnapshotId>,
    /// Snapshots that are needed even if they are old: those that were passed to the last call of
    /// [`Snapshots::finish`], and those that were read for a backup since then.
    pinned: Vec<SnapshotId>,
    /// The snapshot that this node is creating.
    building: Option<Building<D::File>>,
    /// The snapshot that a leader is sending.
    pub(super) transfer: Option<IncomingTransfer<D::File>>,
    /// How far [`Snapshots::check_next`] is.
    check: Option<SnapshotCheck>,
}

/// A snapshot that this node is creating.
#[derive(Debug)]
struct Building<F> {
    /// The last log entry that the snapshot includes.
    last: Position,
    output: PendingFile<F>,
    /// The checksum and digest of everything written so far.
    chain: Chain,
}

/// The result of [`Snapshots::open`].
#[derive(Clone, Debug)]
pub struct Found {
    /// Valid snapshots, newest first. Only headers and footers were checked.
    pub snapshots: Vec<SnapshotId>,
    /// Damaged files. They are deleted when two newer valid snapshots exist.
    pub damaged: Vec<SnapshotError>,
}

impl<D: Disk> Snapshots<D> {
    /// Opens a directory of snapshots, which may be empty. Deletes temporary files. All returned snapshots
    /// are durable.
    pub fn open(mut disk: D, cluster: ClusterId) -> Result<(Snapshots<D>, Found), SnapshotError> {
        let names = disk.names().during("list", "the directory of snapshots")?;
        let mut found = Found { snapshots: Vec::new(), damaged: Vec::new() };
        for name in &names {
            let Some(last) = position_of_file(name) else { continue };
            match inspect(&mut disk, name, Header { cluster, last }) {
                Ok(id) => found.snapshots.push(id),
                // After these errors the file may still be valid, so do not treat it as damaged.
                Err(
                    error @ (SnapshotError::Foreign { .. }
                    | SnapshotError::Newer { .. }
                    | SnapshotError::Failed(_)),
                ) => return Err(error),
                Err(damaged) => found.damaged.push(damaged),
            }
        }
        for name in names.iter().filter(|name| [BUILDING_NAME, RECEIVING_NAME].contains(&name.as_str())) {
            disk.remove(name).during("remove", name)?;
        }
        // A process that was killed may have renamed a file without syncing the directory.
        disk.sync_directory().during("sync", "the directory of snapshots")?;
        found.snapshots.sort_by_key(|id| Reverse(sort_key(id.last)));
        let stored = found.snapshots.clone();
        let mut snapshots = Snapshots {
            disk,
            cluster,
            stored,
            pinned: Vec::new(),
            building: None,
            transfer: None,
            check: None,
        };
        if found.snapshots.len() > SNAPSHOTS_KEPT {
            // An earlier process ended before it deleted old snapshots (B3).
            snapshots.purge(SNAPSHOTS_KEPT);
            snapshots.disk.sync_directory().during("sync", "the directory of snapshots")?;
            found.snapshots.truncate(SNAPSHOTS_KEPT);
        }
        Ok((snapshots, found))
    }

    /// All snapshots, newest first.
    pub fn ids(&self) -> impl Iterator<Item = SnapshotId> {
        self.stored.iter().copied()
    }

    /// Starts a snapshot that includes the log up to `last`. Stores the encoded membership as its first
    /// block.
    ///
    /// # Errors
    ///
    /// [`SnapshotError::Full`] and [`SnapshotError::Failed`]. The attempt has ended and its file is deleted.
    /// The same applies to [`Snapshots::append_block`] and [`Snapshots::finish`].
    ///
    /// # Panics
    ///
    /// If another snapshot is being created, or the membership is too long.
    pub fn begin(&mut self, last: Position, membership: &[u8]) -> Result<(), SnapshotError> {
        assert!(self.building.is_none(), "only one snapshot can be created at a time");
        assert!(membership.len() <= SNAPSHOT_MEMBERSHIP_BYTES_MAX, "the membership is too long");
        let output = PendingFile::create(&mut self.disk, BUILDING_NAME)?;
        let header = Header { cluster: self.cluster, last }.encode();
        self.building = Some(Building { last, output, chain: Chain::after_header(&header) });
        self.continue_building(|building, disk| {
            building.output.append(disk, [&header, &[]])?;
            building.append_block(disk, membership)
        })
    }

    /// Appends a block to the snapshot that is being created.
    ///
    /// # Panics
    ///
    /// If no snapshot is being created, or the block is too long.
    pub fn append_block(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        assert!(bytes.len() <= SNAPSHOT_BLOCK_BYTES_MAX, "a block of {} bytes is too long", bytes.len());
        self.continue_building(|building, disk| building.append_block(disk, bytes))
    }

    /// Completes the snapshot that is being created and makes it durable. Deletes old snapshots except those
    /// in `pinned`. If there already is a snapshot at the same position, keeps and returns only that.
    ///
    /// # Panics
    ///
    /// If no snapshot is being created.
    pub fn finish(&mut self, pinned: &[SnapshotId]) -> Result<SnapshotId, SnapshotError> {
        let last = self.building.as_ref().expect("a snapshot is being created").last;
        if let Some(id) = self.find_position(last) {
            self.abandon();
            return Ok(id);
        }
        let mut created = None;
        self.continue_building(|building, disk| {
            let id = building.finish(disk)?;
            building.output.publish(disk, &file_name(id.last))?;
            created = Some(id);
            Ok(())
        })?;
        self.building = None;
        let id = created.expect("the snapshot was created");
        self.pinned = pinned.to_vec();
        self.add(id);
        Ok(id)
    }

    /// Completes the snapshot that is being created as the file [`DIVERGED_NAME`], which no node reads. It
    /// replaces an earlier one.
    ///
    /// # Panics
    ///
    /// If no snapshot is being created.
    pub fn finish_as_diverged(&mut self) -> Result<(), SnapshotError> {
        self.continue_building(|building, disk| {
            building.finish(disk)?;
            building.output.publish(disk, DIVERGED_NAME)
        })?;
        self.building = None;
        Ok(())
    }

    /// Whether a snapshot is being created.
    pub fn is_building(&self) -> bool {
        self.building.is_some()
    }

    /// Cancels the snapshot that is being created, if there is one.
    pub fn abandon(&mut self) {
        if self.building.take().is_some() {
            self.discard(BUILDING_NAME);
        }
    }

    /// Does one step of creating the current snapshot. If `step` fails, the snapshot is cancelled.
    fn continue_building(
        &mut self,
        step: impl FnOnce(&mut Building<D::File>, &mut D) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        let building = self.building.as_mut().expect("a snapshot is being created");
        let result = step(building, &mut self.disk);
        if result.is_err() {
            self.abandon();
        }
        result
    }

    /// Deletes a file that is not needed. A failure is harmless: the file uses space until the next attempt
    /// replaces it or the directory is opened again.
    pub(super) fn discard(&mut self, name: &str) {
        drop(self.disk.remove(name));
    }

    /// Reads part of a snapshot file, to send it to another node. `None`: the snapshot was deleted. Empty:
    /// `offset` is the end of the file.
    pub fn read_chunk(
        &mut self,
        id: SnapshotId,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, SnapshotError> {
        if !self.stored.contains(&id) {
            return Ok(None);
        }
        let remaining = usize::try_from(id.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut chunk = vec![0; remaining.min(bytes_max)];
        if !chunk.is_empty() {
            let name = file_name(id.last);
            let file = self.disk.open(&name).during("open", &name)?;
            self.disk.read_at(&file, offset, &mut chunk).during("read", &name)?;
        }
        Ok(Some(chunk))
    }

    /// Reads and verifies a snapshot. Passes each valid block to `handle_block`, and returns the encoded
    /// membership. If this fails, the caller must not use the blocks that it got, because others are missing.
    /// A damaged snapshot is no longer listed or sent.
    pub fn load<E: fmt::Display>(
        &mut self,
        id: SnapshotId,
        handle_block: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Vec<u8>, SnapshotError> {
        let name = file_name(id.last);
        if !self.stored.contains(&id) {
            return Err(SnapshotError::NotFound { file: name });
        }
        let file = self.disk.open(&name).during("open", &name)?;
        let expected = Header { cluster: self.cluster, last: id.last };
        let mut reader = Reader { disk: &mut self.disk, file: &file, name: &name, expected };
        let loaded = reader.verify(id, handle_block);
        if matches!(loaded, Err(SnapshotError::Damaged { .. })) {
            self.stored.retain(|stored| *stored != id);
        }
        loaded
    }

    /// Reads and verifies about `bytes_max` bytes of the snapshots, after those of the last call. A damaged
    /// snapshot is no longer listed or sent.
    pub fn check_next(&mut self, bytes_max: usize) -> CheckProgress<String> {
        let present = self.check.take().or_else(|| self.ids().next().map(SnapshotCheck::new));
        // If it was deleted, so were the older ones.
        let Some(mut check) = present.filter(|check| self.stored.contains(&check.id)) else {
            return CheckProgress::Complete;
        };
        let (id, header) = (check.id, Header { cluster: self.cluster, last: check.id.last });
        let (Ok(progress) | Err(progress)) = check.step(&mut self.disk, header, bytes_max);
        let older = self.ids().skip_while(|other| *other != id).nth(1);
        self.check =
            if progress == CheckProgress::Continues { Some(check) } else { older.map(SnapshotCheck::new) };
        match progress {
            CheckProgress::Damaged(_) => self.stored.retain(|stored| *stored != id),
            CheckProgress::Complete if older.is_some() => return CheckProgress::Continues,
            _ => {}
        }
        progress
    }

    /// The snapshot that ends at this position.
    pub(super) fn find_position(&self, last: Position) -> Option<SnapshotId> {
        self.ids().find(|id| id.last == last)
    }

    /// Keeps a snapshot that a backup is reading, even if it is old, until this node has created the next
    /// one.
    pub fn pin(&mut self, id: SnapshotId) {
        if !self.pinned.contains(&id) {
            self.pinned.push(id);
        }
    }

    /// Adds a durable snapshot and deletes those that are no longer needed.
    pub(super) fn add(&mut self, id: SnapshotId) {
        let position = self.stored.partition_point(|stored| sort_key(stored.last) > sort_key(id.last));
        self.stored.insert(position, id);
        // If the leader has begun to send an older snapshot, this node does not need the rest: it has
        // received the log entries instead.
        if self.transfer.as_ref().is_some_and(|transfer| transfer.id.last.index <= id.last.index) {
            self.stop_receiving();
        }
        self.purge(SNAPSHOTS_KEPT);
    }

    /// Deletes all snapshots except the newest one and those in `pinned`.
    pub fn delete_older(&mut self, pinned: Vec<SnapshotId>) {
        self.pinned = pinned;
        self.purge(1);
    }

    /// Deletes all snapshots except the `kept` newest ones and those that are pinned, and also old damaged
    /// files. Errors are ignored: what remains is deleted the next time.
    fn purge(&mut self, kept: usize) {
        let Some(oldest_kept) = self.stored.get(kept - 1).map(|stored| sort_key(stored.last)) else {
            return;
        };
        let pinned = &self.pinned;
        self.stored.retain(|stored| sort_key(stored.last) >= oldest_kept || pinned.contains(stored));
        for name in self.disk.names().unwrap_or_default() {
            let is_old = position_of_file(&name)
                .is_some_and(|last| sort_key(last) < oldest_kept && self.find_position(last).is_none());
            if is_old {
                self.discard(&name);
            }
        }
    }
}

impl<F> Building<F> {
    fn append_block<D: Disk<File = F>>(&mut self, disk: &mut D, bytes: &[u8]) -> Result<(), SnapshotError> {
        let (block_header, chain) = self.chain.append_block(bytes);
        self.output.append(disk, [&block_header, bytes])?;
        self.chain = chain;
        Ok(())
    }

    /// Writes the footer and syncs the file.
    fn finish<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<SnapshotId, SnapshotError> {
        let file_bytes = self.output.length + FOOTER_BYTES as u64;
        self.output.append(disk, [&self.chain.footer(file_bytes), &[]])?;
        self.output.sync(disk)?;
        Ok(self.chain.id(self.last, file_bytes))
    }
}

/// The order of snapshots: by index first, unlike the order of [`Position`].
fn sort_key(last: Position) -> (u64, u64) {
    (last.index.0, last.term.0)
}

/// Checks the header and the footer of a snapshot file. Returns the id that the file has if its blocks are
/// valid too.
fn inspect<D: Disk>(disk: &mut D, name: &str, expected: Header) -> Result<SnapshotId, SnapshotError> {
    let file = disk.open(name).during("open", name)?;
    Reader { disk, file: &file, name, expected }.inspect()
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Index, Term};

    use super::*;
    use crate::disk::SimDisk;

    /// This happens if the leader sends log entries instead of the rest of its snapshot.
    #[test]
    fn an_incomplete_transfer_is_deleted_when_there_is_a_newer_snapshot() {
        let disk = SimDisk::new();
        let (mut snapshots, _) = Snapshots::open(disk.clone(), ClusterId(1)).unwrap();
        let last = |index| Position { index: Index(index), term: Term(1) };
        let sent = SnapshotId { last: last(7), bytes: 1_000, digest: 1 };
        snapshots.receive(sent, 0, &[0; 100]).unwrap();
        // This node takes a snapshot before that of the leader, and then one at the same position.
        for (index, is_kept) in [(6, true), (7, false)] {
            snapshots.begin(last(index), b"").unwrap();
            snapshots.finish(&[]).unwrap();
            assert_eq!(disk.content(RECEIVING_NAME).is_some(), is_kept, "{index}");
        }
    }
}
