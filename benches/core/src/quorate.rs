//! A node of `quorate-raft`, with the defaults of `Config::new`.

use std::ops::Range;
use std::time::Duration;

use quorate_raft::{
    Config, Effects, Entry, Envelope, HardState, Instant, NodeId, Payload, ProposalOutcome, Raft, Recovered,
    WriteAck,
};

use crate::event_loop::{Network, Node};
use crate::memory_log::MemoryLog;
use crate::state_machine::{StateMachine, command};
use crate::{NODES, Result};

pub struct QuorateNode {
    raft: Raft,
    effects: Effects,
    hard_state: HardState,
    /// The core never reads it, because it keeps recent entries itself. It is written as for the others.
    log: MemoryLog<Entry>,
    state_machine: StateMachine,
}

fn instant(now: Duration) -> Instant {
    Instant(now.as_micros() as u64)
}

impl Node for QuorateNode {
    type Message = Envelope;

    fn new(number: usize) -> Result<QuorateNode> {
        let config = Config::new(NodeId(number as u16), (0..NODES as u16).map(NodeId).collect());
        Ok(QuorateNode {
            raft: Raft::try_new(config, Recovered::default(), Instant(0), 1)?,
            effects: Effects::default(),
            hard_state: HardState::default(),
            log: MemoryLog::new(1),
            state_machine: StateMachine::default(),
        })
    }

    fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    fn propose(&mut self, numbers: Range<u64>) -> Result<()> {
        for number in numbers {
            match self.raft.propose(Payload::Command(command(number).into())) {
                ProposalOutcome::Appended(_) => {}
                outcome => return Err(format!("a proposal was rejected: {outcome:?}").into()),
            }
        }
        Ok(())
    }

    fn receive(&mut self, now: Duration, envelope: Envelope) -> Result<()> {
        self.raft.receive(instant(now), envelope);
        Ok(())
    }

    fn turn(&mut self, now: Duration, network: &mut Network<Envelope>) {
        self.raft.flush(instant(now), &mut self.effects);
        for envelope in self.effects.send.drain(..) {
            network.send(envelope.to.0.into(), envelope);
        }

        if let Some(write) = self.effects.write.take() {
            self.hard_state = write.hard_state.unwrap_or(self.hard_state);
            if let Some(append) = write.entries {
                self.log.append(append.first.0, append.entries);
            }
            for envelope in write.then_send {
                network.send(envelope.to.0.into(), envelope);
            }
            self.raft.write_completed(WriteAck(write.sequence));
        }

        for committed in self.effects.committed.drain(..) {
            if let Payload::Command(bytes) = &committed.entry.payload {
                self.state_machine.apply(committed.index.0, bytes);
            }
        }
        assert!(self.effects.storage_reads.is_empty(), "no follower falls behind");
    }

    fn state_machine(&self) -> &StateMachine {
        &self.state_machine
    }

    fn discard_before(&mut self, applied: u64) {
        self.log.discard_before(applied);
    }
}
