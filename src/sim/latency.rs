//! Measures latencies in virtual time: three nodes with the settings of the server, exact disks and links,
//! and no delay for processors and clients. A disk does one sync at a time. The oracle checks the nodes as
//! usual.

use std::collections::BTreeMap;

use quorate_base::limits::LOG_REQUESTS_MAX;
use quorate_base::prng::Prng;
use quorate_base::time::{Instant, Span};
use quorate_raft::{Config, NodeId, ReadMode, Replication, Transport};
use quorate_store::MemoryLimit;

use crate::environment::events::OutsideEvent;
use crate::environment::wires::{End, WireId};
use crate::environment::world::{IdleTraffic, World};
use crate::reports::trace::Trace;
use crate::runs::options::RunOptions;
use crate::runs::settings::{ELECTION_TIMEOUT, Settings};

/// The speed of disks and network.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// The time of a sync.
    pub sync: Span,
    /// The round-trip time between two nodes.
    pub round_trip: Span,
}

/// Requests that arrive at random times, each on an idle connection.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The node that gets them.
    pub node: usize,
    /// Their average number in a second.
    pub rate: u64,
    /// How many of 1,000 are SET. The others are GET.
    pub writes: u64,
    /// For how long they arrive.
    pub duration: Span,
}

/// The result of a load.
#[derive(Debug, Default)]
pub struct Latencies {
    /// The times of GET, sorted.
    pub reads: Vec<Span>,
    /// The times of SET, sorted.
    pub writes: Vec<Span>,
    /// The number of messages between the consensus cores.
    pub messages: u64,
}

/// A cluster without faults. Its functions panic if an invariant is violated or a request fails.
pub struct TimedCluster {
    world: World,
}

fn like_server(settings: &mut Settings) {
    settings.config = Config {
        election_timeout: ELECTION_TIMEOUT,
        replication: Replication::All { batch_interval: Span::milliseconds(5) },
        inflight_max: 256,
        transport: Transport::Stream,
        ..Config::new(NodeId(0), settings.config.voters.clone())
    };
    (settings.network.delay_min, settings.network.delay, settings.turn_delay) = (Span(0), Span(0), Span(0));
    (settings.disk.step, settings.snapshot_bytes, settings.log_requests_max) =
        (Span(0), 1 << 30, LOG_REQUESTS_MAX);
    (settings.options.segment_bytes, settings.options.batch_bytes) = (1 << 16, 1 << 14);
    (settings.clients.has_users, settings.memory_limit) = (false, MemoryLimit::default());
    settings.request_timeout = ELECTION_TIMEOUT.times(7);
}

impl TimedCluster {
    /// A cluster that node 0 leads.
    pub fn start(profile: Profile) -> TimedCluster {
        TimedCluster::with_settings(profile, like_server)
    }

    /// The same with read leases on all nodes.
    pub fn start_with_leases(profile: Profile) -> TimedCluster {
        TimedCluster::with_settings(profile, |settings| {
            like_server(settings);
            (settings.config.reads, settings.holders) = (ReadMode::Lease, u64::MAX);
        })
    }

    /// The same with a snapshot after this many bytes of log. Each of its steps stalls the disk for `step`.
    pub fn start_with_snapshots(profile: Profile, bytes: u64, step: Span) -> TimedCluster {
        let mut cluster = TimedCluster::with_settings(profile, |settings| {
            like_server(settings);
            settings.snapshot_bytes = bytes;
        });
        cluster.world.machines.iter_mut().for_each(|machine| machine.exact_snapshot_step = Some(step));
        cluster
    }

    fn with_settings(profile: Profile, adjust: impl Fn(&mut Settings)) -> TimedCluster {
        let options = RunOptions { nodes: Some(3), faults: Some(Vec::new()), ..RunOptions::default() };
        let mut cluster = TimedCluster { world: World::adjusted(&options, Trace::new(None), adjust) };
        for at in 0..3 {
            cluster.set_disk(at, profile.sync, Span(0));
            cluster
                .world
                .network
                .latencies
                .extend((0..3).map(|to| ((at, to), profile.round_trip.divided(2))));
        }
        while cluster.step(Instant(0) + ELECTION_TIMEOUT.times(5)) {}
        assert_eq!(cluster.term_and_leader(), Some((1, 0)));
        cluster
    }

    /// Sets the time of a node's syncs, and lets its disk stall from now on for the time `stall`.
    pub fn set_disk(&mut self, node: usize, sync: Span, stall: Span) {
        self.world.machines[node].exact_disk = Some((sync, self.world.now + stall));
    }

    /// The term and the leader, if all nodes agree on them.
    pub fn term_and_leader(&self) -> Option<(u64, u16)> {
        self.world.leader_of(&[0, 1, 2]).map(|(term, leader)| (term.0, leader.0))
    }

    /// How many snapshots the nodes have completed.
    pub fn snapshots_taken(&self) -> u64 {
        self.world.sometimes.snapshots_taken
    }

    fn step(&mut self, end: Instant) -> bool {
        self.world.step(end).unwrap_or_else(|violation| panic!("{violation}"))
    }

    /// Sends requests, and waits for their replies.
    pub fn run(&mut self, load: Load) -> Latencies {
        /// A request can arrive once in this time.
        const TICK: Span = Span(10);
        let (mut prng, mut result, end) =
            (Prng::new(1), Latencies::default(), self.world.now + load.duration);
        let (mut idle, mut waiting) = (Vec::new(), BTreeMap::<WireId, (Instant, bool)>::new());
        self.world.idle_traffic = Some(IdleTraffic { nodes: vec![0, 1, 2], ..IdleTraffic::default() });
        while self.world.now < end || !waiting.is_empty() {
            if self.world.now < end && prng.below(1_000_000 / TICK.0) < load.rate {
                let wire = idle.pop().unwrap_or_else(|| self.world.open(End::ShardClient, load.node));
                let is_write = prng.chance(load.writes);
                self.world.send_to_node(wire, if is_write { b"SET key value\r\n" } else { b"GET key\r\n" });
                waiting.insert(wire, (self.world.now, is_write));
            }
            let next = self.world.now + TICK;
            while self.step(next) {
                for event in self.world.outside.drain(..) {
                    let OutsideEvent::ToClient(wire, reply) = event else { continue };
                    assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
                    let (sent, is_write) = waiting.remove(&wire).expect("a reply has a request");
                    if is_write { &mut result.writes } else { &mut result.reads }.push(self.world.now - sent);
                    idle.push(wire);
                }
            }
        }
        result.messages = self.world.idle_traffic.take().map_or(0, |traffic| traffic.messages);
        result.reads.sort_unstable();
        result.writes.sort_unstable();
        result
    }
}
