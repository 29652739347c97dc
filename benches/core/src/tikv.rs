//! A node of TiKV's `raft`.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType, Snapshot};
use raft::{Config, GetEntriesContext, RaftState, RawNode, StateRole, Storage, StorageError};

use crate::event_loop::{Network, Node};
use crate::memory_log::MemoryLog;
use crate::state_machine::{StateMachine, command};
use crate::{LEADER, NODES, Result};

const TICK: Duration = Duration::from_millis(100);

/// The crate's `MemStorage` is for tests: it takes a lock for each call.
struct LogStorage {
    hard_state: HardState,
    /// Its first entry only provides the term before the first index.
    log: MemoryLog<Entry>,
}

impl Storage for LogStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let voters = ConfState { voters: (1..=NODES as u64).collect(), ..ConfState::default() };
        Ok(RaftState::new(self.hard_state.clone(), voters))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let mut entries = self.log.range(low..high).cloned().collect();
        raft::util::limit_size(&mut entries, bytes_max.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.log.get(index) {
            Some(entry) => Ok(entry.term),
            None if index < self.log.indexes().start => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log.indexes().start + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.log.indexes().end - 1)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

pub struct TikvNode {
    raft: RawNode<LogStorage>,
    next_tick: Duration,
    state_machine: StateMachine,
}

impl TikvNode {
    fn apply(&mut self, entries: Vec<Entry>) {
        // The first entry of a leader is empty.
        for entry in entries.into_iter().filter(|entry| !entry.data.is_empty()) {
            self.state_machine.apply(entry.index, &entry.data);
        }
    }
}

fn send(messages: Vec<Message>, network: &mut Network<Message>) {
    for message in messages {
        network.send(message.to as usize - 1, message);
    }
}

impl Node for TikvNode {
    type Message = Message;

    fn new(number: usize) -> Result<TikvNode> {
        let config = Config {
            // The default is one entry for each message. With a limit, the crate computes the encoded size
            // of each entry that it sends, so it is faster without one.
            max_size_per_msg: raft::NO_LIMIT,
            // As in quorate-raft, a new commit index waits for the next append.
            skip_bcast_commit: true,
            batch_append: true,
            ..Config::new(number as u64 + 1)
        };
        let mut storage = LogStorage { hard_state: HardState::default(), log: MemoryLog::new(0) };
        storage.log.append(0, [Entry::default()]);

        let mut raft = RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!()))?;
        if number == LEADER {
            raft.campaign()?;
        }
        Ok(TikvNode { raft, next_tick: TICK, state_machine: StateMachine::default() })
    }

    fn is_leader(&self) -> bool {
        self.raft.raft.state == StateRole::Leader
    }

    /// One message has all proposals. `RawNode::propose` would build one for each, and replicate it alone.
    fn propose(&mut self, numbers: Range<u64>) -> Result<()> {
        let entry = |number| Entry { data: Bytes::copy_from_slice(&command(number)), ..Entry::default() };
        let proposal = Message {
            msg_type: MessageType::MsgPropose,
            from: self.raft.raft.id,
            entries: numbers.map(entry).collect(),
            ..Message::default()
        };
        Ok(self.raft.step(proposal)?)
    }

    fn receive(&mut self, _: Duration, message: Message) -> Result<()> {
        Ok(self.raft.step(message)?)
    }

    fn turn(&mut self, now: Duration, network: &mut Network<Message>) {
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.raft.tick();
        }
        if !self.raft.has_ready() {
            return;
        }

        let mut ready = self.raft.ready();
        send(ready.take_messages(), network);
        self.apply(ready.take_committed_entries());

        let storage = self.raft.mut_store();
        if let Some(hard_state) = ready.hs() {
            storage.hard_state.clone_from(hard_state);
        }
        if let Some(first) = ready.entries().first().map(|entry| entry.index) {
            storage.log.append(first, ready.take_entries());
        }
        send(ready.take_persisted_messages(), network);

        // `advance` would look for more work at once. As for quorate-raft, that is left to the next turn.
        let number = ready.number();
        self.raft.advance_append_async(ready);
        self.raft.on_persist_ready(number);
        self.raft.advance_apply();
    }

    fn state_machine(&self) -> &StateMachine {
        &self.state_machine
    }

    fn discard_before(&mut self, applied: u64) {
        self.raft.mut_store().log.discard_before(applied);
    }
}
