//! Reads entries of an open log, compares them with the model, and checks that damage is detected and that
//! little more than the requested data is read.

use std::assert_matches;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;
use quorate_raft::{Entry, Index, LogStart, Position, Term};
use quorate_storage::disk::{Disk, SimDisk, Survival};
use quorate_storage::wal::{LogSizes, ReadError, WriteError, Writer, create, open};

use super::model::{
    IDENTITY, Model, PlannedWrite, Progress, Step, TINY, reopen, retaining_script, run, script, voted,
};

const EVERY_LIMIT: [usize; 6] = [0, 24, 100, 250, 700, usize::MAX];

/// A log and its model.
struct Pair {
    disk: SimDisk,
    writer: Writer<SimDisk>,
    progress: Progress,
}

impl Pair {
    fn new(options: LogSizes) -> Pair {
        let disk = SimDisk::new();
        let writer = create(disk.clone(), IDENTITY, options).unwrap();
        Pair { disk, writer, progress: Progress::at(Model::default()) }
    }

    fn batch(&mut self, wishes: Vec<PlannedWrite>) {
        assert!(self.progress.step(&mut self.writer, &Step::Batch(wishes)));
    }

    fn append(&mut self, term: u64, sizes: &[usize]) {
        let model = self.progress.model();
        self.cut(model.next(), term, sizes);
    }

    fn cut(&mut self, first: Index, term: u64, sizes: &[usize]) {
        let wish = self.progress.model().entries_at(first, term, sizes);
        self.batch(vec![PlannedWrite { hard_state: voted(term, 1).hard_state, ..wish }]);
    }

    fn reopen(&mut self, options: LogSizes) {
        self.disk.cut_power(Survival::Nothing);
        let (found, writer) = reopen(&self.disk, options).unwrap();
        assert_eq!(found, self.progress.model());
        self.writer = writer;
    }

    fn check(&mut self, context: &str) {
        self.progress.model().check_reads(&mut self.writer, &EVERY_LIMIT, context);
    }

    fn segments(&self) -> Vec<String> {
        let names = self.disk.clone().names().unwrap();
        names.into_iter().filter(|name| name.ends_with(".wal")).collect()
    }
}

#[test]
fn every_state_can_be_read_before_and_after_a_restart() {
    for (name, steps) in [("script", script()), ("retaining", retaining_script())] {
        let mut pair = Pair::new(TINY);
        for (number, step) in steps.iter().enumerate() {
            assert!(pair.progress.step(&mut pair.writer, step));
            pair.check(&format!("{name}, step {number}"));
            let disk = pair.disk.fork();
            let (found, mut again) = reopen(&disk, TINY).unwrap();
            found.check_reads(&mut again, &EVERY_LIMIT, &format!("{name}, step {number}, reopened"));
        }
    }
}

#[test]
fn replaced_entries_are_not_read() {
    let mut pair = Pair::new(TINY);
    for _ in 0..12 {
        pair.append(1, &[90, 60]);
    }
    assert!(pair.segments().len() >= 4);
    // Replaces entries over several segments, then fewer and more, directly after a truncation, and in the
    // middle of a record. Each leader has a new term.
    for (term, first, sizes) in [
        (2, 20, vec![50]),
        (3, 4, vec![40, 40]),
        (4, 6, vec![300, 20, 20]),
        (5, 7, vec![10; 9]),
        (6, 9, vec![80]),
        (7, 2, vec![33, 44]),
        (8, 4, vec![800]),
        (9, 3, vec![0, 1, 2]),
    ] {
        pair.cut(Index(first), term, &sizes);
        pair.check(&format!("term {term}"));
        pair.append(term, &[70, 70]);
        pair.check(&format!("term {term}, longer"));
        pair.reopen(TINY);
        pair.check(&format!("term {term}, reopened"));
    }
}

/// Figure 8 of the paper: a later leader brings entries of an earlier term.
#[test]
fn entries_can_be_replaced_by_those_of_a_lower_term() {
    for first in 2..=4 {
        let mut pair = Pair::new(TINY);
        pair.append(1, &[10; 3]);
        pair.append(3, &[10; 2]);

        let write = pair.progress.model().entries_at(Index(first), 2, &[20; 2]);
        pair.batch(vec![voted(4, 1), write]);
        pair.check("replaced");

        pair.reopen(TINY);
        pair.check("reopened");
    }
}

#[test]
fn writes_in_one_batch_can_replace_each_other() {
    let mut pair = Pair::new(LogSizes { batch_bytes: 10_000, index_interval_bytes: 10_000, ..TINY });
    pair.append(1, &[10; 9]);
    let mut model = pair.progress.model();
    let mut wishes = vec![voted(9, 1)];
    for (first, sizes) in [
        (10, vec![1; 5]),
        (12, vec![2, 2]),
        (14, vec![3]),
        (8, vec![4; 9]),
        (8, vec![5]),
        (9, vec![6; 2]),
        (10, vec![700, 7]),
    ] {
        let wish = model.entries_at(Index(first), 2 + wishes.len() as u64, &sizes);
        model.write(&wish);
        wishes.push(wish);
    }
    let operations = pair.disk.operations();
    pair.batch(wishes);
    assert!(pair.disk.operations() < operations + 9, "one record");
    pair.check("one record");
    pair.append(9, &[20]);
    pair.check("and another");
    pair.reopen(TINY);
    pair.check("reopened");
}

#[test]
fn entries_before_a_received_snapshot_are_not_read() {
    let mut pair = Pair::new(LogSizes { index_interval_bytes: 10_000, segment_bytes: 4_000, ..TINY });
    pair.append(1, &[20; 9]);
    // The snapshot ends within the log, which had other entries.
    let after = Position { index: Index(5), term: Term(1) };
    pair.append(2, &[5]);
    assert!(pair.progress.step(&mut pair.writer, &Step::Compact(LogStart { after, keeps_tail: false })));
    pair.check("dropped");
    assert_matches!(pair.writer.read(Index(6), 1), Err(ReadError::Unavailable { next: Index(6) }));
    pair.append(3, &[7, 8]);
    pair.check("written anew");
    pair.reopen(TINY);
    pair.append(3, &[9]);
    pair.check("reopened");
}

#[test]
fn a_read_ends_before_the_entry_that_exceeds_the_limit() {
    let mut pair = Pair::new(TINY);
    pair.append(1, &[76, 76, 26, 976, 0]);
    pair.append(1, &[76]);
    let sizes = |writer: &mut Writer<SimDisk>, first, bytes_max| {
        let stretch = writer.read(Index(first), bytes_max).unwrap();
        stretch.entries.iter().map(Entry::size).collect::<Vec<_>>()
    };
    for (first, bytes_max, expected) in [
        (1, 0, vec![100]),
        (1, 99, vec![100]),
        (1, 100, vec![100]),
        (1, 199, vec![100]),
        (1, 200, vec![100, 100]),
        (1, 249, vec![100, 100]),
        (1, 250, vec![100, 100, 50]),
        (1, 1_249, vec![100, 100, 50]),
        (1, 1_250, vec![100, 100, 50, 1_000]),
        (4, 10, vec![1_000]),
        (4, 1_024, vec![1_000, 24]),
        (5, 123, vec![24]),
        (5, 124, vec![24, 100]),
        (6, usize::MAX, vec![100]),
    ] {
        assert_eq!(sizes(&mut pair.writer, first, bytes_max), expected, "{bytes_max} from {first}");
    }
}

#[test]
fn a_read_returns_the_term_of_the_previous_entry() {
    let mut pair = Pair::new(TINY);
    assert_matches!(pair.writer.read(Index(1), 9), Err(ReadError::Unavailable { next: Index(1) }));
    pair.append(1, &[50, 50]);
    pair.append(3, &[50]);
    pair.append(4, &[50, 50]);
    assert_eq!(pair.writer.read(Index(1), 9).unwrap().previous, Position::default());
    let third = Position { index: Index(3), term: Term(3) };
    assert_eq!(pair.writer.read(Index(4), 9).unwrap().previous, third);
    assert!(
        pair.progress.step(&mut pair.writer, &Step::Compact(LogStart { after: third, keeps_tail: true }))
    );
    assert_eq!(pair.writer.read(Index(4), 9).unwrap().previous, third);
    let gone = pair.writer.read(Index(3), 9).unwrap_err();
    assert_matches!(gone, ReadError::Compacted { start } if start == third, "{gone}");
    assert_eq!(gone.to_string(), "the log starts after index 3; earlier entries are in a snapshot");
}

#[test]
fn the_remaining_entries_can_be_read_after_compaction() {
    let mut pair = Pair::new(TINY);
    for _ in 0..20 {
        pair.append(1, &[90, 60]);
    }
    let begun_at = |pair: &Pair, name: &String| {
        u64::from_le_bytes(pair.disk.content(name).unwrap()[40..48].try_into().unwrap())
    };
    for index in 1..=pair.progress.model().next().previous().0 {
        let before = pair.segments();
        // The last read may have used the deleted segment.
        pair.writer.read(Index(index), 1).unwrap();
        let after = pair.progress.model().position(Index(index));
        assert!(pair.progress.step(&mut pair.writer, &Step::Compact(LogStart { after, keeps_tail: true })));
        let left = pair.segments();
        let gone = before.iter().take_while(|name| !left.contains(name)).count();
        assert!(left.starts_with(&before[gone..]), "oldest first: {before:?}, then {left:?}");
        assert!(begun_at(&pair, &left[0]) <= index + 1, "the first entry is there");
        assert!(
            left[1..].iter().all(|name| begun_at(&pair, name) > index + 1),
            "no unnecessary file is kept"
        );
        pair.check(&format!("after {index}"));
    }
    assert!(pair.segments().len() <= 2);
    pair.reopen(TINY);
    pair.append(1, &[10]);
    pair.check("reopened");
}

#[test]
fn the_compaction_script_removes_none_one_and_several_segments() {
    let mut pair = Pair::new(TINY);
    let mut gone = Vec::new();
    for step in retaining_script() {
        let before = pair.segments();
        assert!(pair.progress.step(&mut pair.writer, &step));
        let after = pair.segments();
        if let Step::Compact(..) = step {
            gone.push(before.iter().filter(|name| !after.contains(name)).count());
            assert!(!pair.progress.model().entries.is_empty(), "later entries are kept");
        }
    }
    assert!([0, 1, 2].iter().all(|count| gone.contains(count)), "{gone:?}");
}

#[test]
fn the_number_of_written_bytes_equals_the_size_of_the_records() {
    let mut pair = Pair::new(TINY);
    let in_files = |pair: &Pair| {
        let of = |name: &String| {
            let bytes = pair.disk.content(name).unwrap();
            super::last_record(&bytes).1 as u64 - 64
        };
        pair.segments().iter().map(of).sum::<u64>()
    };
    assert_eq!(pair.writer.written_bytes(), in_files(&pair));
    for step in script().iter().filter(|step| !matches!(step, Step::Compact(..))).take(4) {
        assert!(pair.progress.step(&mut pair.writer, step));
        assert_eq!(pair.writer.written_bytes(), in_files(&pair));
    }
    pair.append(3, &[400, 900]);
    assert_eq!(pair.writer.written_bytes(), in_files(&pair));
    let before = pair.writer.written_bytes();
    pair.reopen(TINY);
    assert_eq!(pair.writer.written_bytes(), before, "recovery counts what it finds");
    let after = pair.progress.model().position(pair.progress.model().next().previous());
    assert!(pair.progress.step(&mut pair.writer, &Step::Compact(LogStart { after, keeps_tail: true })));
    assert!(pair.writer.written_bytes() > before && in_files(&pair) < before, "it never falls");
}

/// Changes a file so that open handles see it.
fn flip(disk: &SimDisk, name: &str, bit: usize) {
    let mut disk = disk.clone();
    let file = disk.open(name).unwrap();
    let mut byte = [0];
    disk.read_at(&file, bit as u64 / 8, &mut byte).unwrap();
    byte[0] ^= 1 << (bit % 8);
    disk.write(&file, bit as u64 / 8, &mut [IoSlice::new(&byte)]).unwrap();
}

#[test]
fn every_flipped_bit_is_detected_by_a_read_or_irrelevant() {
    let (disk, _, model) = super::three_segments();
    let (mut noticed, mut unused) = (0, 0);
    for name in [super::FIRST, super::SECOND, super::THIRD] {
        let content = disk.content(name).unwrap();
        let (_, end) = super::last_record(&content);
        // In the first segment, the start of the log and a vote precede all entries.
        let (_, opening) = record_after(&content, 64);
        let begin = if name == super::FIRST { record_after(&content, opening).1 } else { 64 };
        for bit in 0..content.len() * 8 {
            let disk = disk.fork();
            let (_, mut writer) = reopen(&disk, TINY).unwrap();
            flip(&disk, name, bit);
            let needed = (begin..end).contains(&(bit / 8));
            let read = read_all(&mut writer, 150);
            match read {
                Ok(entries) => {
                    assert!(!needed, "{name}, bit {bit} was not noticed");
                    assert_eq!(entries, model.entries);
                    unused += 1;
                }
                Err(ReadError::Damaged { file, offset, .. }) => {
                    assert!(needed && file == name && offset <= bit as u64 / 8, "{name}, {bit}: {offset}");
                    check_dead(&disk, &mut writer);
                    noticed += 1;
                }
                Err(other) => panic!("{name}, bit {bit}: {other}"),
            }
        }
    }
    println!("{noticed} flips are noticed, {unused} are where no entry is");
    assert!(noticed > 8_000, "only {noticed}");
}

/// The start and the end of the record at `offset`.
fn record_after(bytes: &[u8], offset: usize) -> (usize, usize) {
    (offset, (offset + 24 + super::u32_at(bytes, offset)).next_multiple_of(8))
}

/// Reads the whole log in ranges, and checks that each continues the previous one.
fn read_all<D: Disk>(writer: &mut Writer<D>, bytes_max: usize) -> Result<Vec<Entry>, ReadError> {
    let mut entries: Vec<Entry> = Vec::new();
    loop {
        let first = Index(entries.len() as u64 + 1);
        match writer.read(first, bytes_max) {
            Ok(stretch) => {
                let term = entries.last().map_or(Term(0), |entry| entry.term);
                assert_eq!(stretch.previous, Position { index: first.previous(), term });
                entries.extend(stretch.entries);
            }
            Err(ReadError::Unavailable { .. }) => return Ok(entries),
            Err(error) => return Err(error),
        }
    }
}

/// Checks that the writer does not access the disk after a final error.
fn check_dead(disk: &SimDisk, writer: &mut Writer<SimDisk>) {
    let operations = disk.operations();
    assert_matches!(writer.read(Index(1), 1), Err(ReadError::Failed(_)));
    assert_matches!(writer.prepare(), Err(WriteError::Failed(_)));
    assert!(!Progress::at(Model::default()).step(writer, &Step::Batch(vec![voted(99, 1)])));
    assert_eq!(disk.operations(), operations);
}

#[test]
fn an_older_record_of_the_same_entries_is_not_read() {
    // The entries of the second leader replace those of the first one. Then a misdirected write restores the
    // old record, which is valid and has the right indexes, but the wrong predecessor.
    let mut pair = Pair::new(LogSizes { segment_bytes: 2_000, ..TINY });
    pair.append(1, &[40]);
    pair.append(1, &[40, 50]);
    pair.cut(Index(2), 2, &[40, 50]);
    let content = pair.disk.content(super::FIRST).unwrap();
    let (start, stop) = super::last_record(&content);
    let older = start - (stop - start);
    assert_eq!(super::u32_at(&content, start), super::u32_at(&content, older), "of the same size");
    let mut disk = pair.disk.clone();
    let file = disk.open(super::FIRST).unwrap();
    disk.write(&file, start as u64, &mut [IoSlice::new(&content[older..start])]).unwrap();
    let error = read_all(&mut pair.writer, 1_000).unwrap_err();
    assert_matches!(error, ReadError::Damaged { offset, .. } if offset == start as u64, "{error}");
}

#[test]
fn a_failed_read_is_final() {
    let disk = SimDisk::new();
    let steps: Vec<Step> = script().into_iter().take_while(|step| matches!(step, Step::Batch(_))).collect();
    run(&disk, TINY, &steps);
    let (_, mut writer) = reopen(&disk, TINY).unwrap();
    let before = disk.operations();
    read_all(&mut writer, 150).unwrap();
    let operations = disk.operations() - before;
    assert!(operations > 10, "only {operations}");
    for operation in 1..=operations {
        let disk = disk.fork();
        let (_, mut writer) = reopen(&disk, TINY).unwrap();
        disk.fail_at(disk.operations() + operation, ErrorKind::Other);
        let error = read_all(&mut writer, 150).unwrap_err();
        assert_matches!(error, ReadError::Failed(_), "{operation}: {error}");
        check_dead(&disk, &mut writer);
    }
}

#[test]
fn rejected_writes_are_not_read() {
    let mut pair = Pair::new(TINY);
    pair.append(1, &[50]);
    pair.disk.fail_at(pair.disk.operations() + 2, ErrorKind::Other);
    let wish = pair.progress.model().entries_at(Index(2), 1, &[50]);
    assert!(!pair.progress.step(&mut pair.writer, &Step::Batch(vec![wish])), "the sync fails");
    check_dead(&pair.disk, &mut pair.writer);
    // A full disk is not a failure: existing entries can be read, and rejected ones cannot.
    let mut pair = Pair::new(TINY);
    pair.append(1, &[50, 400]);
    pair.disk.set_capacity(Some(800));
    let wish = pair.progress.model().entries_at(Index(2), 1, &[300]);
    assert!(!pair.progress.step(&mut pair.writer, &Step::Batch(vec![wish])), "no space");
    pair.check("full");
    assert_eq!(pair.writer.read(Index(2), 1).unwrap().entries[0].size(), 424);
}

type SimFile = <SimDisk as Disk>::File;

/// A disk that counts the bytes that are read, and never completes a deletion in the background.
#[derive(Clone, Debug, Default)]
struct Counting {
    disk: SimDisk,
    bytes: Arc<AtomicU64>,
}

impl Counting {
    fn take(&self) -> u64 {
        self.bytes.swap(0, Ordering::Relaxed)
    }
}

impl Disk for Counting {
    type File = SimFile;

    fn names(&mut self) -> io::Result<Vec<String>> {
        self.disk.names()
    }
    fn create(&mut self, name: &str) -> io::Result<SimFile> {
        self.disk.create(name)
    }
    fn open(&mut self, name: &str) -> io::Result<SimFile> {
        self.disk.open(name)
    }
    fn length(&mut self, file: &SimFile) -> io::Result<u64> {
        self.disk.length(file)
    }
    fn read(&mut self, file: &SimFile, buffer: &mut Vec<u8>) -> io::Result<()> {
        self.disk.read(file, buffer)
    }
    fn read_at(&mut self, file: &SimFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.bytes.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        self.disk.read_at(file, offset, buffer)
    }
    fn write(&mut self, file: &SimFile, offset: u64, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.disk.write(file, offset, slices)
    }
    fn append<'a>(
        &mut self,
        file: &mut SimFile,
        offset: u64,
        pieces: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> io::Result<()> {
        self.disk.append(file, offset, pieces)
    }
    fn sync(&mut self, file: &SimFile) -> io::Result<()> {
        self.disk.sync(file)
    }
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }
    fn remove_later(&mut self, _: &[String]) -> io::Result<()> {
        Ok(())
    }
    fn sync_directory(&mut self) -> io::Result<()> {
        self.disk.sync_directory()
    }
}

#[test]
fn writes_do_not_wait_for_the_deletion_of_segments_and_the_next_start_completes_it() {
    let counting = Counting::default();
    let mut writer = create(counting.clone(), IDENTITY, TINY).unwrap();
    let mut progress = Progress::at(Model::default());
    assert!(progress.step(&mut writer, &Step::Batch(vec![voted(1, 2)])));
    for _ in 0..20 {
        let entry = progress.model().entries_at(progress.model().next(), 1, &[2_000]);
        assert!(progress.step(&mut writer, &Step::Batch(vec![entry])));
    }
    let files = counting.disk.file_names().len();
    let start = LogStart { after: progress.model().position(Index(19)), keeps_tail: true };
    assert!(progress.step(&mut writer, &Step::Compact(start)));
    assert!(counting.disk.file_names().len() >= files, "{:?}", counting.disk.file_names());
    counting.disk.cut_power(Survival::Nothing);
    let (recovered, mut writer) = open(counting.disk.clone(), IDENTITY, TINY).unwrap();
    assert_eq!(Model::of(&recovered, &mut writer).unwrap(), progress.model());
    assert!(counting.disk.file_names().len() < 5, "{:?}", counting.disk.file_names());
}

/// Writes about two megabytes of entries of this size, with this number of entries per record.
fn long_log(entry_bytes: usize, per_record: usize) -> (Counting, Writer<Counting>, u64) {
    let options = LogSizes { segment_bytes: 700 << 10, ..LogSizes::default() };
    let disk = Counting::default();
    let mut writer = create(disk.clone(), IDENTITY, options).unwrap();
    let mut progress = Progress::at(Model::default());
    assert!(progress.step(&mut writer, &Step::Batch(vec![voted(1, 1)])));
    let records = (2 << 20) / (entry_bytes * per_record);
    let mut next = Index(1);
    for _ in 0..records {
        // An empty model with the same position, so that its size does not matter.
        let at = Model { start: Position { index: next.previous(), term: Term(1) }, ..Model::default() };
        let wish = at.entries_at(next, 1, &vec![entry_bytes; per_record]);
        assert!(Progress::at(at).step(&mut writer, &Step::Batch(vec![wish])));
        next = Index(next.0 + per_record as u64);
    }
    (disk, writer, next.0)
}

#[test]
fn reading_the_whole_log_reads_each_byte_about_once() {
    const STRETCH: usize = 256 << 10;
    const LANDMARK: u64 = 64 << 10;
    for (entry_bytes, per_record) in
        [(100, 1), (100, 50), (1_000, 10), (1_000, 40), (30_000, 1), (900, 400), (900, 1_150)]
    {
        let (disk, mut writer, next) = long_log(entry_bytes, per_record);
        for reopened in [false, true] {
            if reopened {
                let options = LogSizes { segment_bytes: 700 << 10, ..LogSizes::default() };
                writer = open(disk.clone(), IDENTITY, options).unwrap().1;
            }
            let record = ((entry_bytes + 16) * per_record + 40) as u64;
            // The size of an entry in the file, compared with its size in the limit.
            let most = (STRETCH * (entry_bytes + 56) / (entry_bytes + 24)) as u64 + 2 * LANDMARK + 2 * record;
            let (mut first, mut total) = (1, 0);
            while first < next {
                disk.take();
                let stretch = writer.read(Index(first), STRETCH).unwrap();
                let read = disk.take();
                assert!(read <= most, "{entry_bytes} x {per_record}: {read} bytes for one stretch");
                total += read;
                first += stretch.entries.len() as u64;
            }
            let factor = total as f64 / writer.written_bytes() as f64;
            println!("{entry_bytes} x {per_record}: {factor:.2} of the log was read");
            assert!(factor < 1.1, "{entry_bytes} x {per_record}: {factor} times the log was read");
        }
    }
}

#[test]
fn reading_one_entry_reads_at_most_one_index_interval() {
    let (disk, mut writer, next) = long_log(1_000, 4);
    for first in (1..next).step_by(97) {
        disk.take();
        writer.read(Index(first), 1).unwrap();
        let read = disk.take();
        assert!(read <= 2 * (64 << 10) + 2 * 4_100, "{read} bytes for entry {first}");
    }
}

/// A step that depends on the current content of the log.
#[derive(Clone, Debug)]
enum Move {
    /// One batch, of which each write replaces this number of entries at the end by entries of these sizes.
    Write(Vec<(u64, Vec<usize>)>),
    Vote,
    /// Keeps this percentage of the log, or none of it.
    Compact {
        share: u64,
        drop_tail: bool,
    },
    Idle,
    Reopen,
}

fn moves() -> impl Strategy<Value = Move> {
    let size = prop_oneof![3 => Just(0usize), 10 => 1usize..100, 1 => 500usize..1_500];
    let back = prop_oneof![4 => Just(0u64), 2 => 1u64..5, 1 => 1u64..60];
    let write = proptest::collection::vec((back, proptest::collection::vec(size, 1..6)), 1..4);
    let compact = (0u64..=100, proptest::bool::weighted(0.2));
    prop_oneof![
        12 => write.prop_map(Move::Write),
        2 => Just(Move::Vote),
        2 => compact.prop_map(|(share, drop_tail)| Move::Compact { share, drop_tail }),
        1 => Just(Move::Idle),
        1 => Just(Move::Reopen),
    ]
}

fn tiny_options() -> impl Strategy<Value = LogSizes> {
    (400u64..2_000, 0u64..150, 1usize..600, 1u64..900).prop_map(
        |(segment_bytes, reserve_bytes, batch_bytes, index_interval_bytes)| LogSizes {
            segment_bytes,
            reserve_bytes,
            batch_bytes,
            index_interval_bytes,
        },
    )
}

fn step_for(model: &Model, wanted: &Move) -> Option<Step> {
    let term = model.hard_state.term.0;
    match wanted {
        Move::Write(pieces) => {
            let mut grown = model.clone();
            let mut wishes = Vec::new();
            for (back, sizes) in pieces {
                let back = (*back).min(grown.entries.len() as u64);
                let term = grown.hard_state.term.0;
                let term = if back > 0 || term == 0 { term + 1 } else { term };
                let wish = grown.entries_at(Index(grown.next().0 - back), term, sizes);
                wishes.push(PlannedWrite { hard_state: voted(term, 1).hard_state, ..wish });
                grown.write(wishes.last().expect("one has just been pushed"));
            }
            Some(Step::Batch(wishes))
        }
        Move::Vote => Some(Step::Batch(vec![voted(term + 1, 2)])),
        Move::Compact { share, drop_tail } => {
            let index = Index(model.start.index.0 + model.entries.len() as u64 * share / 100);
            Some(match drop_tail {
                true => Step::Compact(LogStart {
                    after: Position { index: Index(index.0 + 3), term: Term(term) },
                    keeps_tail: false,
                }),
                false => Step::Compact(LogStart { after: model.position(index), keeps_tail: true }),
            })
        }
        Move::Idle => Some(Step::Prepare),
        Move::Reopen => None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(250) })]

    #[test]
    fn every_read_equals_the_model(
        options in tiny_options(),
        moves in proptest::collection::vec(moves(), 1..40),
        limit in 0usize..1_000,
    ) {
        let mut pair = Pair::new(options);
        for (number, wanted) in moves.iter().enumerate() {
            match step_for(&pair.progress.model(), wanted) {
                Some(step) => prop_assert!(pair.progress.step(&mut pair.writer, &step)),
                None => pair.reopen(options),
            }
            let context = format!("after move {number}");
            pair.progress.model().check_reads(&mut pair.writer, &[0, limit, usize::MAX], &context);
        }
    }
}

/// `Counting` does not implement `Disk::allocate`.
#[test]
fn a_disk_that_cannot_allocate_gets_zeros_to_reserve_the_space_of_a_segment() {
    let (counting, segment_bytes) = (Counting::default(), 700 << 10);
    let sizes = LogSizes { segment_bytes, ..LogSizes::default() };
    let mut writer = create(counting.clone(), IDENTITY, sizes).unwrap();
    while !writer.is_next_segment_ready() {
        writer.prepare().unwrap();
    }
    let length = |name: &String| counting.disk.content(name).unwrap().len() as u64;
    assert_eq!(counting.disk.file_names().iter().map(length).max(), Some(segment_bytes));
}
