//! Segments that grow with the log, so that a node with little data needs little space.
//!
//! The placeholder grows first, so that recovery can always copy the newest segment. If the disk has no space
//! for a large segment, the log continues with small ones.

use super::error::WriteError;
use super::segment::PLACEHOLDER_NAME;
use super::writer::Writer;
use crate::disk::{Disk, DiskFailure, During};

/// A segment has at most the size of all records so far, divided by this.
const WRITTEN_DIVISOR: u64 = 4;

/// The sizes between which segments vary, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Growth {
    smallest: u64,
    largest: u64,
    /// The space of the placeholder.
    held: u64,
}

impl<D: Disk> Writer<D> {
    /// Lets segments grow from the size with which the log was opened up to `largest` bytes. To be called
    /// once, after [`Writer::hold_space_for_recovery`].
    ///
    /// # Errors
    ///
    /// If a disk operation fails, except because the disk is full.
    pub fn grow_segments(&mut self, largest: u64) -> Result<(), DiskFailure> {
        let smallest = self.options.segment_bytes;
        self.growth = Some(Growth { smallest, largest: largest.max(smallest), held: 0 });
        self.choose_segment_size()
    }

    /// Sets the size of the next segment. Called when a segment was begun.
    pub(super) fn choose_segment_size(&mut self) -> Result<(), DiskFailure> {
        let share = 1 << (self.written_bytes() / WRITTEN_DIVISOR).max(1).ilog2();
        let Some(growth) = &mut self.growth else { return Ok(()) };
        let wanted = u64::clamp(share, growth.smallest, growth.largest);
        let needed = self.active.length.clamp(wanted, growth.largest);
        if needed > growth.held {
            let file = self.disk.open(PLACEHOLDER_NAME).or_else(|_| self.disk.create(PLACEHOLDER_NAME));
            match file.and_then(|file| self.disk.allocate(&file, needed)).during("write", PLACEHOLDER_NAME) {
                Ok(_) => growth.held = needed,
                Err(failure) if failure.is_full() => {}
                Err(failure) => return Err(failure),
            }
        }
        self.options.segment_bytes = wanted.min(growth.held).max(growth.smallest);
        Ok(())
    }

    /// Calls `prepare` with the size of the next segment, and with the smallest size if the disk is full.
    pub(super) fn with_fitting_size<T>(
        &mut self,
        prepare: impl Fn(&mut Self, u64) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let wanted = self.options.segment_bytes;
        match (prepare(self, wanted), self.growth) {
            (Err(WriteError::Full { .. }), Some(Growth { smallest, .. })) if smallest < wanted => {
                self.options.segment_bytes = smallest;
                self.segment_pool.restart_if_empty();
                prepare(self, smallest)
            }
            (result, _) => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::identity::{ClusterId, Incarnation};
    use quorate_raft::{Entry, HardState, Index, LogAppend, LogWrite, NodeId, Payload, Term, WriteSequence};

    use super::*;
    use crate::disk::SimDisk;
    use crate::wal::{Identity, LogSizes, create, open};

    const IDENTITY: Identity =
        Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: Incarnation(1) };
    const SIZES: LogSizes =
        LogSizes { segment_bytes: 1_024, reserve_bytes: 100, batch_bytes: 512, index_interval_bytes: 512 };
    const LARGEST: u64 = 16 * SIZES.segment_bytes;

    fn growing(disk: &SimDisk) -> Writer<SimDisk> {
        let mut writer = create(disk.clone(), IDENTITY, SIZES).unwrap();
        writer.hold_space_for_recovery().unwrap();
        writer.grow_segments(LARGEST).unwrap();
        writer
    }

    /// Returns whether there was space for the entry.
    fn append(writer: &mut Writer<SimDisk>, bytes: usize) -> bool {
        let (_, first) = writer.range();
        let entries = vec![Entry { term: Term(1), payload: Payload::Command(vec![1; bytes].into()) }];
        let write = LogWrite {
            sequence: WriteSequence(first.0),
            hard_state: Some(HardState { term: Term(1), vote: None }),
            start: None,
            entries: Some(LogAppend { first, entries, commit: Index(0) }),
            then_send: Vec::new(),
        };
        writer.write(&mut vec![write]).is_ok()
    }

    #[test]
    fn the_space_of_a_log_is_in_proportion_to_its_records() {
        let disk = SimDisk::new();
        let mut writer = growing(&disk);
        while writer.written_bytes() < 10 * LARGEST {
            assert!(disk.used_bytes() <= 3 * SIZES.segment_bytes + 2 * writer.written_bytes());
            assert!(append(&mut writer, 100));
        }
        assert_eq!(writer.active.length, LARGEST);
    }

    #[test]
    fn small_segments_use_the_rest_of_a_disk() {
        for capacity in (100_000..120_000).step_by(5_000) {
            let disk = SimDisk::new();
            disk.set_capacity(Some(capacity));
            let mut writer = growing(&disk);
            while append(&mut writer, 300) {}
            assert!(writer.stored_bytes() + LARGEST + SIZES.segment_bytes > capacity, "{capacity}");
        }
    }

    #[test]
    fn a_log_of_any_size_can_be_opened_on_a_full_disk() {
        for (count, bytes) in [(0, 0), (1, 9_000), (30, 300), (110, 300), (260, 300)] {
            let disk = SimDisk::new();
            let mut writer = growing(&disk);
            assert!((0..count).all(|_| append(&mut writer, bytes)));
            disk.set_capacity(Some(disk.used_bytes()));
            let (log, writer) = open(disk, IDENTITY, SIZES).unwrap();
            assert_eq!(log.last, Index(count));
            assert!(writer.active.offset + SIZES.reserve_bytes <= writer.active.length, "the node can vote");
        }
    }
}
