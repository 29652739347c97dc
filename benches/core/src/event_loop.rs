//! Runs three nodes of a library without I/O in one thread. The network is a queue for each node.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::state_machine::StateMachine;
use crate::{Cluster, LEADER, NODES, Result, TIMEOUT};

/// A node with its log and its state machine. `now` is the time since the start of the cluster.
pub trait Node: Sized {
    type Message;

    /// Creates the node with this number, from 0. The node [`LEADER`] starts the first election.
    fn new(number: usize) -> Result<Self>;

    fn is_leader(&self) -> bool;

    /// Proposes the commands with these numbers.
    fn propose(&mut self, numbers: Range<u64>) -> Result<()>;

    fn receive(&mut self, now: Duration, message: Self::Message) -> Result<()>;

    /// Handles timeouts, stores new entries, sends messages and applies committed entries.
    fn turn(&mut self, now: Duration, network: &mut Network<Self::Message>);

    fn state_machine(&self) -> &StateMachine;

    /// See [`MemoryLog::discard_before`](crate::memory_log::MemoryLog::discard_before).
    fn discard_before(&mut self, applied: u64);
}

/// Delivers messages in order, without encoding them.
pub struct Network<M> {
    inboxes: [Vec<M>; NODES],
    sent: u64,
}

impl<M> Network<M> {
    pub fn send(&mut self, to: usize, message: M) {
        self.inboxes[to].push(message);
        self.sent += 1;
    }

    fn is_empty(&self) -> bool {
        self.inboxes.iter().all(Vec::is_empty)
    }
}

pub struct EventLoop<N: Node> {
    nodes: Vec<N>,
    network: Network<N::Message>,
    started: Instant,
    proposed: u64,
}

impl<N: Node> EventLoop<N> {
    pub fn start() -> Result<EventLoop<N>> {
        let mut cluster = EventLoop {
            nodes: (0..NODES).map(N::new).collect::<Result<_>>()?,
            network: Network { inboxes: Default::default(), sent: 0 },
            started: Instant::now(),
            proposed: 0,
        };
        cluster.run_until(|nodes| nodes[LEADER].is_leader())?;
        Ok(cluster)
    }

    /// Gives each node with messages a turn, until no messages are left.
    fn deliver(&mut self, now: Duration) -> Result<()> {
        while !self.network.is_empty() {
            for (number, node) in self.nodes.iter_mut().enumerate() {
                if self.network.inboxes[number].is_empty() {
                    continue;
                }
                for message in self.network.inboxes[number].drain(..) {
                    node.receive(now, message)?;
                }
                node.turn(now, &mut self.network);
            }
        }
        Ok(())
    }

    /// Gives all nodes turns until the condition holds, or for at most [`TIMEOUT`].
    fn run_until(&mut self, is_done: impl Fn(&[N]) -> bool) -> Result<()> {
        let mut deadline = None;
        while !is_done(&self.nodes) {
            let now = self.started.elapsed();
            if now > *deadline.get_or_insert(now + TIMEOUT) {
                return Err("the cluster makes no progress".into());
            }

            for node in &mut self.nodes {
                node.turn(now, &mut self.network);
            }
            if self.network.is_empty() && !is_done(&self.nodes) {
                // Only a timer can help. Spinning would add to the counts of a profiler.
                std::thread::sleep(Duration::from_millis(10));
            }
            self.deliver(now)?;
        }
        Ok(())
    }

    fn commit_batch(&mut self, size: u64) -> Result<()> {
        let now = self.started.elapsed();
        let end = self.proposed + size;
        self.nodes[LEADER].propose(self.proposed..end)?;
        self.proposed = end;

        self.nodes[LEADER].turn(now, &mut self.network);
        self.deliver(now)?;
        self.run_until(|nodes| nodes[LEADER].state_machine().commands >= end)?;

        let applied = self.nodes.iter().map(|node| node.state_machine().last_index).min().unwrap_or(0);
        for node in &mut self.nodes {
            node.discard_before(applied);
        }
        Ok(())
    }
}

impl<N: Node> Cluster for EventLoop<N> {
    fn commit(&mut self, in_flight: u64, batches: u64) -> Result<()> {
        (0..batches).try_for_each(|_| self.commit_batch(in_flight))
    }

    fn messages(&self) -> u64 {
        self.network.sent
    }

    fn verify(&mut self, commands: u64) -> Result<()> {
        // The followers learn of the last commit from the next heartbeat.
        self.run_until(|nodes| nodes.iter().all(|node| node.state_machine().commands >= commands))?;
        self.nodes.iter().try_for_each(|node| node.state_machine().verify(commands))
    }
}
