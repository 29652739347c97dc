//! How many old segments the log keeps for the next interval between two snapshots.

use quorate_base::limits::WAL_RECYCLED_MAX;
use quorate_storage::disk::SimDisk;
use quorate_storage::wal::{Writer, create, is_recycled};

use super::crash_everywhere;
use super::model::{IDENTITY, Model, Progress, Step, TINY, interval_script, reopen};

/// A log after some steps.
struct Log {
    disk: SimDisk,
    writer: Writer<SimDisk>,
    progress: Progress,
    /// The size of all files after each step, in bytes.
    used_bytes: Vec<u64>,
}

impl Log {
    fn after(steps: &[Step]) -> Log {
        let disk = SimDisk::new();
        let writer = create(disk.clone(), IDENTITY, TINY).unwrap();
        let mut log = Log { disk, writer, progress: Progress::at(Model::default()), used_bytes: Vec::new() };
        steps.iter().for_each(|step| log.step(step));
        log
    }

    fn step(&mut self, step: &Step) {
        assert!(self.progress.step(&mut self.writer, step));
        self.used_bytes.push(self.disk.used_bytes());
    }

    fn recycled(&self) -> Vec<String> {
        self.disk.file_names().into_iter().filter(|name| is_recycled(name)).collect()
    }
}

#[test]
fn after_the_second_snapshot_the_log_needs_no_new_files() {
    // Some intervals are a quarter longer than others.
    let steps = interval_script(&[25, 25, 20, 25, 20, 25, 20, 20, 25]);
    let second_snapshot = steps.iter().position(|step| matches!(step, Step::Compact(_))).unwrap();
    let used_bytes = Log::after(&steps).used_bytes;

    let has_grown = used_bytes[second_snapshot..].windows(2).any(|pair| pair[1] > pair[0]);
    assert!(!has_grown, "{used_bytes:?}");
}

#[test]
fn recycling_does_not_raise_the_peak_of_the_space() {
    let steps = interval_script(&[20, 25, 20, 8, 30, 12, 25, 25]);
    let peak = |steps| Log::after(steps).used_bytes.into_iter().max();
    // The first step allows more than a few recycled segments.
    assert_eq!(peak(&steps), peak(&steps[1..]));
}

#[test]
fn shorter_intervals_keep_fewer_segments() {
    let kept = |intervals: &[usize]| Log::after(&interval_script(intervals)).recycled().len();
    assert_eq!([kept(&[30, 30, 8]), kept(&[30, 30, 1])], [10, WAL_RECYCLED_MAX]);
}

#[test]
fn a_lower_limit_deletes_recycled_segments_at_once_except_for_a_few() {
    let mut log = Log::after(&interval_script(&[20, 20]));
    for (allowed, kept) in [(12, 12), (30, 12), (0, WAL_RECYCLED_MAX)] {
        log.step(&Step::LimitRecycled(allowed * TINY.segment_bytes));
        assert_eq!(log.recycled().len(), kept);
    }
}

#[test]
fn the_first_snapshot_after_a_restart_fills_the_pool_again() {
    let steps = interval_script(&[20, 20, 20]);
    let (last_snapshot, before) = steps.split_last().unwrap();
    let mut log = Log::after(before);
    log.disk.restart();
    log.writer = reopen(&log.disk, TINY).unwrap().1;

    log.step(&Step::LimitRecycled(u64::MAX));
    log.step(last_snapshot);
    assert_eq!(log.recycled().len(), 20);
}

#[test]
fn the_log_continues_if_an_operator_deletes_recycled_segments() {
    let steps = interval_script(&[10, 10, 10]);
    let mut log = Log::after(&[]);
    for step in &steps {
        log.step(step);
        log.recycled().iter().for_each(|name| log.disk.tamper(name, None));
    }
    assert_eq!(reopen(&log.disk, TINY).unwrap().0, log.progress.model());
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_crash_with_many_recycled_segments_loses_no_confirmed_write() {
    let mut steps = interval_script(&[6, 6, 7]);
    steps.push(Step::LimitRecycled(0));
    crash_everywhere(&steps);
}
