//! Three nodes replicate a counter, lose their leader, and continue with a new one.
//!
//! The network is a queue, the disks are vectors, and the clock is a number. A real program has sockets,
//! files and a monotonic clock in their place.

#![allow(clippy::print_stdout, reason = "the example shows its progress")]

use std::collections::{BTreeMap, VecDeque};

use quorate_raft::{
    Config, ConfigError, Effects, Entry, Envelope, HardState, Index, Instant, NodeId, Payload,
    ProposalOutcome, Raft, ReadId, Recovered, Span, WriteAck,
};

struct Node {
    raft: Raft,
    /// The disk: the term, the vote and the log.
    hard_state: HardState,
    log: BTreeMap<Index, Entry>,
    /// The state machine. Each byte of a command is added to it.
    counter: u64,
    /// The result of the last read.
    answer: Option<u64>,
}

impl Node {
    fn new(id: NodeId, voters: &[NodeId]) -> Result<Node, ConfigError> {
        let config = Config::new(id, voters.to_vec());
        let raft = Raft::try_new(config, Recovered::default(), Instant(0), 42)?;
        Ok(Node { raft, hard_state: HardState::default(), log: BTreeMap::new(), counter: 0, answer: None })
    }

    /// Performs the work that follows from all events since the last turn: sends messages, writes the log,
    /// applies committed commands to the counter, and answers a confirmed read.
    fn turn(&mut self, now: Instant, network: &mut VecDeque<Envelope>) {
        let mut effects = Effects::default();
        self.raft.flush(now, &mut effects);
        network.extend(effects.send);

        // The fields `hard_state` and `log` stand for the disk.
        if let Some(write) = effects.write {
            self.hard_state = write.hard_state.unwrap_or(self.hard_state);
            if let Some(append) = write.entries {
                // New entries replace all entries from their first index on.
                self.log.split_off(&append.first);
                self.log.extend((append.first.0..).map(Index).zip(append.entries));
            }
            // A real node syncs its files here. Votes and acknowledgements must not be sent earlier.
            network.extend(write.then_send);
            self.raft.write_completed(WriteAck(write.sequence));
        }

        // A command adds each of its bytes to the counter.
        for committed in effects.committed {
            if let Payload::Command(bytes) = committed.entry.payload {
                self.counter += bytes.iter().copied().map(u64::from).sum::<u64>();
            }
        }

        // A read must see the committed commands, so it comes after them.
        if !effects.reads_ready.is_empty() {
            self.answer = Some(self.counter);
        }
        assert!(effects.storage_reads.is_empty(), "this log is so short that it stays in memory");
    }
}

#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    network: VecDeque<Envelope>,
    now: Instant,
}

impl Cluster {
    /// Runs all nodes, a millisecond at a time, until `check` returns a value.
    fn run_until<T>(&mut self, check: impl Fn(&Cluster) -> Option<T>) -> T {
        for _ in 0..60_000 {
            self.now = self.now + Span::milliseconds(1);
            for envelope in self.network.drain(..) {
                // A message to a failed node is lost.
                if let Some(node) = self.nodes.get_mut(&envelope.to) {
                    node.raft.receive(self.now, envelope);
                }
            }
            self.nodes.values_mut().for_each(|node| node.turn(self.now, &mut self.network));
            if let Some(value) = check(self) {
                return value;
            }
        }
        panic!("no result within a minute");
    }

    /// Waits for a leader.
    fn leader(&mut self) -> &mut Node {
        let id = self
            .run_until(|cluster| cluster.nodes.values().find(|node| node.raft.is_leader())?.raft.leader());
        self.nodes.get_mut(&id).expect("the leader is running")
    }

    /// Adds to the counter, and waits until all running nodes have applied the command.
    fn add(&mut self, amount: u8) {
        let outcome = self.leader().raft.propose(Payload::Command([amount].into()));
        let ProposalOutcome::Appended(position) = outcome else { panic!("rejected: {outcome:?}") };
        let is_applied = |node: &Node| node.raft.status().applied >= position.index;
        self.run_until(|cluster| cluster.nodes.values().all(is_applied).then_some(()));
        // With another term at this index, a new leader would have replaced the command.
        assert!(self.nodes.values().all(|node| node.log[&position.index].term == position.term));
    }

    /// Reads the counter. The result includes every write that has completed before.
    fn read(&mut self, read: ReadId) -> u64 {
        self.nodes.values_mut().for_each(|node| node.answer = None);
        self.leader().raft.read(read);
        self.run_until(|cluster| cluster.nodes.values().find_map(|node| node.answer))
    }
}

/// Adds to a replicated counter, removes the leader, and checks that the other two nodes keep the value and
/// accept further writes.
fn main() -> Result<(), ConfigError> {
    let voters = [NodeId(1), NodeId(2), NodeId(3)];
    let mut cluster = Cluster::default();
    for id in voters {
        cluster.nodes.insert(id, Node::new(id, &voters)?);
    }

    cluster.add(2);
    cluster.add(3);
    assert_eq!(cluster.read(ReadId(1)), 5);
    let (first, first_term) = (cluster.leader().raft.id(), cluster.leader().hard_state.term);
    println!("node {} leads, and the counter is 5; now this node fails", first.0);

    cluster.nodes.remove(&first);
    assert_eq!(cluster.read(ReadId(2)), 5);
    assert!(cluster.leader().hard_state.term > first_term);
    cluster.add(10);
    assert!(cluster.nodes.values().all(|node| node.counter == 15));
    println!("node {} leads, and the counter is 15", cluster.leader().raft.id().0);
    Ok(())
}
