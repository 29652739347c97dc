//! A simple model of the log, and a driver that applies the same steps to both.

use std::sync::Arc;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_raft::{
    Entry, EntryRange, Envelope, HardState, Index, LogAppend, LogStart, LogWrite, Message, NodeId, Payload,
    Position, Term, WriteAck, WriteSequence,
};
use quorate_storage::disk::{Disk, SimDisk};
use quorate_storage::wal::{
    Identity, LogSizes, NextSegment, OpenError, ReadError, RecoveredLog, WriteError, Writer, create, open,
};

pub(crate) const IDENTITY: Identity =
    Identity { cluster: ClusterId(0xc1), node: NodeId(2), incarnation: Incarnation(0x1_1fe) };

/// Segments for a few entries each, and almost no batching.
pub(crate) const TINY: LogSizes =
    LogSizes { segment_bytes: 700, reserve_bytes: 100, batch_bytes: 150, index_interval_bytes: 200 };

/// The content of a log, as a vector of entries.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Model {
    pub(crate) hard_state: HardState,
    pub(crate) start: Position,
    pub(crate) entries: Vec<Entry>,
}

/// One write of the core.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlannedWrite {
    pub(crate) hard_state: Option<HardState>,
    pub(crate) entries: Option<(Index, Vec<Entry>)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Writes that arrive together.
    Batch(Vec<PlannedWrite>),
    Compact(LogStart),
    /// Prepares the next segment.
    Prepare,
    /// Allows this many bytes of recycled segments.
    LimitRecycled(u64),
}

impl Model {
    pub(crate) fn next(&self) -> Index {
        Index(self.start.index.0 + self.entries.len() as u64 + 1)
    }

    pub(crate) fn position(&self, index: Index) -> Position {
        if index == self.start.index {
            return self.start;
        }
        Position { index, term: self.entries[self.slot(index)].term }
    }

    fn slot(&self, index: Index) -> usize {
        usize::try_from(index.0 - self.start.index.0 - 1).unwrap()
    }

    pub(crate) fn write(&mut self, wish: &PlannedWrite) {
        self.hard_state = wish.hard_state.unwrap_or(self.hard_state);
        if let Some((first, entries)) = &wish.entries {
            self.entries.truncate(self.slot(*first));
            self.entries.extend(entries.iter().cloned());
        }
    }

    pub(crate) fn compact(&mut self, LogStart { after, keeps_tail }: LogStart) {
        if keeps_tail {
            self.entries.drain(..usize::try_from(after.index.0 - self.start.index.0).unwrap());
        } else {
            self.entries.clear();
        }
        self.start = after;
    }

    /// The entries from `first` on.
    pub(crate) fn read(&self, first: Index, bytes_max: usize) -> EntryRange {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in &self.entries[self.slot(first)..] {
            bytes += entry.size();
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        EntryRange { previous: self.position(first.previous()), entries }
    }

    /// Compares all possible reads with these limits to the model.
    pub(crate) fn check_reads<D: Disk>(&self, writer: &mut Writer<D>, limits: &[usize], context: &str) {
        for bytes_max in limits {
            for first in 0..self.next().0 + 2 {
                let asked = format!("{context}: {bytes_max} bytes from {first} on");
                match writer.read(Index(first), *bytes_max) {
                    Ok(stretch) => assert_eq!(stretch, self.read(Index(first), *bytes_max), "{asked}"),
                    Err(ReadError::Compacted { start }) => {
                        assert!(start == self.start && first <= start.index.0, "{asked}: gone");
                    }
                    Err(ReadError::Unavailable { next }) => {
                        assert!(next == self.next() && first >= next.0, "{asked}: ahead");
                    }
                    Err(error) => panic!("{asked}: {error}"),
                }
            }
        }
    }

    /// A write with entries of this term after the first ones, with these sizes.
    pub(crate) fn entries_at(&self, first: Index, term: u64, sizes: &[usize]) -> PlannedWrite {
        let entry = |(offset, size): (usize, &usize)| {
            let fill = (first.0 + offset as u64 + 16 * term).to_le_bytes()[0];
            let payload =
                if *size == 0 { Payload::Noop } else { Payload::Command(Arc::from(vec![fill; *size])) };
            Entry { term: Term(term), payload }
        };
        PlannedWrite {
            hard_state: None,
            entries: Some((first, sizes.iter().enumerate().map(entry).collect())),
        }
    }
}

impl Model {
    /// The content of an opened log, with all entries.
    pub(crate) fn of<D: Disk>(recovered: &RecoveredLog, writer: &mut Writer<D>) -> Result<Model, OpenError> {
        let RecoveredLog { hard_state, start, last, .. } = *recovered;
        let mut entries: Vec<Entry> = Vec::new();
        while start.index.0 + (entries.len() as u64) < last.0 {
            let first = Index(start.index.0 + entries.len() as u64 + 1);
            match writer.read(first, usize::MAX) {
                Ok(stretch) => entries.extend(stretch.entries),
                Err(ReadError::Failed(failure)) => return Err(OpenError::Failed(failure)),
                Err(error) => panic!("the recovered entries can be read: {error}"),
            }
        }
        Ok(Model { hard_state, start, entries })
    }
}

/// Writes a new start of the log.
pub(crate) fn compact<D: Disk>(writer: &mut Writer<D>, start: LogStart) -> Result<(), WriteError> {
    let (sequence, start) = (WriteSequence(0), Some(start));
    let write = LogWrite { sequence, hard_state: None, entries: None, start, then_send: Vec::new() };
    writer.write(&mut vec![write]).map(drop)
}

/// The confirmed state of a log, and the possible states after a crash.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// `None` before the creation of the log was confirmed.
    pub(crate) confirmed: Option<Model>,
    /// All states that a crash may leave, starting with the confirmed one.
    pub(crate) possible: Vec<Model>,
    pub(crate) sequence: u64,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress { confirmed: None, possible: vec![Model::default()], sequence: 0 }
    }

    pub(crate) fn at(model: Model) -> Progress {
        Progress { confirmed: Some(model.clone()), possible: vec![model], sequence: 0 }
    }

    pub(crate) fn confirm(&mut self, model: Model) {
        self.confirmed = Some(model.clone());
        self.possible = vec![model];
    }

    pub(crate) fn model(&self) -> Model {
        self.confirmed.clone().unwrap_or_default()
    }

    /// Applies a step to the log. Returns whether it succeeded.
    pub(crate) fn step<D: Disk>(&mut self, writer: &mut Writer<D>, step: &Step) -> bool {
        match step {
            Step::Batch(wishes) => self.batch(writer, wishes),
            Step::Compact(start) => {
                let mut model = self.model();
                model.compact(*start);
                self.possible.push(model.clone());
                let done = compact(writer, *start).is_ok();
                if done {
                    self.confirm(model);
                }
                done
            }
            Step::LimitRecycled(bytes) => writer.limit_recycled(*bytes).is_ok(),
            Step::Prepare => loop {
                match writer.prepare() {
                    Ok(NextSegment::Preparing) => {}
                    Ok(NextSegment::Ready) => return true,
                    Err(_) => return false,
                }
            },
        }
    }

    fn batch<D: Disk>(&mut self, writer: &mut Writer<D>, wishes: &[PlannedWrite]) -> bool {
        let mut waiting: Vec<LogWrite> = wishes.iter().map(|wish| self.log_write(wish)).collect();
        let mut done = 0;
        while !waiting.is_empty() {
            let mut model = self.model();
            for wish in &wishes[done..] {
                model.write(wish);
                self.possible.push(model.clone());
            }
            let before = waiting.len();
            let first = waiting[0].sequence.0;
            let Ok(durable) = writer.write(&mut waiting) else {
                assert_eq!(waiting.len(), before, "the remaining work is still pending");
                return false;
            };
            let count = before - waiting.len();
            assert!(count > 0);
            assert_eq!(durable.ack, WriteAck(WriteSequence(first + count as u64 - 1)));
            let carried: Vec<u64> = durable.then_send.iter().map(campaign).collect();
            assert_eq!(carried, (first..first + count as u64).collect::<Vec<_>>());
            let model = self.possible[count].clone();
            self.confirm(model);
            done += count;
        }
        true
    }

    pub(crate) fn log_write(&mut self, wish: &PlannedWrite) -> LogWrite {
        self.sequence += 1;
        let message = Message::PreVote { last: Position::default(), campaign: self.sequence };
        let envelope = Envelope { from: NodeId(2), to: NodeId(1), term: Term(0), message };
        LogWrite {
            sequence: WriteSequence(self.sequence),
            hard_state: wish.hard_state,
            entries: wish.entries.clone().map(|(first, entries)| LogAppend {
                first,
                entries,
                commit: Index(0),
            }),
            start: None,
            then_send: vec![envelope],
        }
    }
}

fn campaign(envelope: &Envelope) -> u64 {
    match envelope.message {
        Message::PreVote { campaign, .. } => campaign,
        _ => unreachable!("only these were handed in"),
    }
}

/// Creates a log and applies steps until one fails.
pub(crate) fn run(disk: &SimDisk, options: LogSizes, steps: &[Step]) -> Progress {
    let mut progress = Progress::new();
    let Ok(mut writer) = create(disk.clone(), IDENTITY, options) else { return progress };
    progress.confirm(Model::default());
    for step in steps {
        if !progress.step(&mut writer, step) {
            break;
        }
    }
    progress
}

pub(crate) fn reopen(disk: &SimDisk, options: LogSizes) -> Result<(Model, Writer<SimDisk>), OpenError> {
    let (recovered, mut writer) = open(disk.clone(), IDENTITY, options)?;
    Ok((Model::of(&recovered, &mut writer)?, writer))
}

pub(crate) fn voted(term: u64, vote: u16) -> PlannedWrite {
    PlannedWrite { hard_state: Some(HardState { term: Term(term), vote: Some(NodeId(vote)) }), entries: None }
}

/// Builds a list of steps together with the resulting state.
#[derive(Default)]
struct Script {
    model: Model,
    steps: Vec<Step>,
}

impl Script {
    fn batch(&mut self, wishes: Vec<PlannedWrite>) {
        wishes.iter().for_each(|wish| self.model.write(wish));
        self.steps.push(Step::Batch(wishes));
    }

    fn append(&mut self, term: u64, sizes: &[usize]) {
        self.batch(vec![self.model.entries_at(self.model.next(), term, sizes)]);
    }

    fn compact(&mut self, start: LogStart) {
        self.model.compact(start);
        self.steps.extend([Step::Prepare, Step::Compact(start)]);
    }
}

/// Steps with entries of all sizes, truncations, terms and votes, empty writes, batches that are too large
/// for one record, records that are too large for a segment, own and received snapshots, and with and without
/// a prepared segment.
pub(crate) fn script() -> Vec<Step> {
    let mut script = Script::default();
    script.batch(vec![voted(1, 2), script.model.entries_at(Index(1), 1, &[0])]);
    for size in [10, 40, 90, 20] {
        script.append(1, &[size, size / 2]);
    }
    let cut = PlannedWrite {
        hard_state: voted(3, 1).hard_state,
        ..script.model.entries_at(Index(5), 2, &[7, 0, 33])
    };
    script.batch(vec![PlannedWrite::default(), cut, PlannedWrite::default()]);
    script.batch(vec![PlannedWrite::default()]);
    script.batch((0..8).map(|offset| script.model.entries_at(Index(8 + offset), 3, &[60])).collect());
    script.batch(vec![voted(4, 3), script.model.entries_at(Index(12), 4, &[600, 5, 1_500])]);
    script.compact(LogStart { after: script.model.position(Index(9)), keeps_tail: true });
    for term in 5..9 {
        let first = script.model.next().previous();
        let cut = script.model.entries_at(first, term, &[100, 50]);
        let more = script.model.entries_at(Index(first.0 + 2), term, &[80]);
        script.batch(vec![PlannedWrite { hard_state: voted(term, 1).hard_state, ..cut }, more]);
    }
    script.compact(LogStart { after: Position { index: Index(30), term: Term(8) }, keeps_tail: false });
    for _ in 0..6 {
        script.append(8, &[120]);
    }
    script
        .compact(LogStart { after: script.model.position(script.model.next().previous()), keeps_tail: true });
    script.batch(vec![voted(9, 2)]);
    script.append(9, &[1, 2, 3]);
    script.steps
}

/// Steps with snapshots after which the rest of the log remains. They remove none, one or several segments.
pub(crate) fn retaining_script() -> Vec<Step> {
    let mut script = Script::default();
    script.batch(vec![voted(1, 2), script.model.entries_at(Index(1), 1, &[30])]);
    for (term, behind) in [(2, 7), (3, 7), (4, 5), (5, 8)] {
        for size in [150, 90, 0, 120] {
            script.append(term - 1, &[size, 40]);
        }
        let cut = script.model.entries_at(Index(script.model.next().0 - 3), term, &[20, 200]);
        script.batch(vec![PlannedWrite { hard_state: voted(term, 1).hard_state, ..cut }]);
        let kept_from = script.model.position(Index(script.model.next().0 - 1 - behind));
        script.compact(LogStart { after: kept_from, keeps_tail: true });
    }
    script.append(5, &[10, 10]);
    script.steps
}

/// Steps with records from one sector to a large part of a segment, and with snapshots.
pub(crate) fn large_script() -> Vec<Step> {
    let mut script = Script::default();
    script.batch(vec![voted(1, 2), script.model.entries_at(Index(1), 1, &[30])]);
    for (number, size) in [40, 5_000, 40, 100_000, 60, 20_000, 4_000].iter().cycle().take(60).enumerate() {
        script.append(1, &[*size]);
        if number % 15 == 14 {
            script.compact(LogStart {
                after: script.model.position(Index(script.model.next().0 - 4)),
                keeps_tail: true,
            });
        }
    }
    script.steps
}

/// Intervals between snapshots that fill these numbers of segments, on a large disk. Like a node, the log
/// keeps the entries after the previous snapshot.
pub(crate) fn interval_script(intervals: &[usize]) -> Vec<Step> {
    let mut script = Script::default();
    script.steps.push(Step::LimitRecycled(u64::MAX));
    script.batch(vec![voted(1, 2), script.model.entries_at(Index(1), 1, &[30])]);

    let mut previous_snapshot = None;
    for segments in intervals {
        // Each entry needs a segment of its own. Their ends differ, so that old records remain behind them.
        (0..*segments).for_each(|number| script.append(1, &[400 - number % 3 * 60]));

        let snapshot = script.model.position(script.model.next().previous());
        if let Some(after) = previous_snapshot.replace(snapshot) {
            script.compact(LogStart { after, keeps_tail: true });
        }
    }
    script.steps
}

/// Steps with snapshots that free more segments than are kept, so that recycled segments are used.
pub(crate) fn recycling_script() -> Vec<Step> {
    let mut script = Script::default();
    script.batch(vec![voted(1, 2), script.model.entries_at(Index(1), 1, &[30])]);
    for round in 0..3 {
        for size in [200, 140, 210, 90, 250, 60, 170, 230, 120, 190].iter().cycle().skip(round).take(10) {
            script.append(1, &[*size, 30]);
        }
        script.compact(LogStart {
            after: script.model.position(script.model.next().previous()),
            keeps_tail: true,
        });
    }
    script.append(1, &[10, 10]);
    script.steps
}
