//! The consensus core with a disk, and the least that its caller has to do. It uses only the public API.

use std::collections::VecDeque;
use std::mem;

use crate::disk::{self, Disk};
use crate::hashed::Hashed;
use crate::history::{Fact, Read};
use crate::network::{Content, Packet};
use crate::raft::{
    Change, ChangeOutcome, Effects, Envelope, Index, Instant, LogFragment, LogWrite, Message, NodeId,
    Payload, Position, ProposalOutcome, Raft, ReadId, Term, WriteAck,
};
use crate::scope::Local;
use crate::search::Search;

#[derive(Clone, Hash, Debug)]
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) disk: Disk,
    pub(crate) unsynced: VecDeque<LogWrite>,
    /// The reads that the core has got, by their ids.
    reads: Vec<Read>,
    /// An earlier process may have committed the entries up to here by itself (R35).
    last_at_start: Position,
    restarts: u8,
    is_busy: bool,
}

#[derive(Clone, PartialEq, Hash)]
pub(crate) enum Input {
    /// With the last entry that any node has applied.
    Local(Local, Index),
    Packet(Packet),
    Sync,
    Timeout,
}

impl Eq for Input {}

#[derive(Default)]
pub(crate) struct Output {
    pub(crate) packets: Vec<Packet>,
    pub(crate) facts: Vec<Hashed<Fact>>,
}

impl Node {
    pub(crate) fn start(search: &Search, id: u16, disk: Disk, now: Instant, restarts: u8) -> Node {
        let mut raft = search.mode.start(search.config(id), disk.recover(), now, u64::from(restarts) << 32);
        if search.scope.holders.contains(&id) {
            raft.enable_follower_lease(restarts.into());
        }
        raft.set_lost_end(disk.lost_end);
        let (last_at_start, unsynced) = (disk.promised_end(), VecDeque::new());
        Node { raft, disk, unsynced, reads: Vec::new(), last_at_start, restarts, is_busy: false }
    }

    pub(crate) fn id(&self) -> u16 {
        self.raft.id().0
    }

    /// Handles an input and flushes. `None`: the input is not possible now.
    pub(crate) fn turn(&mut self, search: &Search, now: Instant, input: &Input) -> Option<Output> {
        let mut output = Output::default();
        let was_busy = mem::take(&mut self.is_busy);
        match input {
            Input::Local(event, applied) => self.handle(search, now, *event, *applied, &mut output)?,
            Input::Packet(packet) => self.receive(now, packet, &mut output),
            Input::Sync => self.sync(&mut output)?,
            Input::Timeout => {}
        }
        if !was_busy && !self.is_busy {
            self.flush(now, &mut output);
            while !search.scope.slow_disks.contains(&self.id()) && self.sync(&mut output).is_some() {
                self.flush(now, &mut output);
            }
        }
        self.observe(&mut output);
        Some(output)
    }

    fn handle(
        &mut self,
        search: &Search,
        now: Instant,
        event: Local,
        applied: Index,
        output: &mut Output,
    ) -> Option<()> {
        match event {
            Local::Write => self.write()?,
            Local::WriteFor(follower) => {
                self.write()?;
                self.raft.delegate_commit(now, NodeId(follower));
            }
            Local::Read => self.read(Read { node: self.id(), must_see: applied }, output)?,
            Local::LeaseRead => {
                (!self.raft.is_leader() && self.raft.has_lease(now)).then_some(())?;
                // The caller only answers if the reply would be the same after all entries of the log.
                let read = Read { node: self.id(), must_see: applied };
                output.note(Fact::Answered(read, self.raft.status().last.index));
            }
            Local::Release => self.send_lease_messages(now, false, output),
            Local::StepDown => {
                [true, false].into_iter().for_each(|abstains| self.raft.abstain(now, abstains));
            }
            Local::TransferTo(to) => self.raft.transfer_leadership(now, Some(NodeId(to))).map(drop)?,
            Local::ForgetLeader => {
                if !self.raft.uses_leases() {
                    self.raft.record_term_without_leases(self.raft.status().term);
                }
                self.raft.forget_leader(now);
            }
            Local::Busy => self.is_busy = true,
            Local::PowerCut => self.restart(search, now, output),
            Local::Damage(readable) => {
                self.disk.log.get(readable)?;
                self.disk.damage(readable);
                self.restart(search, now, output);
            }
            Local::SendFragment { to, after } => {
                let (earlier, rest) = self.disk.log.split_at_checked(after).filter(|it| !it.1.is_empty())?;
                let (previous, commit) = (disk::end(earlier), self.disk.commit);
                let fragment = LogFragment { previous, entries: rest.to_vec(), commit };
                output.send(self.id(), to, Content::Fragment(fragment));
            }
            Local::AddLearner(id) => self.change(now, &Change::Add { id: NodeId(id), note: "".into() })?,
            Local::Replace { voter, learner } => {
                let (promote, remove) = (vec![NodeId(learner)], vec![NodeId(voter)]);
                self.change(now, &Change::PromoteAndRemove { promote, remove })?;
            }
            Local::Remove(id) => {
                self.change(
                    now,
                    &Change::PromoteAndRemove { promote: Vec::new(), remove: vec![NodeId(id)] },
                )?;
            }
        }
        Some(())
    }

    /// The command differs from those of all other processes.
    fn write(&mut self) -> Option<()> {
        let command = format!("{}.{}", self.id(), self.restarts);
        let outcome = self.raft.propose(Payload::Command(command.as_bytes().into()));
        matches!(outcome, ProposalOutcome::Appended(_)).then_some(())
    }

    fn change(&mut self, now: Instant, change: &Change) -> Option<()> {
        matches!(self.raft.change(now, change), ChangeOutcome::Started(_)).then_some(())
    }

    fn read(&mut self, read: Read, output: &mut Output) -> Option<()> {
        if self.raft.is_leader() {
            let id = self.register(read);
            self.raft.read(id);
        } else {
            // `Raft::delegate_commit` requires this of its caller.
            let has_caught_up = self.raft.applied_position() >= self.last_at_start;
            let term = if has_caught_up { self.raft.status().term } else { Term(0) };
            output.send(self.id(), self.raft.leader()?.0, Content::ReadIndexRequest(read, term));
        }
        Some(())
    }

    fn register(&mut self, read: Read) -> ReadId {
        self.reads.push(read);
        ReadId(self.reads.len() as u64 - 1)
    }

    fn restart(&mut self, search: &Search, now: Instant, output: &mut Output) {
        if self.unsynced.iter().any(|write| write.hard_state.is_some() || write.entries.is_some()) {
            output.note(Fact::UnsyncedWriteLost);
        }
        *self = Node::start(search, self.id(), self.disk.clone(), now, self.restarts + 1);
    }

    fn receive(&mut self, now: Instant, packet: &Packet, output: &mut Output) {
        let from = NodeId(packet.from);
        match Content::clone(&packet.content) {
            Content::Raft(envelope) => self.raft.receive(now, envelope),
            Content::Progress(progress) => self.raft.receive_progress(from, progress),
            Content::Lease(message) => drop(self.raft.receive_lease_message(from, message)),
            Content::Fragment(fragment) => {
                if self.raft.add_fragment(now, fragment) {
                    output.note(Fact::FragmentAdded);
                }
            }
            Content::ReadIndexRequest(read, term) => {
                let id = self.register(read);
                self.raft.read_for(id, from, term);
            }
            // The oldest state from which the follower can answer.
            Content::ReadIndex(read, index) => {
                output.note(Fact::Answered(read, index.max(self.raft.status().applied)));
            }
            Content::Connected => self.raft.connection_changed(now, from),
        }
    }

    fn sync(&mut self, output: &mut Output) -> Option<()> {
        let write = self.unsynced.pop_front()?;
        if write.entries.as_ref().is_some_and(|append| append.first <= disk::end(&self.disk.log).index) {
            output.note(Fact::EntryReplaced);
        }
        self.disk.store(&write);
        output.send_all(write.then_send);
        self.raft.write_completed(WriteAck(write.sequence));
        if self.raft.lost_end().is_none() && self.disk.lost_end.take().is_some() {
            output.note(Fact::Repaired);
        }
        Some(())
    }

    fn flush(&mut self, now: Instant, output: &mut Output) {
        let mut effects = Effects::default();
        self.raft.flush(now, &mut effects);
        assert!(effects.storage_reads.is_empty(), "the logs of the model stay in memory");
        self.unsynced.extend(effects.write);
        output.send_all(effects.send);
        effects.committed.iter().for_each(|committed| output.note(Fact::Applied(committed.index)));
        effects.reads_failed.iter().for_each(|_| output.note(Fact::ReadRejected));
        effects.invalid.iter().for_each(|_| output.note(Fact::InvalidMessage));
        let (me, applied) = (self.id(), self.raft.status().applied);
        for id in effects.reads_ready {
            let read = self.reads[usize::try_from(id.0).expect("there are few reads")];
            if read.node == me {
                output.note(Fact::Answered(read, applied));
            } else {
                self.raft.record_read_index(NodeId(read.node), applied);
                output.send(me, read.node, Content::ReadIndex(read, applied));
            }
        }
        self.raft.take_progress(now, |to, progress| {
            output.send(me, to.0, Content::Progress(progress));
            true
        });
        self.send_lease_messages(now, true, output);
    }

    fn send_lease_messages(&mut self, now: Instant, is_able: bool, output: &mut Output) {
        let me = self.id();
        self.raft.take_lease_messages(now, is_able, |to, it| output.send(me, to.0, Content::Lease(it)));
    }

    fn observe(&self, output: &mut Output) {
        let status = self.raft.status();
        if self.raft.is_leader() {
            output.note(Fact::Led { node: self.id(), term: status.term });
        }
        for index in (1..=status.commit.0).map(Index) {
            let entry = self.raft.entry(index).expect("the logs of the model stay in memory").clone();
            output.note(Fact::Committed { index, entry, term: status.term });
        }
    }
}

impl Output {
    pub(crate) fn note(&mut self, fact: Fact) {
        self.facts.push(Hashed::new(fact));
    }

    fn send(&mut self, from: u16, to: u16, content: Content) {
        self.packets.push(Packet::new(from, to, content));
    }

    fn send_all(&mut self, envelopes: Vec<Envelope>) {
        for envelope in envelopes {
            let (node, to, term) = (envelope.from.0, envelope.to.0, envelope.term);
            match envelope.message {
                Message::Vote { .. } => self.note(Fact::Voted { node, term, candidate: node }),
                Message::VoteReply { granted: true, .. } => {
                    self.note(Fact::Voted { node, term, candidate: to });
                }
                _ => {}
            }
            self.send(node, to, Content::Raft(envelope));
        }
    }
}
