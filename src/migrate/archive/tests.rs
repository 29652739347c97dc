//! Archives that are written without a cluster. Entry N is `INCR count`, at second N.

use std::assert_matches;
use std::fs;
use std::path::PathBuf;

use quorate_base::identity::ClusterId;
use quorate_base::time::{Instant, WallClock};
use quorate_commands::{Batch, Update};
use quorate_console::{EXIT_DAMAGED, EXIT_FAILED, Failure};
use quorate_raft::{Index, Position, Term};
use quorate_storage::disk::Directory;
use quorate_storage::snapshot::Snapshots;
use quorate_store::{ClusterTime, Database, Key, Store};
use tempfile::TempDir;

use super::check::Checker;
use super::directory::{Archive, base_name};
use super::format::{HEADER_BYTES, Record};
use super::point::Point;
use super::replay;
use super::verify::verify;
use super::writer::{CopiedBase, Writer};
use crate::backup::Output;
use crate::place::Place;

const CLUSTER: ClusterId = ClusterId(7);
const KEEP: u64 = 100_000;

fn place(folder: &TempDir) -> Place {
    Place::Local(folder.path().into())
}

fn path(place: &Place) -> PathBuf {
    place.local().unwrap().into()
}

fn entry(index: u64) -> Vec<u8> {
    Update::encode(ClusterTime(index * 1_000), None, &Batch::one(&["incr", "count"])).to_vec()
}

/// Appends records of five entries each, up to this entry.
fn append(writer: &mut Writer, last: u64) {
    for first in (writer.next.unwrap().first..=last).step_by(5) {
        let with_length =
            |entry: Vec<u8>| [&u32::try_from(entry.len()).unwrap().to_le_bytes(), &*entry].concat();
        let bytes = (first..first + 5).map(entry).flat_map(with_length).collect();
        writer.append(&Record { first, count: 5, term: 1, bytes, ..Record::default() }).unwrap();
    }
}

fn add_base(writer: &mut Writer, index: u64) {
    let (mut store, folder) = (Store::latest(), TempDir::new().unwrap());
    for entry in (1..=index).map(entry) {
        quorate_commands::apply(&mut store, &Update::decode(&entry).unwrap());
    }
    let (mut snapshots, _) = Snapshots::open(Directory::open(folder.path()).unwrap(), CLUSTER).unwrap();
    snapshots.begin(Position { index: Index(index), term: Term(1) }, &[]).unwrap();
    store.begin_snapshot(100);
    std::iter::from_fn(|| store.next_snapshot_block())
        .for_each(|block| snapshots.append_block(&block).unwrap());
    snapshots.finish(&[]).unwrap();
    let mut output = Output::create(&writer.archive.base_path(index)).unwrap();
    output
        .write(&fs::read(folder.path().join(format!("{index:016x}-{:016x}.snapshot", 1))).unwrap())
        .unwrap();
    writer.add_base(&mut CopiedBase { index, bytes: 0, output }).unwrap();
}

/// Base backups at 10 and 28, and files that begin at 11, 21 and 31. The last entry is 40.
fn archive() -> (TempDir, Writer) {
    let folder = TempDir::new().unwrap();
    let mut writer = Writer::open(&place(&folder), KEEP).unwrap();
    writer.continue_after(CLUSTER, 10).unwrap();
    for (last, base) in [(20, 10), (30, 28)] {
        append(&mut writer, last);
        add_base(&mut writer, base);
    }
    append(&mut writer, 40);
    (folder, writer)
}

/// The value of `count` after a restore.
fn count(folder: &TempDir, until: Option<Point>) -> Result<u64, Failure> {
    let state = replay::load(&place(folder), until, &[], "restore")?;
    let count =
        state.store.databases().get(Database::default()).string(&Key::from("count")).unwrap().unwrap();
    let count = std::str::from_utf8(count).unwrap().parse().unwrap();
    assert_eq!(state.last.index.0, count);
    Ok(count)
}

/// The positions that can be restored. Checks that their times can, too, and that `verify` names them.
fn restorable(folder: &TempDir) -> Vec<u64> {
    let is_restored = |index: &u64| {
        let points = [Point::Position(*index), Point::Time(WallClock(index * 1_000))];
        let [by_position, by_time] = points.map(|point| count(folder, Some(point)).ok());
        assert!(by_position == by_time && by_time.is_none_or(|count| count == *index), "{index}");
        by_time.is_some()
    };
    let found: Vec<u64> = (0..70).filter(is_restored).collect();
    let (_, text) = findings(folder);
    let ranges = text.lines().filter_map(|line| line.strip_prefix("can be restored: positions "));
    let ranges = ranges.filter_map(|line| line.split(',').next()?.split_once(" to "));
    let named: Vec<u64> =
        ranges.flat_map(|(first, last)| first.parse().unwrap()..=last.parse().unwrap()).collect();
    assert_eq!(found, named, "{text}");
    found
}

fn findings(folder: &TempDir) -> (u8, String) {
    let findings = verify(&Archive::read(&place(folder)).unwrap());
    (findings.exit_code, findings.text)
}

#[test]
fn each_point_in_the_archive_is_restored_and_no_other() {
    let (folder, mut writer) = archive();
    assert!(restorable(&folder).into_iter().eq(10..=40));
    assert_eq!((count(&folder, None).unwrap(), findings(&folder).0), (40, 0));
    let at = |milliseconds| count(&folder, Some(Point::Time(WallClock(milliseconds))));
    assert_eq!((at(27_999).unwrap(), at(28_001).unwrap()), (27, 28));
    assert!(at(9_999).unwrap_err().message.contains("the archive begins at position 10"));
    assert!(at(45_000).unwrap_err().message.ends_with("use --until 40"));
    writer.append(&Record { first: 41, complete_until: 45_000, ..Record::default() }).unwrap();
    assert_eq!((at(45_000).unwrap(), at(45_001).unwrap_err().code), (40, EXIT_FAILED));
}

#[test]
fn an_entry_that_the_cluster_has_skipped_is_not_restored() {
    let (folder, mut writer) = archive();
    let skip = Update::encode(ClusterTime(35_000), None, &quorate_commands::skipping(Index(35)));
    let bytes = [&u32::try_from(skip.len()).unwrap().to_le_bytes(), &*skip].concat();
    writer.append(&Record { first: 41, count: 1, term: 1, bytes, ..Record::default() }).unwrap();
    for (index, count) in [(34, "34"), (35, "34"), (41, "39")] {
        let store =
            replay::load(&place(&folder), Some(Point::Position(index)), &[], "restore").unwrap().store;
        let found = store.databases().get(Database::default()).string(&Key::from("count")).unwrap();
        assert_eq!(found, Some(count.as_bytes()), "{index}");
    }
}

#[test]
fn a_changed_byte_is_always_reported_and_never_restored() {
    let (folder, writer) = archive();
    let Archive { bases, logs, .. } = &writer.archive;
    let bases = bases.iter().map(|index| writer.archive.base_path(*index));
    for path in bases.chain(logs.iter().map(|first| writer.archive.log_path(*first))).map(|it| path(&it)) {
        let original = fs::read(&path).unwrap();
        for place in (0..original.len()).step_by(7) {
            let mut changed = original.clone();
            changed[place] ^= 1;
            fs::write(&path, changed).unwrap();
            let (code, text) = findings(&folder);
            assert!(
                code == EXIT_DAMAGED && text.contains(path.to_str().unwrap()),
                "{path:?} {place}: {text}"
            );
            assert!(place % 98 != 0 || restorable(&folder).len() < 31 || path.ends_with(base_name(28)));
        }
        fs::write(&path, original).unwrap();
    }
}

#[test]
fn damage_and_gaps_only_affect_the_points_up_to_the_next_base_backup() {
    let (folder, writer) = archive();
    let path = path(&writer.archive.log_path(21));
    let mut bytes = fs::read(&path).unwrap();
    bytes[2 * HEADER_BYTES] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(restorable(&folder).into_iter().eq((10..=20).chain(28..=40)));
    assert!(findings(&folder).1.contains("damage: positions 21 to 25 cannot be read"));
    fs::remove_file(&path).unwrap();
    assert!(restorable(&folder).into_iter().eq((10..=20).chain([28])));
    assert_matches!(findings(&folder), (EXIT_FAILED, text) if text.contains("gap: positions 21 to 30 "));
    assert!(count(&folder, None).unwrap_err().message.starts_with("gap: positions 21 to 30 "));
    writer.archive.log_path(31).remove().unwrap();
    assert!(restorable(&folder).into_iter().eq((10..=20).chain([28])));
    assert!(findings(&folder).1.contains("gap: positions 21 to 28 "));
}

#[test]
fn an_interrupted_write_is_repeated() {
    for (length, rest) in [(HEADER_BYTES + 9, 0), (300, 0), (300, 500), (10, 0)] {
        let (folder, writer) = archive();
        let path = path(&writer.archive.log_path(31));
        drop(writer);
        // After a power failure, the end of a file can consist of zeros.
        fs::write(&path, [&fs::read(&path).unwrap()[..length], &vec![0; rest]].concat()).unwrap();
        append(&mut Writer::open(&place(&folder), KEEP).unwrap(), 50);
        assert!(restorable(&folder).into_iter().eq(10..=50));
        assert_eq!(findings(&folder).0, 0);
    }
}

#[test]
fn a_base_backup_is_due_after_a_gap_even_if_the_process_restarts() {
    let (folder, mut writer) = archive();
    let due = |writer: &Writer, time| writer.due_base(WallClock(time));
    assert_eq!((due(&writer, 52_999), due(&writer, 53_000)), (None, Some(40)));
    writer.continue_after(CLUSTER, 50).unwrap();
    append(&mut writer, 60);
    drop(writer);
    let mut writer = Writer::open(&place(&folder), KEEP).unwrap();
    assert_eq!(due(&writer, 0), Some(50));
    add_base(&mut writer, 50);
    assert_eq!(due(&writer, 0), None);
    assert!(restorable(&folder).into_iter().eq((10..=40).chain(50..=60)));
}

#[test]
fn files_are_deleted_when_no_time_within_the_retention_time_needs_them() {
    let (folder, mut writer) = archive();
    for (now, first, logs) in
        [(27_999, 10, &[11, 21, 31][..]), (28_000, 28, &[21, 31]), (1 << 40, 28, &[21, 31])]
    {
        writer.delete_old_files(WallClock(KEEP + now)).unwrap();
        assert!(restorable(&folder).into_iter().eq(first..=40));
        assert_eq!(Archive::read(&place(&folder)).unwrap().logs, logs);
    }
}

#[test]
fn the_writer_notices_damage_of_the_files_that_the_end_needs_and_takes_a_base_backup() {
    let shorten = |path: PathBuf| fs::write(&path, &fs::read(&path).unwrap()[..HEADER_BYTES + 9]).unwrap();
    let remove = |path: PathBuf| fs::remove_file(path).unwrap();
    let cases: [(u64, &dyn Fn(PathBuf)); 5] =
        [(28, &shorten), (28, &remove), (21, &shorten), (21, &remove), (31, &remove)];
    for (index, change) in cases {
        let ((folder, mut writer), mut checker) = (archive(), Checker::default());
        let mut check = |writer: &Writer| {
            checker.check(&writer.archive, writer.restorable().unwrap().1, Instant(0)).unwrap()
        };
        assert_eq!(check(&writer), None);
        change(path(&if index == 28 {
            writer.archive.base_path(28)
        } else {
            writer.archive.log_path(index)
        }));
        assert!(check(&writer).is_some(), "{index}");
        writer.distrust_base().unwrap();
        assert_eq!((writer.restorable(), writer.due_base(WallClock(0))), (None, Some(40)));
        writer.delete_old_files(WallClock(1 << 40)).unwrap();
        assert!(!writer.archive.base_path(10).is_missing());
        add_base(&mut writer, 40);
        assert_eq!(check(&writer), None);
        append(&mut writer, 50);
        assert_eq!((check(&writer), count(&folder, None).unwrap()), (None, 50));
    }
}

/// Release 0.4.0 has continued archives with the entries of a cluster that was bootstrapped again.
#[test]
fn entries_whose_term_cannot_follow_are_not_restored() {
    for term in [0, 2] {
        let (folder, mut writer) = archive();
        let bytes = [&u32::try_from(entry(41).len()).unwrap().to_le_bytes(), &*entry(41)].concat();
        writer.append(&Record { first: 41, count: 1, term, bytes, ..Record::default() }).unwrap();
        assert!(restorable(&folder).into_iter().eq(10..=40));
        assert_matches!(findings(&folder), (EXIT_DAMAGED, text) if text.contains("another cluster"));
    }
}
