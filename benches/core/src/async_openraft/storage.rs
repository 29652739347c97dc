//! The log and the state machine of an openraft node. Several tasks use them, so they have locks.

use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder};

use super::{Shared, Types};
use crate::memory_log::MemoryLog;

struct Stored {
    vote: Option<VoteOf<Types>>,
    log: MemoryLog<EntryOf<Types>>,
}

#[derive(Clone)]
pub struct LogStorage {
    shared: Arc<Shared>,
    stored: Arc<Mutex<Stored>>,
}

impl LogStorage {
    pub fn new(shared: Arc<Shared>) -> LogStorage {
        LogStorage { shared, stored: Arc::new(Mutex::new(Stored { vote: None, log: MemoryLog::new(0) })) }
    }

    fn lock(&self) -> MutexGuard<'_, Stored> {
        self.stored.lock().expect("no panic")
    }
}

impl RaftLogReader<Types> for LogStorage {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>>
    where
        R: RangeBounds<u64>,
    {
        let stored = self.lock();
        let present = stored.log.indexes();
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => present.start,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => present.end,
        };

        Ok(stored.log.range(start.min(present.end)..end.min(present.end)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStorage {
    type LogReader = LogStorage;

    /// Only called at the start, when the log is empty.
    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(LogState::default())
    }

    async fn get_log_reader(&mut self) -> LogStorage {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        let applied = self.shared.applied.iter().map(|index| index.load(Ordering::Relaxed)).min();
        let mut entries = entries.into_iter().peekable();
        if let Some(first) = entries.peek().map(|entry| entry.log_id.index) {
            let mut stored = self.lock();
            stored.log.discard_before(applied.unwrap_or(0));
            stored.log.append(first, entries);
        }

        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, _: Option<LogIdOf<Types>>) -> io::Result<()> {
        Err(io::Error::other("the leader has changed"))
    }

    async fn purge(&mut self, _: LogIdOf<Types>) -> io::Result<()> {
        Err(no_snapshots())
    }
}

/// Applies the entries of one node to its state machine in [`Shared`].
#[derive(Clone)]
pub struct Applier {
    pub shared: Arc<Shared>,
    pub node: usize,
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = ();
    type SnapshotBuilder = Applier;

    /// Only called at the start, when nothing is applied.
    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok(Default::default())
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        // Working on a copy needs no lock for each entry.
        let published = &self.shared.state_machines[self.node];
        let mut state_machine = *published.lock().expect("no panic");
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            if let EntryPayload::Normal(command) = &entry.payload {
                state_machine.apply(entry.log_id.index, &command.0);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }

        *published.lock().expect("no panic") = state_machine;
        self.shared.applied[self.node].store(state_machine.last_index, Ordering::Relaxed);
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Applier {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, (): ()) -> io::Result<()> {
        Err(no_snapshots())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<Types> for Applier {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        Err(no_snapshots())
    }
}

fn no_snapshots() -> io::Error {
    io::Error::other("no node takes a snapshot")
}
