//! Replaces a damaged log by a new one, which begins after the snapshot (R38).
//!
//! The old segments stay unchanged until the new log is as up to date as the old one was. Meanwhile the node
//! copies entries from them, for itself and for other nodes. The *repair file* says where the old log ended.
//! It is written first and deleted last, so the loss is known after a crash at any point.

use std::iter;

use quorate_raft::{HardState, Index, LogStart, Position, Term};

use super::error::OpenError;
use super::record::RecordBuilder;
use super::recover::{self, VerifiedLog, delete_unused, full_or_failed};
use super::salvage::Salvage;
use super::segment::{Header, Link, PREPARED_NAME, SegmentNumber, u64_at};
use super::segment_pool::SegmentPool;
use super::sync_mark::SyncMark;
use super::writer::{Writer, begin_segment, open_error};
use super::{Identity, LogSizes, RecoveredLog};
use crate::disk::{Disk, DiskFailure, During, write_pieces};

/// The repair file has the name of the last possible segment. So [`open`](super::open) and earlier releases,
/// which would vote with the short log, take it for damage.
const REPAIR_FILE: SegmentNumber = SegmentNumber(u64::MAX);

/// The result of [`open_for_repair`].
#[allow(clippy::large_enum_variant, reason = "there is one for each start")]
pub enum OpenedLog<D: Disk> {
    /// The log can be used. It may be the result of an earlier repair that is not complete.
    Usable(RecoveredLog, Writer<D>),
    /// The log is damaged. Nothing was changed.
    Damaged(DamagedLog<D>, OpenError),
}

/// A log that has to be replaced.
pub struct DamagedLog<D: Disk> {
    pub(super) disk: D,
    pub(super) identity: Identity,
    pub(super) options: LogSizes,
}

/// A repair in progress.
#[derive(Debug)]
pub(super) struct Repair {
    /// The last entry of the old log.
    pub(super) lost_end: Position,
    pub(super) salvage: Salvage,
}

/// The content of the repair file.
#[derive(Clone, Copy)]
struct RepairFile {
    lost_end: Position,
    /// The first segment of the new log.
    first_segment: SegmentNumber,
}

/// Like [`open`](super::open), but the writer keeps the sync mark, and damage is not final. `has_peers`:
/// other nodes may have the entries. Without them, a synced record that ends with zeros counts as a torn
/// write: that is what a copy of a running node looks like.
///
/// # Errors
///
/// As for [`open`](super::open).
pub fn open_for_repair<D: Disk>(
    mut disk: D,
    identity: Identity,
    options: LogSizes,
    has_peers: bool,
) -> Result<OpenedLog<D>, OpenError> {
    let names = disk.names().during("list", "the log's directory")?;
    let repair_file = RepairFile::read(&mut disk, &names)?;
    let mark = SyncMark::read(&mut disk, &names, identity)?;
    let (old, names) = split(names, repair_file);
    let verified = recover::verify(&mut disk, identity, options, &names)
        .and_then(|verified| verified.compare_with(mark, has_peers));
    let damage = match (verified, repair_file) {
        (Ok(verified), _) => {
            let repair = repair_file.map(|RepairFile { lost_end, .. }| {
                Salvage::scan(&mut disk, identity, old, None).map(|salvage| Repair { lost_end, salvage })
            });
            let (log, writer) =
                DamagedLog { disk, identity, options }.resume(verified, repair.transpose()?)?;
            return Ok(OpenedLog::Usable(log, writer));
        }
        (Err(OpenError::NotFound), Some(RepairFile { first_segment, .. })) => {
            OpenError::MissingSegment { file: first_segment.file_name() }
        }
        (Err(error @ (OpenError::Damaged { .. } | OpenError::MissingSegment { .. })), _) => error,
        (Err(error), _) => return Err(error),
    };
    Ok(OpenedLog::Damaged(DamagedLog { disk, identity, options }, damage))
}

/// Separates the segments of the old log, oldest first, from the files of the new one.
fn split(mut names: Vec<String>, repair_file: Option<RepairFile>) -> (Vec<SegmentNumber>, Vec<String>) {
    let first = repair_file.map_or(SegmentNumber(0), |file| file.first_segment);
    let mut old: Vec<_> = names.iter().filter_map(|name| SegmentNumber::of_file(name)).collect();
    old.retain(|number| *number < first);
    old.sort_unstable();
    names.retain(|name| SegmentNumber::of_file(name).is_none_or(|it| (first..REPAIR_FILE).contains(&it)));
    (old, names)
}

impl<D: Disk> DamagedLog<D> {
    /// Begins a new log after this snapshot; [`Writer::restore_own_entries`] continues it. Returns `None`,
    /// and changes nothing, if the term, the vote or the end of the log are lost, or if the node has no peers
    /// and would lack entries.
    ///
    /// # Errors
    ///
    /// As for [`open`](super::open). The call can be repeated.
    pub fn rebuild(
        mut self,
        snapshot: Position,
        has_peers: bool,
    ) -> Result<Option<(RecoveredLog, Writer<D>)>, OpenError> {
        let DamagedLog { ref mut disk, identity, options } = self;
        let names = disk.names().during("list", "the log's directory")?;
        let (earlier, mark) = (RepairFile::read(disk, &names)?, SyncMark::read(disk, &names, identity)?);
        let all = RepairFile { lost_end: Position::default(), first_segment: REPAIR_FILE };
        let salvage = Salvage::scan(disk, identity, split(names.clone(), Some(all)).0, mark)?;
        let Some((mut hard_state, last)) = salvage.hard_state.zip(salvage.last) else { return Ok(None) };
        let lost_end = last.max(earlier.map_or(last, |file| file.lost_end));
        if lost_end.term > hard_state.term || !has_peers && salvage.reach(snapshot) < lost_end {
            return Ok(None);
        }
        if hard_state.term < snapshot.term {
            // The process ended after it had received the snapshot. It has only voted in stored terms.
            hard_state = HardState { term: snapshot.term, vote: None };
        }
        delete_unused(disk, &names)?;
        for name in salvage.segments.iter().map(|number| number.file_name()) {
            let file = disk.open(&name).during("open", &name)?;
            disk.sync(&file).during("sync", &name)?;
        }
        disk.sync_directory().during("sync", "the log's directory")?;
        // After the repair, the gap in the numbers shows that the old segments are not needed.
        let newest = salvage.segments.last().copied().max(mark.map(|mark| mark.segment));
        let number = newest.unwrap_or(SegmentNumber(0)).next().next();
        let repair_file = RepairFile { lost_end, first_segment: number };
        repair_file.write(disk).map_err(|failure| full_or_failed(failure, options.segment_bytes))?;
        let link = Link { previous: 0, batch: salvage.next_batch + 1 };
        let header = Header { identity, number, first_index: snapshot.index.next(), link };
        let prepared = SegmentPool::new().take(disk, options.segment_bytes).map_err(open_error)?;
        let mut record = RecordBuilder::default();
        record.reset();
        record.add_hard_state(hard_state);
        record.add_log_start(LogStart { after: snapshot, keeps_tail: false });
        drop(begin_segment(disk, prepared, &header, &mut record)?);
        let names = disk.names().during("list", "the log's directory")?;
        let verified = recover::verify(disk, identity, options, &split(names, Some(repair_file)).1)?;
        self.resume(verified, Some(Repair { lost_end, salvage })).map(Some)
    }

    fn resume(
        self,
        verified: VerifiedLog,
        repair: Option<Repair>,
    ) -> Result<(RecoveredLog, Writer<D>), OpenError> {
        let extent = verified.extent();
        let (log, mut writer) = verified.resume(self.disk, self.identity, self.options)?;
        writer.protect(extent, repair)?;
        Ok((log, writer))
    }
}

impl Repair {
    /// Deletes the repair file and the old segments.
    pub(super) fn finish<D: Disk>(self, disk: &mut D) -> Result<(), DiskFailure> {
        for numbers in [&[REPAIR_FILE][..], &self.salvage.segments] {
            for name in numbers.iter().map(|number| number.file_name()) {
                disk.remove(&name).during("remove", &name)?;
            }
            disk.sync_directory().during("sync", "the log's directory")?;
        }
        Ok(())
    }
}

impl RepairFile {
    /// The file has two copies of its content, in different sectors.
    const COPY_BYTES: usize = 512;

    fn read<D: Disk>(disk: &mut D, names: &[String]) -> Result<Option<RepairFile>, OpenError> {
        let name = REPAIR_FILE.file_name();
        if !names.contains(&name) {
            return Ok(None);
        }
        let (mut bytes, file) = (Vec::new(), disk.open(&name).during("open", &name)?);
        disk.read(&file, &mut bytes).during("read", &name)?;
        let (copies, _) = bytes.as_chunks::<{ RepairFile::COPY_BYTES }>();
        let found = copies.iter().find_map(|copy| {
            let lost_end = Position { index: Index(u64_at(copy, 8)), term: Term(u64_at(copy, 16)) };
            let content = RepairFile { lost_end, first_segment: SegmentNumber(u64_at(copy, 24)) };
            (content.encode() == copy).then_some(content)
        });
        let what = "it is unknown which entries an earlier repair has to restore".to_owned();
        found.map(Some).ok_or(OpenError::Damaged { file: name, offset: 0, what })
    }

    fn write<D: Disk>(&self, disk: &mut D) -> Result<(), DiskFailure> {
        let (name, copy) = (REPAIR_FILE.file_name(), self.encode());
        let file = disk.create(PREPARED_NAME).during("create", PREPARED_NAME)?;
        write_pieces(disk, &file, 0, iter::repeat_n(&copy[..], 2)).during("write", PREPARED_NAME)?;
        disk.sync(&file).during("sync", PREPARED_NAME)?;
        disk.rename(PREPARED_NAME, &name).during("rename the prepared file to", &name)?;
        disk.sync_directory().during("sync the directory of", &name)
    }

    fn encode(&self) -> Vec<u8> {
        let numbers = [self.lost_end.index.0, self.lost_end.term.0, self.first_segment.0];
        let mut bytes = b"quorfix\n".to_vec();
        bytes.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes.resize(RepairFile::COPY_BYTES, 0);
        bytes
    }
}
