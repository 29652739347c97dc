//! How a node divides its disk.
//!
//! The *room* is the free space plus what the log and the snapshots use. The log needs a quarter of it. The
//! rest is for two snapshots: the newest one, and the one that is being written. A large disk changes
//! nothing, because snapshots are due earlier there.
//!
//! Files that another program adds do not stop writes while the log has space: the capacity follows from the
//! room that the node had before. All that it depends on is in a [`DiskRecord`], which survives a restart.
//!
//! The disk is *short* of space if the next snapshot would leave less than an eighth free. Then the node
//! gives up what it only keeps as a precaution, which is the previous snapshot and the log after it. After a
//! snapshot has failed, the log *stops* growing before it takes the room for the next one.
//!
//! The log keeps old segments for recycling only in space that nothing else needs, and deletes them long
//! before the disk is short. So their space counts as free, except for the few that the log always keeps.

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};

use quorate_base::limits::FOLLOWER_INFLIGHT_BYTES_MAX;
use quorate_storage::wal::LogSizes;

/// Between two snapshots, the log may grow by the room divided by this. As much again is for segments without
/// entries, and for the writes during a snapshot.
const GROWTH_DIVISOR: u64 = 8;

/// This many segments are empty or partly filled. On a small disk they exceed their share, because a segment
/// has at least this size in bytes.
const UNFILLED_SEGMENTS: u64 = 8;
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// Recycled segments leave space for the next snapshot, and the room divided by this. That is twice the
/// margin at which the disk is short, so that there is time to delete them.
const RECYCLING_DIVISOR: u64 = GROWTH_DIVISOR / 2;

/// During a snapshot, log writes must leave the room divided by this, and requests twice as much.
const MARGIN_DIVISOR: u64 = 32;

/// They also leave this many segments: the log allocates them for writes that it has accepted before.
const PENDING_SEGMENTS: u64 = 2;

/// Of the room that other programs have taken, a node counts on about this many times its snapshot. So data
/// that is stored much later is limited by the real room.
const KEPT_ROOM_FACTOR: u64 = 8;

/// A node with little data counts on up to this many bytes of its earlier room.
const KEPT_ROOM_BYTES_MIN: u64 = 128 << 20;

/// The disk is measured again when the room divided by this was written.
const MEASURING_DIVISOR: u64 = 256;

/// The node's own files do not matter if this many times a snapshot is free, and [`PLENTY_BYTES`] more.
const PLENTY_FACTOR: u64 = 16;

const PLENTY_BYTES: u64 = 1 << 30;

/// Data needs at most this many times as much space in a snapshot as in memory, in percent. A larger snapshot
/// has other contents, such as the tokens of `ONCE`.
const EXPANSION_PERCENT_MAX: u64 = 800;

/// This is added to both sizes of the data before they are compared, because little data says little about
/// the data that follows.
const SMALL_DATA_BYTES: u64 = 1 << 20;

/// On a large disk, the room divided by this is added instead.
const SMALL_DATA_DIVISOR: u64 = 1 << 10;

/// While the data exceeds the capacity or the log is stopped, a snapshot is repeated after this many seconds,
/// and one more for each MiB of it. It may be smaller than its estimate.
const REPEAT_SECONDS: u64 = 5;

/// For this many seconds after a snapshot, the files that it has replaced may still take space.
const DELETION_SECONDS: u64 = 5;

/// A snapshot may be smaller than its estimate by this fraction.
const ESTIMATE_DIVISOR: u64 = 8;

/// The space for a node on its disk, in bytes. Both are 0 if that is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DiskSpace {
    /// What is free, or only holds recycled segments that the log deletes on request.
    pub free: u64,
    /// What the log and the snapshots use.
    pub used: u64,
}

impl DiskSpace {
    /// The room that holds a snapshot of this size.
    pub fn room_for(snapshot: u64) -> u64 {
        let mut room = snapshot.div_ceil(3) * 8;
        while snapshot_bytes_max(room) < snapshot {
            room += SEGMENT_BYTES_MIN / 8;
        }
        room
    }

    /// What the log and the snapshots could use.
    pub fn room(self) -> u64 {
        self.free.saturating_add(self.used)
    }
}

/// Measures the disk of this node. It may leave out the used space if at least this many bytes are free.
pub type MeasureDisk = fn(u64) -> DiskSpace;

/// What waits for the snapshot that is being written, because the log would take too much space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Waiting {
    Nothing,
    /// Requests that add data wait on the leader, and log writes on a follower.
    Requests,
    /// All log writes wait, too.
    LogWrites,
}

/// What the capacity depends on besides the present space, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DiskRecord {
    /// The room that the node has had, as far as it still counts on it.
    pub room: u64,
    /// The size that the data of the last snapshot had in memory.
    pub memory: u64,
    /// The size of the last snapshot.
    pub snapshot: u64,
}

/// Keeps a [`DiskRecord`] for the next start.
pub trait DiskRecordFile: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Replaces the record, if that is possible.
    fn write(&mut self, record: DiskRecord);
}

/// The space on the disk, and what follows from it. Arguments named `memory` are the size of the store.
#[derive(Debug, Default)]
pub(crate) struct DiskPlan {
    pub(crate) source: Option<MeasureDisk>,
    /// The room if there were no other files; 0 if that is unknown.
    pub(crate) whole_room: u64,
    space: DiskSpace,
    last: DiskRecord,
    file: Option<Box<dyn DiskRecordFile>>,
    /// How many bytes were written since the last measurement.
    unmeasured: u64,
    /// Whether the limit for recycled segments is older than the last measurement.
    pub(crate) is_newly_measured: bool,
    /// About how many seconds have passed since the last attempt to take a snapshot has ended.
    pub(crate) age_seconds: u64,
    /// Whether this process has made that attempt, and has completed the snapshot.
    pub(crate) has_replaced_files: bool,
    /// If that attempt has failed: the result of [`DiskPlan::spare`] afterwards.
    pub(crate) failure: Option<u64>,
    /// The result of [`DiskPlan::must_stop_log`] when no snapshot was being written.
    pub(crate) is_log_stopped: bool,
}

impl DiskPlan {
    pub(crate) fn measure(&mut self, memory: u64) {
        if let Some(source) = self.source {
            self.set_space(source(PLENTY_BYTES + PLENTY_FACTOR * self.snapshot_bytes(memory)), memory);
        }
    }

    pub(crate) fn set_space(&mut self, space: DiskSpace, memory: u64) {
        self.space = space;
        self.unmeasured = 0;
        self.is_newly_measured = true;
        // Both numbers are rounded, so that the file is rarely written.
        let kept = (KEPT_ROOM_FACTOR * self.snapshot_bytes(memory)).next_power_of_two();
        let room = space.room() - space.room() % (space.room() / MEASURING_DIVISOR).next_power_of_two();
        let room = room.max(self.last.room).min(kept.max(KEPT_ROOM_BYTES_MIN));
        self.set_record(DiskRecord { room, ..self.last });
    }

    /// Continues with the record of the previous process.
    pub(crate) fn resume(&mut self, record: DiskRecord, file: Box<dyn DiskRecordFile>) {
        self.last = record;
        self.file = Some(file);
    }

    /// Records the sizes of the data in the newest snapshot.
    pub(crate) fn set_snapshot(&mut self, memory: u64, snapshot: u64) {
        self.set_record(DiskRecord { memory, snapshot, ..self.last });
    }

    /// Estimates the record for the snapshot with which the node has started, unless it has that record.
    pub(crate) fn set_first_snapshot(&mut self, memory: u64, snapshot: u64) {
        if snapshot != self.last.snapshot {
            self.set_snapshot(memory.min(snapshot), snapshot);
        }
    }

    fn set_record(&mut self, record: DiskRecord) {
        let previous = std::mem::replace(&mut self.last, record);
        if let Some(file) = self.file.as_mut().filter(|_| record != previous) {
            file.write(record);
        }
    }

    /// Records that this many bytes were written to the log or to a snapshot.
    pub(crate) fn count_written(&mut self, bytes: u64) {
        self.unmeasured += bytes;
    }

    /// Measures the disk if much was written since the last time.
    pub(crate) fn keep_current(&mut self, memory: u64) {
        if self.unmeasured > self.space.room() / MEASURING_DIVISOR {
            self.measure(memory);
        }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.space.room() > 0
    }

    /// The room from which the capacity follows.
    fn planned_room(&self) -> u64 {
        self.space.room().max(self.last.room)
    }

    /// How much space further data needs in a snapshot, in percent of its memory.
    fn expansion_percent(&self) -> u64 {
        let DiskRecord { memory, snapshot, .. } = self.last;
        let small = SMALL_DATA_BYTES.max(self.planned_room() / SMALL_DATA_DIVISOR);
        (100 * (snapshot + small) / (memory + small)).clamp(100, EXPANSION_PERCENT_MAX)
    }

    /// About the size of the next snapshot.
    pub(crate) fn snapshot_bytes(&self, memory: u64) -> u64 {
        let expanded = |bytes: u64| bytes * self.expansion_percent() / 100;
        let estimate = (self.last.snapshot + expanded(memory)).saturating_sub(expanded(self.last.memory));
        estimate.max(memory.min(self.last.snapshot))
    }

    /// How many bytes of keys and values the disk can hold; 0 if that is unknown.
    pub(crate) fn capacity(&self) -> u64 {
        if self.is_known() { self.capacity_of(self.planned_room()) } else { 0 }
    }

    /// How many bytes of keys and values this room can hold.
    pub(crate) fn capacity_of(&self, room: u64) -> u64 {
        let shrunk = |bytes: u64| bytes / self.expansion_percent() * 100;
        let allowed = snapshot_bytes_max(room);
        (self.last.memory + shrunk(allowed)).saturating_sub(shrunk(self.last.snapshot)).max(1)
    }

    /// Whether the disk is short of space.
    pub(crate) fn is_short(&self, memory: u64) -> bool {
        self.is_known() && self.space.free < self.snapshot_bytes(memory) + self.space.room() / GROWTH_DIVISOR
    }

    /// What the next snapshot would leave free.
    pub(crate) fn spare(&self, memory: u64) -> u64 {
        self.space.free.saturating_sub(self.snapshot_bytes(memory))
    }

    /// How many bytes of old segments the log may keep for recycling, if it grows by `interval` bytes between
    /// two snapshots. An interval can be a quarter longer. The result is rounded down, so that it changes
    /// less often.
    pub(crate) fn recycled_bytes_max(&self, interval: u64, memory: u64) -> u64 {
        let unneeded = self.spare(memory).saturating_sub(self.space.room() / RECYCLING_DIVISOR);
        let bytes = unneeded.min(interval.saturating_add(interval / 4));
        bytes - bytes % SEGMENT_BYTES_MIN
    }

    /// Whether the last snapshot has failed, and the log has no space to grow.
    pub(crate) fn must_stop_log(&self, memory: u64) -> bool {
        self.failure.is_some() && self.is_known() && !self.can_log_grow(0, memory)
    }

    /// Whether the log is far from filling the disk, and from taking the room that the next snapshot needs
    /// when the files of other programs are gone. `written`: the bytes of a snapshot that will be cancelled.
    pub(crate) fn can_log_grow(&self, written: u64, memory: u64) -> bool {
        let room = self.space.room();
        let needed = self.space.used.saturating_sub(written) + self.snapshot_bytes(memory);
        let left = self.planned_room().saturating_sub(needed);
        // A follower still writes the entries that it has received.
        let margin = 2 * room / MARGIN_DIVISOR + pending_bytes(room) + FOLLOWER_INFLIGHT_BYTES_MAX as u64;
        left.min(self.space.free) >= margin
    }

    /// Whether the disk needs a snapshot, which lets the log shrink. `growth` is the number of bytes that the
    /// log has grown since the last attempt, and `memory` is the size of the store.
    ///
    /// A snapshot is needed if the log has used its share of the disk, or to try again while a failed
    /// snapshot has stopped the log. If one fits, it is also needed when it is useful or urgent, as defined
    /// below. The thresholds are heuristics.
    pub(crate) fn needs_snapshot(&self, growth: u64, memory: u64) -> bool {
        if !self.is_known() {
            return false;
        }

        // `room` is the free space plus what the log and the snapshots use. `spare` is what the next snapshot
        // would leave free.
        let room = self.space.room();
        let spare = self.spare(memory);
        // Less growth of the log, or of the spare space, is not worth a snapshot.
        let least = room / MARGIN_DIVISOR / 2;
        // Repeating a snapshot needs a pause: a few seconds, and one more for each MiB of the last one.
        let is_old = self.age_seconds > REPEAT_SECONDS + (self.last.snapshot >> 20);

        let is_useful = match self.failure {
            // The last snapshot has failed, but there is more space now. A full disk cannot wait for the log
            // to grow.
            Some(spare_before) => spare > spare_before + least,
            None => self.is_last_snapshot_outdated(memory, room, is_old),
        };

        // The log must not take the space that the snapshot itself needs.
        let is_urgent = growth > least.max(spare / 2) && self.is_short(memory);
        let has_used_share = growth > room / GROWTH_DIVISOR;
        let is_retry_due = is_old && self.is_log_stopped;
        let fits = spare > 0;
        has_used_share || is_retry_due || fits && (is_useful || is_urgent)
    }

    /// Whether the data differs so much from the last snapshot that a new one is worth writing. `is_old`:
    /// whether the pause after the last attempt is over.
    fn is_last_snapshot_outdated(&self, memory: u64, room: u64, is_old: bool) -> bool {
        let has_changed = memory.abs_diff(self.last.memory) > memory.max(self.last.memory) / 4;

        // The capacity is estimated from the last snapshot. Near it, a new snapshot shows how much space the
        // present data needs.
        let corrects_capacity =
            has_changed && memory > self.capacity() / 2 || is_old && memory > self.capacity();
        // After deletions, a new snapshot replaces a large file by a smaller one.
        let may_free_space = has_changed && self.last.snapshot > room / GROWTH_DIVISOR;
        corrects_capacity || may_free_space
    }

    /// What must wait for a snapshot, of which `written` bytes are written, and since whose start the log has
    /// grown by `growth` bytes. That part of the log remains until the next snapshot, so both must fit.
    pub(crate) fn waiting(&self, written: u64, growth: u64, memory: u64) -> Waiting {
        let room = self.space.room();
        let snapshot = self.snapshot_bytes(memory);
        let rest = snapshot.saturating_sub(written);
        let margin = room / MARGIN_DIVISOR;
        if !self.is_known() {
            return Waiting::Nothing;
        }

        // The plan has room for two snapshots of the largest size. The log can use what smaller ones leave.
        let planned = 2 * (snapshot_bytes_max(room) + margin);
        let for_next = planned.saturating_sub(2 * snapshot).max(2 * margin).saturating_sub(growth);
        // The log also must leave space for the rest of this snapshot.
        match self.space.free.saturating_sub(rest + margin + pending_bytes(room)).min(for_next) {
            0 => Waiting::LogWrites,
            allowance if allowance < margin => Waiting::Requests,
            _ => Waiting::Nothing,
        }
    }

    /// Whether a snapshot is bound to fail, of which `written` bytes are written.
    pub(crate) fn is_bound_to_fail(&self, written: u64, memory: u64) -> bool {
        let rest = self.snapshot_bytes(memory).saturating_sub(written);
        let is_deleting = self.has_replaced_files && self.age_seconds <= DELETION_SECONDS;
        self.space.free < rest - rest / ESTIMATE_DIVISOR && !is_deleting
    }
}

/// The size of the [`PENDING_SEGMENTS`], as far as they fit into the share for segments without entries.
fn pending_bytes(room: u64) -> u64 {
    let segment = LogSizes::for_room(room).segment_bytes;
    (room / GROWTH_DIVISOR / segment).min(PENDING_SEGMENTS) * segment
}

/// The largest snapshot of which two fit beside the log.
fn snapshot_bytes_max(room: u64) -> u64 {
    let fixed = (room / SEGMENT_BYTES_MIN).min(UNFILLED_SEGMENTS) * SEGMENT_BYTES_MIN;
    let missing = fixed.saturating_sub(room / GROWTH_DIVISOR);
    (room / 2 - room / GROWTH_DIVISOR).saturating_sub(missing / 2).max(room / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// A disk with 1,600 MB of room. All sizes are in MB.
    fn plan(free: u64, memory: u64, snapshot: u64) -> DiskPlan {
        let last = DiskRecord { room: 0, memory: memory * MB, snapshot: snapshot * MB };
        let mut plan = DiskPlan { last, ..DiskPlan::default() };
        plan.set_space(DiskSpace { free: free * MB, used: (1_600 - free) * MB }, memory * MB);
        plan
    }

    #[test]
    fn the_capacity_is_the_data_of_which_two_snapshots_fit_beside_the_log() {
        let capacity = |memory, snapshot| plan(1_000, memory, snapshot).capacity().div_ceil(10 * MB) * 10;
        assert_eq!([capacity(0, 0), capacity(900, 600), capacity(100, 590)], [600, 900, 110]);
        assert_eq!(capacity(100, 50), 650, "further data may be less compact");
        assert_eq!(capacity(0, 440), 20, "the snapshot has other contents");
        assert_eq!((plan(0, 0, 800).capacity(), DiskPlan::default().capacity()), (1, 0));
    }

    #[test]
    fn a_small_disk_keeps_space_for_its_unfilled_segments() {
        assert_eq!(
            [16, 32, 48, 64, 128].map(|room| snapshot_bytes_max(room << 20) >> 20),
            [4, 10, 17, 24, 48]
        );
        assert_eq!([0, 4, 10, 48].map(|bytes| DiskSpace::room_for(bytes << 20) >> 20), [0, 16, 32, 128]);
    }

    #[test]
    fn neither_another_program_nor_a_restart_stops_the_writes_to_stored_data() {
        for (data, free) in [(3, 50), (153, 233), (153, 0), (280, 50)] {
            let mut before = plan(1_000, data, data / 2);
            let space = DiskSpace { free: free * MB, used: data * MB };
            before.set_space(space, data * MB);
            assert!(before.capacity() > 2 * data * MB, "{data} MB");
            let mut after = DiskPlan { last: before.last, ..DiskPlan::default() };
            after.set_first_snapshot(data * MB, data / 2 * MB);
            after.set_space(space, data * MB);
            assert_eq!(after.capacity(), before.capacity());
        }
    }

    #[test]
    fn data_that_follows_the_files_of_another_program_is_limited_by_the_real_room() {
        let mut plan = plan(1_600, 0, 0);
        for data in [0, 50, 150] {
            plan.set_space(DiskSpace { free: (400 - data) * MB, used: data * MB }, data * MB);
            assert_eq!(plan.capacity(), 150 * MB);
        }
    }

    #[test]
    fn a_few_scripts_in_a_snapshot_do_not_make_a_large_disk_look_small() {
        let mut plan =
            DiskPlan { last: DiskRecord { room: 0, memory: 0, snapshot: 10 * MB }, ..DiskPlan::default() };
        plan.set_space(DiskSpace { free: 24_000 * MB, used: 0 }, 0);
        assert!(plan.capacity() > 4_000 * MB, "{}", plan.capacity());
        assert!(
            plan.needs_snapshot(0, plan.capacity() / 4 * 3),
            "the estimate is corrected before the limit"
        );
    }

    #[test]
    fn a_snapshot_is_due_before_the_log_takes_its_space() {
        let is_due = |free, growth: u64| plan(free, 100, 100).needs_snapshot(growth * MB, 100 * MB);
        assert!(!is_due(1_000, 200) && is_due(1_000, 201));
        assert!(!is_due(300, 101) && is_due(299, 100) && !is_due(299, 99));
        assert!(is_due(110, 26) && !is_due(110, 25));
        assert!(!is_due(99, 26), "it would not fit");
        assert!(!DiskPlan::default().needs_snapshot(u64::MAX, MB));
    }

    #[test]
    fn recycled_segments_are_given_up_before_the_disk_is_short() {
        let allowed = |free| plan(free, 100, 100).recycled_bytes_max(200 * MB, 100 * MB).div_ceil(10 * MB);
        assert_eq!([1_400, 750, 600, 500, 0].map(allowed), [25, 25, 10, 0, 0]);
        assert!(!plan(300, 100, 100).is_short(100 * MB));
        assert_eq!(DiskPlan::default().recycled_bytes_max(u64::MAX, 0), 0, "the space is unknown");
    }

    #[test]
    fn a_snapshot_frees_the_space_of_deleted_data_only_on_a_small_disk() {
        assert!(plan(600, 400, 400).needs_snapshot(0, 299 * MB));
        assert!(!plan(600, 400, 400).needs_snapshot(0, 300 * MB));
        assert!(!plan(600, 200, 200).needs_snapshot(0, 0));
    }

    #[test]
    fn a_snapshot_whose_other_contents_prevent_writes_is_repeated() {
        for (snapshot, age_seconds, is_due) in [(700, 100, false), (700, 700, true), (500, 700, false)] {
            let plan = DiskPlan { age_seconds, ..plan(1_000, 1, snapshot) };
            assert_eq!(plan.needs_snapshot(0, MB), is_due, "{snapshot} MB after {age_seconds} s");
        }
    }

    #[test]
    fn a_failed_snapshot_is_repeated_when_there_is_more_space_or_less_data() {
        let failure = Some(plan(500, 400, 400).spare(400 * MB));
        for (free, data, is_due) in [(525, 400, false), (526, 400, true), (500, 375, false), (500, 374, true)]
        {
            let failed = DiskPlan { failure, ..plan(free, 400, 400) };
            assert_eq!(failed.needs_snapshot(0, data * MB), is_due, "{free} free, {data} of data");
        }
    }

    #[test]
    fn the_log_leaves_the_space_for_the_rest_of_a_snapshot_and_for_the_next_one() {
        use Waiting::{LogWrites, Nothing, Requests};
        for (free, written, growth, data, expected) in [
            (534, 0, 0, 400, Nothing),
            (533, 0, 0, 400, Requests),
            (483, 0, 0, 400, LogWrites),
            (483, 51, 0, 400, Nothing),
            (525, 0, 0, 600, LogWrites),
            (524, 0, 0, 600, LogWrites),
            (199, 100, 0, 600, LogWrites),
            (900, 0, 451, 400, Requests),
            (900, 0, 500, 400, LogWrites),
            (900, 0, 700, 100, Nothing),
        ] {
            let waiting = plan(free, data, data).waiting(written * MB, growth * MB, data * MB);
            assert_eq!(waiting, expected, "{free} free, {written} of {data} written, {growth} of log");
        }
    }

    #[test]
    fn a_snapshot_is_bound_to_fail_if_an_eighth_of_its_rest_does_not_fit() {
        let fails = |free, written| plan(free, 600, 600).is_bound_to_fail(written * MB, 600 * MB);

        assert!(!fails(525, 0) && fails(524, 0));
        assert!(!fails(350, 200) && fails(349, 200));
    }

    #[test]
    fn a_snapshot_may_fit_while_the_files_of_the_last_one_are_being_deleted() {
        let fails = |age_seconds| {
            let plan = DiskPlan { age_seconds, has_replaced_files: true, ..plan(300, 600, 600) };
            plan.is_bound_to_fail(0, 600 * MB)
        };

        assert!(!fails(DELETION_SECONDS) && fails(DELETION_SECONDS + 1));
    }

    #[test]
    fn the_log_can_grow_beside_a_snapshot_that_will_be_cancelled_until_the_disk_is_nearly_full() {
        // Another program has taken 500 MB, so the margin is 106 MB.
        let can_grow = |used: u64, written| {
            let mut plan = plan(1_000, 600, 600);
            plan.last.room = 1_600 * MB;
            plan.space = DiskSpace { free: (1_100 - used) * MB, used: used * MB };
            plan.can_log_grow(written * MB, 600 * MB)
        };

        assert!(can_grow(943, 50) && !can_grow(944, 50), "the next snapshot keeps its room");
        assert!(can_grow(993, 300) && !can_grow(994, 300), "the margin stays free");
    }

    #[test]
    fn after_a_failed_snapshot_the_log_leaves_the_room_for_the_next_one() {
        // Another program has taken 500 MB, so the margin is 106 MB.
        for (data, log, failure, must_stop) in [
            (600, 293, Some(0), false),
            (600, 294, Some(0), true),
            (600, 294, None, false),
            (400, 593, Some(0), false),
            (400, 594, Some(0), true),
        ] {
            let mut plan = DiskPlan { failure, ..plan(1_000, data, data) };
            plan.last.room = 1_600 * MB;
            plan.space = DiskSpace { free: (1_100 - data - log) * MB, used: (data + log) * MB };
            assert_eq!(plan.must_stop_log(data * MB), must_stop, "{data} of data, {log} of log");
        }
    }

    #[test]
    fn a_stopped_log_does_not_depend_on_the_estimate_of_the_snapshot() {
        for (age_seconds, is_due) in [(100, false), (700, true)] {
            let plan =
                DiskPlan { age_seconds, failure: Some(0), is_log_stopped: true, ..plan(300, 600, 600) };
            assert_eq!(plan.needs_snapshot(0, 600 * MB), is_due);
        }
    }
}
