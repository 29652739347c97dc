//! Applies the entries in the files of the log to the store of a snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_base::pool::Pool;
use quorate_base::time::Instant;
use quorate_commands as commands;
use quorate_commands::Update;
use quorate_raft::{Entry, Index, Membership, Payload, Position};
use quorate_replica::journal::Journal;
use quorate_replica::{Headroom, Skip, describe, execute_entry, hold_store};
use quorate_storage::disk::Disk;
use quorate_storage::wal::{ReadError, Writer};
use quorate_store::{Defragmentation, Room, Store};

use crate::disk::recovery::ReplicatedState;
use crate::resources::gauge::{Gauge, MeasureMemory, Task};

/// Maximum size of the log entries that are read at a time, in bytes.
const REPLAY_BYTES: usize = 256 << 10;

/// About the speed of a replay. It stands in for the clock.
const BYTES_PER_MICROSECOND: u64 = 100;

/// Number of commands whose keys are prefetched together.
const PREFETCHED_COMMANDS: usize = 16;

/// An entry that has caused a panic, or has ended earlier processes.
#[derive(Clone, Debug)]
pub struct FailedEntry {
    /// The entry.
    pub index: Index,
    /// Its commands and their user.
    pub request: String,
    /// The message of the panic.
    pub cause: String,
}

/// Which entries are read and applied.
pub(crate) struct Plan {
    /// The last entry of the snapshot.
    pub(crate) snapshot: Position,
    /// The last entry to apply.
    pub(crate) applied: Index,
    /// The last entry to read.
    pub(crate) last: Index,
    /// Entries that are not executed.
    pub(crate) left_out: BTreeSet<Index>,
    /// Measures the memory. The entries leave the same gaps as before the restart.
    pub(crate) memory: Option<MeasureMemory>,
}

/// The result of applying entries.
pub(crate) struct Replay {
    /// The content of the snapshot, with the entries that were applied. Useless after a `failure`.
    pub(crate) state: ReplicatedState,
    /// The last entry that is in the store or in `commands`.
    pub(crate) applied: Position,
    /// Committed commands that were not applied yet. Their keys are prefetched together.
    commands: Vec<(Index, Arc<[u8]>)>,
    /// The entries after `applied`.
    pub(crate) entries: Vec<Entry>,
    /// The size of all entries that were read, in bytes.
    pub(crate) bytes: u64,
    /// The entry that has ended the replay.
    pub(crate) failure: Option<FailedEntry>,
    gaps: Gaps,
}

/// Defragments the store when a running node would.
#[derive(Default)]
struct Gaps {
    /// Measures the memory of the process.
    source: Option<MeasureMemory>,
    /// Compares the measurement with `pool`. Gaps show as the difference.
    gauge: Gauge,
    /// The known uses of memory, such as the store.
    pool: Pool,
    /// The memory that entries can use before the next measurement.
    headroom: Headroom,
    now: Instant,
}

impl Gaps {
    /// Defragments the store if replayed entries have left too many gaps in the memory, as a running node
    /// would. Does nothing if the process cannot be measured.
    ///
    /// `awaited` is the number of bytes that the next entry may use, if that is more than is known to be
    /// free.
    fn close(&mut self, store: &mut Store, awaited: Option<usize>) {
        let Some(source) = self.source else { return };

        // Deleted keys that are not freed yet would count as gaps.
        while store.databases_mut().free_garbage() {}
        hold_store(&self.pool, store);
        self.gauge.set_awaited(awaited);

        // The loop ends, because after a defragmentation the gauge accepts the gaps that remain.
        while self.needs_defragmentation(source) {
            let mut progress = Defragmentation::default();
            while progress.step(store.databases_mut()) {}
            self.gauge.end_defragmentation();
        }

        // Nothing more can be freed, so the next entry gets its bytes even if they exceed the headroom.
        self.headroom = self.gauge.headroom(&self.pool);
        self.headroom.grant(awaited.unwrap_or(0));
    }

    /// Measures the process if that is due, and returns whether the gaps are large enough to be closed.
    fn needs_defragmentation(&mut self, source: MeasureMemory) -> bool {
        self.gauge.measure(self.now, &mut self.pool, source);
        // During a replay, no other task is running that would free memory.
        self.gauge.judge(self.now, &mut self.pool, || None);
        self.gauge.task() == Some(Task::Defragmentation)
    }

    /// Frees the memory that the next entry may use.
    fn make_room(&mut self, store: &mut Store, room: Room) {
        if let Some(bytes) = self.headroom.uncovered_bytes(store, room) {
            self.close(store, Some(bytes));
        }
    }
}

/// Finds all `_skip` entries in the log. The skipped entries may end the process, so they must be known
/// before anything is executed. Those before the snapshot can still be sent to other nodes.
pub(crate) fn find_skips<D: Disk>(writer: &mut Writer<D>) -> Result<Vec<Skip>, ReadError> {
    let (start, end) = writer.range();
    let mut next = start.index.next();
    let mut skips = Vec::new();
    while next < end {
        let entries = writer.read(next, REPLAY_BYTES)?.entries;
        skips.extend(Skip::find(next, &entries));
        next.0 += entries.len() as u64;
    }
    Ok(skips)
}

impl Replay {
    /// Reads the log after a snapshot, whose content is `state`, up to the entry `plan.last`. Applies the
    /// entries up to `plan.applied`, except those in `plan.left_out`, and keeps the later ones in
    /// [`Replay::entries`]. Ends early if an entry fails, which is then in [`Replay::failure`].
    pub(crate) fn run<D: Disk>(
        state: ReplicatedState,
        plan: &Plan,
        writer: &mut Writer<D>,
        journal: &mut Journal,
    ) -> Result<Replay, ReadError> {
        let commands = Vec::new();
        let entries = Vec::new();
        let gaps = Gaps { source: plan.memory, ..Gaps::default() };
        let mut replay =
            Replay { state, applied: plan.snapshot, commands, entries, bytes: 0, failure: None, gaps };
        // No client waits for these entries. Once the store has the id of its node, it drops the replies to
        // the blocked clients of other nodes. Any id serves that purpose here.
        replay.state.store.blocked_mut().keep_replies_of(u16::MAX);

        // The log is read in small parts, so that the memory does not depend on its length.
        let mut next = plan.snapshot.index.next();
        while next <= plan.last && replay.failure.is_none() {
            if next <= plan.applied {
                // Entries fragment the memory as they did before the restart. The memory is measured at
                // intervals, but a replay has no clock, so the time is estimated from the bytes.
                replay.gaps.now = Instant(replay.bytes / BYTES_PER_MICROSECOND);
                replay.gaps.close(&mut replay.state.store, None);
            }

            for entry in writer.read(next, REPLAY_BYTES)?.entries {
                replay.bytes += entry.size() as u64;
                if next <= plan.applied {
                    replay.apply(entry, plan.left_out.contains(&next), journal);
                } else {
                    replay.entries.push(entry);
                }
                next = next.next();
            }
        }

        // `apply` collects commands and executes them in batches. The last batch may be incomplete.
        replay.execute(journal);
        Ok(replay)
    }

    /// Applies the next entry. Short commands are collected, and executed together.
    fn apply(&mut self, entry: Entry, is_left_out: bool, journal: &mut Journal) {
        self.applied = Position { index: self.applied.index.next(), term: entry.term };
        match entry.payload {
            Payload::Command(bytes) if !is_left_out => {
                let is_large = bytes.len() > REPLAY_BYTES / PREFETCHED_COMMANDS;
                self.commands.push((self.applied.index, Update::upgrade(bytes)));
                if is_large || self.commands.len() >= PREFETCHED_COMMANDS {
                    self.execute(journal);
                }
            }
            Payload::Membership(membership) => self.state.membership = Some(Membership::clone(&membership)),
            Payload::Noop | Payload::Command(_) => {}
        }
    }

    /// Executes the log entries that `apply` has collected in `commands`, and empties that list. Stops at the
    /// first entry that fails, and records it in `failure`. After a failure, nothing is executed any more.
    fn execute(&mut self, journal: &mut Journal) {
        if self.failure.is_none() {
            // A malformed entry has no effect (R27).
            let updates = self
                .commands
                .iter()
                .map(|(index, bytes)| (*index, Update::decode(bytes).unwrap_or_default()));
            let updates: Vec<(Index, Update<'_>)> = updates.collect();
            let store = &mut self.state.store;
            commands::prefetch(store, updates.iter().map(|(_, update)| update.commands));

            // `make_room` defragments the store if the entry may need more memory than is left. The journal
            // records each entry before it is executed. So if an entry ends the process, the next process
            // knows which one it was (R33).
            self.failure = updates.iter().find_map(|(index, update)| {
                self.gaps.make_room(store, update.commands.room());
                let cause = journal.begin_entry(*index).and_then(|()| execute_entry(store, update)).err()?;
                Some(FailedEntry { index: *index, request: describe(update.commands), cause })
            });
            while self.failure.is_none() && store.databases_mut().free_garbage() {}
        }
        self.commands.clear();
    }
}
