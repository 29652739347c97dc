//! What a writer from [`open_for_repair`](super::open_for_repair) does beyond writing: it keeps the sync
//! mark, reads entries for repairs, and checks its files (R38).

use quorate_base::limits::ENTRY_READ_BYTES;
use quorate_raft::{
    Entry, EntryRange, Index, LogAppend, LogFragment, LogOutline, LogWrite, NodeId, Position, WriteSequence,
};

use super::RecoveredLog;
use super::check::SegmentCheck;
use super::error::{ReadError, WriteError};
use super::extent::Extent;
use super::rebuild::{DamagedLog, Repair};
use super::segment::SegmentNumber;
use super::sync_mark::{SYNC_MARK_NAME, SyncMark};
use super::writer::Writer;
use crate::disk::{CheckProgress, Disk, DiskFailure, During};

/// The state of a writer for the detection and repair of damage.
#[derive(Debug)]
pub(super) struct Protection<F> {
    /// The entries of the log.
    pub(super) extent: Extent,
    /// `None` while a full disk has no room for it.
    mark_file: Option<F>,
    /// The batch number in the mark.
    marked: u64,
    repair: Option<Repair>,
    /// Whether a repair was in progress after the log was opened.
    was_damaged: bool,
    check: SegmentCheck,
    /// The newest segment when this round of the check began. The log may grow faster than it is checked.
    last_to_check: Option<SegmentNumber>,
}

/// What the start of a node has found in its log.
#[derive(Clone, Copy, Debug, Default)]
pub struct DamageAtStart {
    /// Whether the log was damaged.
    pub is_found: bool,
    /// See [`Writer::lost_end`].
    pub lost_end: Option<Position>,
}

/// Damage in the log of a running node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogDamage {
    /// The file and the position, for a log message.
    pub what: String,
    /// The damage is gone when the log starts after this entry.
    pub last: Index,
}

/// During a repair, passes the entries of the old segments to `visit`, in parts with the index of their first
/// entry.
///
/// # Errors
///
/// If a segment cannot be read.
pub fn visit_old_entries<D: Disk>(
    writer: &mut Writer<D>,
    visit: impl FnMut(Index, &[Entry]),
) -> Result<(), DiskFailure> {
    let Some(Protection { repair: Some(repair), .. }) = &writer.protection else { return Ok(()) };
    repair.salvage.visit(&mut writer.disk, visit)
}

impl<D: Disk> Writer<D> {
    /// Enables the protection for a log with these entries.
    pub(super) fn protect(&mut self, extent: Extent, repair: Option<Repair>) -> Result<(), DiskFailure> {
        let exists =
            self.disk.names().during("list", "the log's directory")?.iter().any(|it| it == SYNC_MARK_NAME);
        let file = if exists { self.disk.open(SYNC_MARK_NAME) } else { self.disk.create(SYNC_MARK_NAME) };
        let mark_file = match file.during("open", SYNC_MARK_NAME) {
            Err(failure) if failure.is_full() => None,
            result => Some(result?),
        };
        let check = SegmentCheck::at(SegmentNumber(0));
        let was_damaged = repair.is_some();
        self.protection = Some(Protection {
            extent,
            mark_file,
            marked: 0,
            repair,
            was_damaged,
            check,
            last_to_check: None,
        });
        self.note_sync()
    }

    /// Called after records were synced. Updates the mark, and ends a repair that is complete.
    pub(super) fn note_sync(&mut self) -> Result<(), DiskFailure> {
        let Some(protection) = &mut self.protection else { return Ok(()) };
        let (active, last) = (&self.active, protection.extent.last());
        let mark = SyncMark {
            batch: active.link.batch - 1,
            segment: active.segment.number,
            header_checksum: active.segment.header_checksum,
            end: active.offset,
            hard_state: self.state.hard_state,
            last,
        };
        if std::mem::replace(&mut protection.marked, mark.batch) != mark.batch
            && let Some(file) = &protection.mark_file
        {
            mark.write(&mut self.disk, file, self.identity)?;
        }
        let complete = protection.repair.take_if(|repair| last >= repair.lost_end);
        complete.map_or(Ok(()), |repair| repair.finish(&mut self.disk))
    }

    /// Where the log ended before it was damaged, as long as it is less up to date than that. The consensus
    /// core must be told before it gets a message.
    pub fn lost_end(&self) -> Option<Position> {
        Some(self.protection.as_ref()?.repair.as_ref()?.lost_end)
    }

    /// The damage, for a log that was just opened.
    pub fn damage(&self) -> DamageAtStart {
        let is_found = self.protection.as_ref().is_some_and(|protection| protection.was_damaged);
        DamageAtStart { is_found, lost_end: self.lost_end() }
    }

    /// Whether the writer continues after it has read a damaged record.
    pub fn can_repair(&self) -> bool {
        self.protection.is_some()
    }

    /// The node to which the log belongs.
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// Gives up a log that is useless, because the snapshot before it cannot be read.
    pub fn into_damaged(self) -> DamagedLog<D> {
        DamagedLog { disk: self.disk, identity: self.identity, options: self.options }
    }

    /// During a repair, appends the entries of the old segments that continue the log, and updates `log`.
    ///
    /// # Errors
    ///
    /// As for [`Writer::write`].
    pub fn restore_own_entries(&mut self, log: &mut RecoveredLog) -> Result<(), WriteError> {
        while let Some(Protection { extent, repair: Some(repair), .. }) = &self.protection {
            let (last, index) = (extent.last(), extent.commit);
            let term = extent.term_at(index).expect("the commit index is in the log");
            let outline = LogOutline { commit: Position { index, term }, term_ends: vec![last] };
            let bytes_max = ENTRY_READ_BYTES.min(self.options.batch_bytes);
            let fragment = repair.salvage.read(&mut self.disk, &outline, |link| link == last, bytes_max)?;
            let Some(LogFragment { entries, commit, .. }) = fragment else { break };
            let next_last = Index(last.index.0 + entries.len() as u64);
            let entries = Some(LogAppend { first: last.index.next(), entries, commit });
            let sequence = WriteSequence::default();
            let write = LogWrite { sequence, hard_state: None, start: None, entries, then_send: Vec::new() };
            self.write(&mut vec![write])?;
            (log.last, log.commit) = (next_last, log.commit.max(commit.min(last.index)));
        }
        Ok(())
    }

    /// Reads entries that continue another log: from the old segments of a repair, or else from the log.
    ///
    /// # Errors
    ///
    /// [`ReadError::Damaged`] or [`ReadError::Failed`].
    pub fn read_fragment(
        &mut self,
        outline: &LogOutline,
        bytes_max: usize,
    ) -> Result<Option<LogFragment>, ReadError> {
        let Some(Protection { extent, repair, .. }) = &self.protection else { return Ok(None) };
        if let Some(repair) = repair
            && let Some(fragment) = repair.salvage.read(&mut self.disk, outline, |_| true, bytes_max)?
        {
            return Ok(Some(fragment));
        }
        let (Some(previous), commit) = (extent.link(outline), extent.commit) else { return Ok(None) };
        let EntryRange { entries, .. } = self.read(previous.index.next(), bytes_max)?;
        Ok(Some(LogFragment { previous, entries, commit }))
    }

    /// Reads and verifies about `bytes_max` bytes of the log, after those of the last call. If the damaged
    /// segment is the newest one, begins another one, so that it can be deleted.
    ///
    /// # Errors
    ///
    /// [`WriteError::Failed`].
    pub fn check_next(&mut self, bytes_max: usize) -> Result<CheckProgress<LogDamage>, WriteError> {
        let Some(Protection { check, last_to_check, .. }) = &mut self.protection else {
            return Ok(CheckProgress::Complete);
        };
        let sealed = self.sealed.iter().map(|sealed| (sealed.segment, sealed.end));
        let mut segments = sealed.chain([(self.active.segment, self.active.offset)]);
        let wanted = check.segment..=*last_to_check.get_or_insert(self.active.segment.number);
        let Some((segment, end)) = segments.find(|(segment, _)| wanted.contains(&segment.number)) else {
            (*check, *last_to_check) = (SegmentCheck::at(SegmentNumber(0)), None);
            return Ok(CheckProgress::Complete);
        };
        if segment.number != check.segment {
            *check = SegmentCheck::at(segment.number);
        }
        let following = segments.next().map(|(segment, _)| segment.first_index);
        let progress = check.step(&mut self.disk, segment.header_checksum, end, bytes_max);
        if progress != CheckProgress::Continues {
            *check = SegmentCheck::at(segment.number.next());
        }
        let CheckProgress::Damaged(what) = progress else { return Ok(CheckProgress::Continues) };
        let last = following.unwrap_or(self.state.next).previous();
        if following.is_none() {
            match self.begin_next_segment() {
                // The next check finds the damage again.
                Ok(()) | Err(WriteError::Full { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(CheckProgress::Damaged(LogDamage { what, last }))
    }
}
