//! A member of the cluster that sends well-formed false messages (R27).
//!
//! Three nodes, of which one is a liar: its messages are altered on their way, so that single fields have
//! other values, and earlier messages are repeated. The other nodes may reject the liar, and they may become
//! unavailable, because Raft does not tolerate such members. But they must not stop, and their memory must
//! stay bounded.
//!
//! ```text
//! LYING_SEEDS=10000 cargo test --release --test hostile lying -- --ignored
//! ```

use std::collections::BTreeMap;

use quorate_base::codec;
use quorate_base::limits::{FRAME_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_base::time::{Now, WallClock};
use quorate_commands::ProcessInfo;
use quorate_net::Address;
use quorate_node::peers::{ClientAddresses, ClusterKey, PeerIdentities, PeerMessage, PeerSettings, Process};
use quorate_node::recovery::Storage;
use quorate_node::turn::{self, Step, Surroundings};
use quorate_node::{Action, ConnectionId, Node, Notice, Read, Received, Setup, SnapshotSchedule};
use quorate_raft::{Instant, NodeId, Span};
use quorate_sim::{DataDirectory, Workers};
use quorate_storage::node_files::MemberIdentity;
use quorate_store::{MemoryLimit, SupportedVersions, UnsupportedVersion};
use quorate_wire::frame::{Frames, append_frame};

use super::cluster::{CLUSTER, TINY, node_settings};
use super::mutator::Mutator;
use super::suite::number;
use super::weigh::weigh;

const NODES: usize = 3;

/// The duration of a run, and of one of its steps.
const STEPS: u64 = 600;
const STEP_MS: u64 = 10;

/// One message in this number is altered.
const ALTERED: usize = 8;

/// Memory of all three nodes together, in bytes. Without a liar they use about a tenth of that.
const MEMORY_MAX: u64 = 32 << 20;

/// A node with its connections.
struct Machine {
    node: Node,
    workers: Workers,
    client: ConnectionId,
    /// The other end of each connection: the machine and its name for the connection.
    ends: BTreeMap<ConnectionId, (usize, ConnectionId)>,
    /// What has arrived, and whether the other end was closed.
    input: BTreeMap<ConnectionId, (Vec<u8>, bool)>,
    /// What the node has sent in this turn.
    output: Vec<(ConnectionId, Vec<u8>)>,
    /// The connections to open or close after this turn.
    actions: Vec<Action>,
}

struct World {
    machines: Vec<Machine>,
    liar: usize,
    mutator: Mutator,
    /// Messages that the liar has sent, to be repeated.
    sent: Vec<Vec<u8>>,
    altered: u64,
    now: Now,
}

fn address(at: usize) -> Address {
    format!("unix:/{at}").parse().expect("an address")
}

fn machine(at: usize, now: Now, seed: u64) -> Machine {
    let settings = node_settings(u16::try_from(at + 1).expect("few nodes"), TINY);
    let directory = DataDirectory::new(settings);
    directory.format().expect("an empty disk");
    let Storage { recovered, store, writer, snapshots, .. } = directory.open().expect("a new log");
    let settings = &directory.settings;
    let (config, incarnation) = (settings.config.clone(), settings.identity.incarnation);
    let peers = PeerSettings {
        key: ClusterKey::new(CLUSTER, b""),
        cluster_name: "hostile".into(),
        client_addresses: ClientAddresses::default(),
        etcd_url: Box::default(),
        id: config.id,
        identities: PeerIdentities::new(config.id, incarnation, true, BTreeMap::new()),
        process: Process { number: seed, pid: 0 },
        addresses: config.voters.iter().zip(0..).map(|(id, at)| (*id, address(at))).collect(),
        election_timeout: config.election_timeout,
    };
    let mut node = Node::new(
        Setup {
            config,
            recovered,
            store,
            snapshots: SnapshotSchedule::new(settings.snapshot_bytes, 0, 0),
            log_bytes: 0,
            peers,
            clients_max: 10,
            value_bytes_max: VALUE_BYTES_MAX,
            memory_limit: MemoryLimit::default(),
            subscriber_bytes_max: VALUE_BYTES_MAX,
            request_timeout: Span::milliseconds(500),
            process: ProcessInfo::default,
            random: |bytes| bytes.fill(0),
            is_protected: true,
            first_password: None,
            resets_password: false,
            versions: SupportedVersions::default(),
            seed,
        },
        now,
    );
    let client = node.accept_client(now.monotonic, "", true);
    let workers = Workers::new(settings, writer, snapshots);
    let input = BTreeMap::from([(client, (Vec::new(), false))]);
    Machine { node, workers, client, ends: BTreeMap::new(), input, output: Vec::new(), actions: Vec::new() }
}

impl Machine {
    fn arrive(&mut self, connection: ConnectionId, bytes: &[u8]) {
        if let Some((input, _)) = self.input.get_mut(&connection) {
            input.extend_from_slice(bytes);
            self.node.mark_readable(connection);
        }
    }

    fn turn(&mut self, now: Now) {
        turn::run(self, now).expect("the liar cannot change the cluster version");
        self.workers.begin_log_work();
        for report in self.workers.work_on_log().expect("the disk works") {
            self.node.log_report(now, report);
        }
        // A snapshot that the liar has made up is rejected with an error of the snapshot worker.
        if let Some(report) = self.workers.work_on_snapshots().expect("the disk works") {
            self.node.snapshot_report(now, report);
        }
    }
}

impl Surroundings for Machine {
    type Error = UnsupportedVersion;

    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    fn read(&mut self, now: Now) -> Now {
        let mut reads = Vec::new();
        self.node.reads(now, &mut reads);
        for Read { connection, budget } in reads {
            let Some((input, has_ended)) = self.input.get_mut(&connection) else { continue };
            let bytes: Vec<u8> = input.drain(..budget.min(input.len())).collect();
            let received = match (input.is_empty(), *has_ended) {
                (false, _) => Received::More,
                (true, false) => Received::All,
                (true, true) => Received::End,
            };
            self.node.receive(connection, &bytes, received);
        }
        now
    }

    fn request_storage(&mut self, _: Step) -> Result<(), UnsupportedVersion> {
        self.workers.take(&mut self.node.storage);
        Ok(())
    }

    fn send(&mut self, _: Now) {
        let mut unsent = Vec::new();
        self.node.take_unsent(&mut unsent);
        for connection in unsent {
            let bytes = self.node.output(connection).to_vec();
            self.node.mark_sent(connection, bytes.len());
            self.output.push((connection, bytes));
        }
    }

    fn start_job(&mut self, job: quorate_node::Job) {
        panic!("no value is large enough for {job:?}");
    }

    fn store_identities(&mut self, _: &BTreeMap<NodeId, MemberIdentity>) -> Result<(), String> {
        Ok(())
    }

    fn carry_out(&mut self, _: Now, action: Action) {
        self.actions.push(action);
    }

    fn notify(&mut self, _: Notice) {}
}

impl World {
    fn new(seed: u64) -> World {
        let mut mutator = Mutator::new(seed);
        let now = Now { monotonic: Instant(1_000_000), wall: WallClock(1_700_000_000_000) };
        let machines = (0..NODES).map(|at| machine(at, now, mutator.prng.next_u64())).collect();
        World { machines, liar: mutator.below(NODES), mutator, sent: Vec::new(), altered: 0, now }
    }

    fn step(&mut self) {
        self.now.monotonic = self.now.monotonic + Span::milliseconds(STEP_MS);
        self.now.wall.0 += STEP_MS;
        for at in 0..NODES {
            let request = *self.mutator.pick(&[
                b"SET a 1\r\n".as_slice(),
                b"GET a\r\nINCR n\r\n",
                b"WATCH a\r\nMULTI\r\nGET a\r\nPING\r\nSET a 2\r\nEXEC\r\n",
                b"SET b x PX 50\r\nMGET a b\r\nSCAN 0\r\n",
            ]);
            let client = self.machines[at].client;
            self.machines[at].arrive(client, request);
            self.machines[at].turn(self.now);
            self.send(at);
            self.act(at);
        }
    }

    fn send(&mut self, at: usize) {
        for (connection, mut bytes) in std::mem::take(&mut self.machines[at].output) {
            let Some((to, other)) = self.machines[at].ends.get(&connection).copied() else { continue };
            if at == self.liar {
                bytes = self.alter(&bytes);
            }
            self.machines[to].arrive(other, &bytes);
        }
    }

    /// Alters some of the messages. They remain well-formed.
    fn alter(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut altered = Vec::new();
        for body in Frames::new(bytes, CLUSTER, FRAME_BYTES_MAX).map_while(Result::ok) {
            let mut body = body.to_vec();
            let is_handshake =
                matches!(codec::decode(&body), Ok(PeerMessage::Hello(_) | PeerMessage::Proof(_)));
            if !is_handshake && self.mutator.once_in(ALTERED) {
                body = self.lie(body);
                self.altered += 1;
            }
            if !is_handshake && self.sent.len() < 1_000 {
                self.sent.push(body.clone());
            }
            append_frame(&mut altered, CLUSTER, |buffer| buffer.extend_from_slice(&body));
        }
        altered
    }

    /// A message like this one, with other numbers in it, or an earlier message.
    fn lie(&mut self, body: Vec<u8>) -> Vec<u8> {
        if !self.sent.is_empty() && self.mutator.once_in(4) {
            return self.mutator.pick(&self.sent).clone();
        }
        for _ in 0..20 {
            let mut other = body.clone();
            self.mutator.put_number(&mut other);
            if other != body && codec::decode::<PeerMessage>(&other).is_ok() {
                return other;
            }
        }
        body
    }

    fn act(&mut self, at: usize) {
        for action in std::mem::take(&mut self.machines[at].actions) {
            match action {
                Action::Connect(connection, to) => {
                    let to = (0..NODES).find(|other| address(*other) == to).expect("all are known");
                    let other = self.machines[to].node.accept_peer();
                    self.machines[to].input.insert(other, (Vec::new(), false));
                    self.machines[to].ends.insert(other, (at, connection));
                    self.machines[at].input.insert(connection, (Vec::new(), false));
                    self.machines[at].ends.insert(connection, (to, other));
                    self.machines[at].node.connected(self.now, connection);
                }
                Action::EndOutput(_) => {}
                Action::Close(connection, last_bytes) => {
                    self.machines[at].input.remove(&connection);
                    let Some((to, other)) = self.machines[at].ends.remove(&connection) else { continue };
                    self.machines[to].arrive(other, &last_bytes);
                    if let Some((_, has_ended)) = self.machines[to].input.get_mut(&other) {
                        *has_ended = true;
                        self.machines[to].node.mark_readable(other);
                    }
                }
            }
        }
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_member_that_sends_false_messages_stops_no_node() {
    let (first, seeds) = (number("LYING_FIRST").unwrap_or(0), number("LYING_SEEDS").unwrap_or(100));
    let (mut altered, mut rejected) = (0, 0);
    for seed in first..first + seeds {
        println!("LYING_FIRST={seed}");
        let (world, weight) = weigh(|| {
            let mut world = World::new(seed);
            (0..STEPS).for_each(|_| world.step());
            world
        });
        assert!(weight.peak < MEMORY_MAX, "{} bytes", weight.peak);
        altered += world.altered;
        rejected += u64::from(world.machines[world.liar].ends.len() < 2 * (NODES - 1));
    }
    assert!(altered > 10 * seeds && rejected > 0, "{altered} messages altered, {rejected} liars rejected");
}
