//! A small cluster of replicas in one thread, with simulated time and network. It provides realistic messages
//! and disks.

use std::collections::{BTreeSet, VecDeque};

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::limits::READ_REPLY_BYTES;
use quorate_base::time::{Now, WallClock};
use quorate_commands::Batch;
use quorate_course::raft_config;
use quorate_node::recovery::StorageError;
use quorate_raft::{Config, Envelope, Instant, NodeId, ReadMode, Replication, Span};
use quorate_replica::{Event, Reply, ReplyTo, Request, RequestNumber, Response};
use quorate_storage::wal::{Identity, LogSizes};
use quorate_store::{RequestId, SupportedVersions};

use super::replica::{Node, NodeSettings};

/// All of them together.
pub(crate) const CLUSTER: ClusterId = ClusterId(7);

/// The duration of a step in milliseconds.
const STEP: u64 = 10;

/// Maximum number of steps to wait for anything.
const STEPS_MAX: usize = 2_000;

/// Three nodes.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// Disconnected nodes.
    pub(crate) apart: BTreeSet<NodeId>,
    /// All messages that were sent, if they are recorded.
    pub(crate) traffic: Option<Vec<Envelope>>,
    lines: VecDeque<Envelope>,
    replies: Vec<Reply>,
    milliseconds: u64,
    last_request: u64,
}

impl Cluster {
    /// Creates and starts three nodes.
    pub(crate) fn new(options: LogSizes) -> Cluster {
        let nodes = (1..=3).map(|id| Node::new(node_settings(id, options))).collect();
        let mut cluster = Cluster {
            nodes,
            apart: BTreeSet::new(),
            traffic: None,
            lines: VecDeque::new(),
            replies: Vec::new(),
            milliseconds: 0,
            last_request: 0,
        };
        cluster.nodes.iter().for_each(|node| node.format().expect("an empty disk takes a log"));
        for id in ids() {
            cluster.start(id).expect("a new log opens");
        }
        cluster
    }

    /// The identity of a node.
    pub(crate) fn identity(id: u16) -> Identity {
        Identity { cluster: CLUSTER, node: NodeId(id), incarnation: Incarnation(9 + u64::from(id)) }
    }

    /// A copy of the cluster after a power failure.
    pub(crate) fn powered_off(&self) -> Cluster {
        let off = |node: &Node| {
            let mut other = Node::new(node.settings.clone());
            (other.log_disk, other.snapshot_disk) = (node.log_disk.fork(), node.snapshot_disk.fork());
            for disk in [&other.log_disk, &other.snapshot_disk] {
                disk.cut_power(quorate_storage::disk::Survival::Nothing);
            }
            other
        };
        Cluster {
            nodes: self.nodes.iter().map(off).collect(),
            apart: BTreeSet::new(),
            traffic: None,
            lines: VecDeque::new(),
            replies: Vec::new(),
            milliseconds: 0,
            last_request: self.last_request,
        }
    }

    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), StorageError> {
        let now = self.now().monotonic;
        // Very different seeds, because a node combines its seed with its id.
        self.node(id).start(now, u64::from(id.0) << 32).map(drop)
    }

    pub(crate) fn node(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[usize::from(id.0) - 1]
    }

    fn now(&self) -> Now {
        Now { monotonic: Instant(self.milliseconds * 1_000), wall: WallClock(1_000_000 + self.milliseconds) }
    }

    /// Runs one step on all running nodes and delivers their messages.
    pub(crate) fn step(&mut self) {
        self.milliseconds += STEP;
        self.act();
        while let Some(envelope) = self.lines.pop_front() {
            if self.apart.contains(&envelope.from) || self.apart.contains(&envelope.to) {
                continue;
            }
            let now = self.now();
            if let Some(process) = &mut self.node(envelope.to).process {
                process.on(now, Event::Peer(envelope));
            }
            self.act();
        }
    }

    fn act(&mut self) {
        let now = self.now();
        let Cluster { nodes, replies, traffic, lines, .. } = self;
        for process in nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            let mut sent = Vec::new();
            process.settle(now, replies, &mut sent).expect("these disks do not fail");
            if let Some(traffic) = traffic {
                traffic.extend(sent.iter().cloned());
            }
            lines.extend(sent);
        }
    }

    /// Waits for a leader that reaches a majority. `None` if there is none in time.
    pub(crate) fn leader(&mut self) -> Option<NodeId> {
        for _ in 0..STEPS_MAX {
            let leads = |id: &NodeId| {
                let process = self.nodes[usize::from(id.0) - 1].process.as_ref();
                !self.apart.contains(id)
                    && process.is_some_and(|process| process.replica().status().leader == Some(*id))
            };
            if let Some(leader) = ids().find(leads) {
                return Some(leader);
            }
            self.step();
        }
        None
    }

    /// Sends a request to the leader and repeats it, with the same id if there is one, until it is executed.
    pub(crate) fn ask(&mut self, once: Option<&RequestId>, batch: &Batch) -> Option<Response> {
        let mut is_asked = None;
        for _ in 0..STEPS_MAX {
            let leader = self.leader()?;
            if is_asked != Some(leader) {
                is_asked = Some(leader);
                self.last_request += 1;
                let reply_to = ReplyTo::Local(RequestNumber(self.last_request));
                let (once, batch) = (once.cloned(), batch.clone());
                let request = Request { once, batch, reply_bytes_max: READ_REPLY_BYTES };
                let now = self.now();
                let process = self.node(leader).process.as_mut().expect("a leader lives");
                process.on(now, Event::Request(reply_to, request));
            }
            self.step();
            for Reply { reply_to, response } in std::mem::take(&mut self.replies) {
                let is_ours = reply_to == ReplyTo::Local(RequestNumber(self.last_request));
                match response {
                    Response::Done(_) if is_ours => return Some(response),
                    _ if is_ours => is_asked = None,
                    _ => {}
                }
            }
        }
        None
    }

    /// Runs this number of steps.
    pub(crate) fn rest(&mut self, steps: usize) {
        (0..steps).for_each(|_| self.step());
    }
}

/// The ids of all nodes.
pub(crate) fn ids() -> impl Iterator<Item = NodeId> {
    (1..=3).map(NodeId)
}

/// Small segments.
pub(crate) const TINY: LogSizes =
    LogSizes { segment_bytes: 2_048, reserve_bytes: 160, batch_bytes: 512, index_interval_bytes: 200 };

/// The settings of a node that takes frequent snapshots.
pub(crate) fn node_settings(id: u16, options: LogSizes) -> NodeSettings {
    let voters: Vec<NodeId> = ids().collect();
    let config = Config {
        election_timeout: Span::milliseconds(1_000),
        initial_election_timeout: Span::milliseconds(100),
        heartbeat: Span::milliseconds(100),
        reply_timeout_min: Span::milliseconds(50),
        replication: Replication::All { batch_interval: Span(5_000) },
        reads: ReadMode::ReadIndex,
        append_bytes_max: 1_000,
        cached_log_bytes_max: 200,
        ..raft_config(NodeId(id), &voters)
    };
    let identity = Cluster::identity(id);
    NodeSettings {
        config,
        identity,
        options,
        snapshot_bytes: 700,
        chunk_bytes: 100,
        read_back_bytes: 300,
        versions: SupportedVersions::default(),
    }
}
