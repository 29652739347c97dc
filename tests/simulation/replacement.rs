//! A dead node of three is replaced by a node that restarts repeatedly (R12). How long is the cluster
//! unavailable?
//!
//! Four consensus cores with virtual time, a network delay of 1 ms and disk writes of 2 ms. If the new voter
//! were added before the dead one is removed, commits would need three of four nodes, of which one is dead
//! and one unstable. With a joint membership they need two of the old three and two of the new three, which
//! are always available.

use std::collections::{BTreeMap, VecDeque};

use quorate_raft::{
    Change, ChangeOutcome, Config, Effects, Envelope, Index, Instant, LogWrite, MemberRole, NodeId, Payload,
    Raft, ReadMode, Recovered, Replication, Span, Transport, WriteAck,
};

const TIMEOUT: Span = Span::milliseconds(1_000);
const NETWORK_DELAY: Span = Span::milliseconds(1);
const WRITE_DURATION: Span = Span::milliseconds(2);
const DEAD: usize = 2;
const REPLACEMENT: usize = 3;

struct Node {
    /// `None` while the node is down.
    raft: Option<Raft>,
    stored: Recovered,
    writes: VecDeque<(Instant, LogWrite)>,
}

struct World {
    now: Instant,
    nodes: Vec<Node>,
    lines: BTreeMap<(Instant, u64), Envelope>,
    sent: u64,
    committed: Index,
    committed_at: Instant,
    longest_gap: Span,
}

impl World {
    fn new() -> World {
        let node = |_| Node { raft: None, stored: Recovered::default(), writes: VecDeque::new() };
        let mut world = World {
            now: Instant(1_000_000),
            nodes: (0..4).map(node).collect(),
            lines: BTreeMap::new(),
            sent: 0,
            committed: Index(0),
            committed_at: Instant(1_000_000),
            longest_gap: Span(0),
        };
        (0..3).for_each(|at| world.start(at));
        world
    }

    fn start(&mut self, at: usize) {
        let founders = if at == REPLACEMENT { Vec::new() } else { (0..3).map(NodeId).collect() };
        let config = config(id(at), founders);
        self.nodes[at].raft = Some(Raft::new(config, self.nodes[at].stored.clone(), self.now, at as u64));
    }

    fn stop(&mut self, at: usize) {
        self.nodes[at].raft = None;
        self.nodes[at].writes.clear();
    }

    fn leader(&mut self) -> Option<&mut Raft> {
        self.nodes.iter_mut().filter_map(|node| node.raft.as_mut()).find(|raft| raft.is_leader())
    }

    /// Advances time by a millisecond: delivers messages, completes writes, handles timeouts, and proposes a
    /// command.
    fn step(&mut self) {
        self.now = self.now + Span::milliseconds(1);
        while let Some(first) = self.lines.first_entry().filter(|first| first.key().0 <= self.now) {
            let envelope = first.remove();
            if let Some(raft) = &mut self.nodes[usize::from(envelope.to.0)].raft {
                raft.receive(self.now, envelope);
            }
        }
        let now = self.now;
        if let Some(leader) = self.leader() {
            leader.propose(Payload::Command(now.0.to_le_bytes().as_slice().into()));
        }
        (0..self.nodes.len()).for_each(|at| self.turn(at));
        let commits = self.nodes.iter().filter_map(|node| Some(node.raft.as_ref()?.status().commit));
        let commit = commits.max().unwrap_or_default();
        self.longest_gap = self.longest_gap.max(self.now - self.committed_at);
        if commit > self.committed {
            (self.committed, self.committed_at) = (commit, self.now);
        }
    }

    fn turn(&mut self, at: usize) {
        let Node { raft: Some(raft), stored, writes } = &mut self.nodes[at] else { return };
        let mut sent = Vec::new();
        while let Some((_, write)) = writes.pop_front_if(|(due, _)| *due <= self.now) {
            stored.hard_state = write.hard_state.unwrap_or(stored.hard_state);
            if let Some(append) = write.entries {
                stored.entries.truncate(usize::try_from(append.first.0 - 1).expect("a short log"));
                stored.entries.extend(append.entries);
            }
            raft.write_completed(WriteAck(write.sequence));
            sent.extend(write.then_send);
        }
        let mut effects = Effects::default();
        raft.flush(self.now, &mut effects);
        writes.extend(effects.write.map(|write| (self.now + WRITE_DURATION, write)));
        for envelope in sent.into_iter().chain(effects.send) {
            self.sent += 1;
            self.lines.insert((self.now + NETWORK_DELAY, self.sent), envelope);
        }
    }

    fn run(&mut self, span: Span) {
        for _ in 0..span.0 / 1_000 {
            self.step();
        }
    }

    /// Requests the change until it has started, while the new node restarts repeatedly.
    fn change(&mut self, change: &Change) {
        for _ in 0..200 {
            let now = self.now;
            if let Some(ChangeOutcome::Started(_)) = self.leader().map(|leader| leader.change(now, change)) {
                return;
            }
            self.flap();
        }
        panic!("{change:?} never starts");
    }

    fn flap(&mut self) {
        self.start(REPLACEMENT);
        self.run(TIMEOUT.divided(4));
        self.stop(REPLACEMENT);
        self.run(TIMEOUT.divided(7));
        self.start(REPLACEMENT);
        self.run(TIMEOUT.divided(11));
    }
}

fn id(at: usize) -> NodeId {
    NodeId(u16::try_from(at).expect("four nodes"))
}

fn config(id: NodeId, founders: Vec<NodeId>) -> Config {
    Config {
        id,
        voters: founders,
        election_timeout: TIMEOUT,
        initial_election_timeout: Span::milliseconds(100),
        heartbeat: TIMEOUT.divided(10),
        reply_timeout_min: TIMEOUT,
        vote_retry_interval: Span::milliseconds(50),
        replication: Replication::All { batch_interval: Span(5_000) },
        reads: ReadMode::ReadIndex,
        next_leader_commit_delay: None,
        append_bytes_max: 1 << 20,
        inflight_max: 256,
        inflight_bytes_max: 1 << 20,
        transport: Transport::Stream,
        uncommitted_bytes_max: 1 << 20,
        cached_log_bytes_max: usize::MAX,
        write_timeout: TIMEOUT.times(2),
    }
}

#[test]
fn writes_continue_while_an_unstable_node_replaces_a_dead_one() {
    let mut world = World::new();
    world.run(TIMEOUT.times(2));
    world.longest_gap = Span(0);
    world.stop(DEAD);
    world.run(TIMEOUT.times(2));
    world.start(REPLACEMENT);
    world.change(&Change::Add { id: id(REPLACEMENT), note: "".into() });
    world.flap();
    world.change(&Change::PromoteAndRemove { promote: vec![id(REPLACEMENT)], remove: vec![id(DEAD)] });
    for _ in 0..20 {
        world.flap();
    }
    let membership = world.leader().expect("there is a leader").membership().clone();
    let voters: Vec<u16> = membership.members().iter().map(|member| member.id.0).collect();
    assert_eq!(voters, [0, 1, 3]);
    assert!(membership.members().iter().all(|member| member.role == MemberRole::Voter));
    println!("longest time without a commit: {:?} of {TIMEOUT:?}", world.longest_gap);
    assert!(world.longest_gap <= TIMEOUT.times(4), "{:?}", world.longest_gap);
}
