//! Crashes a whole node at every disk operation: log, snapshots and recovery together.
//!
//! There are two scripts with small segments and frequent snapshots. They include new segments, snapshots
//! that are created, received and installed, truncation and compaction. Each script is interrupted during
//! every disk operation. Then the process is killed, or power fails and none, some or all unsynced changes
//! survive. Then the node is started again; some of these starts are interrupted as well. Finally the node
//! must have everything that it has acknowledged, continue, and have the same store as a node that never
//! crashed.
//!
//! ```text
//! cargo test --test simulation crash_points                          every operation, some second crashes
//! cargo test --release --test simulation crash_points -- --ignored   every operation and every second crash
//! ```

mod alone;
mod follower;

use quorate_base::identity::{ClusterId, Incarnation};
use quorate_base::time::{Now, WallClock};
use quorate_node::recovery::StorageError;
use quorate_raft::{Config, Instant, NodeId, ReadMode, Recovered, Replication, Span, Transport};
use quorate_storage::disk::{SimDisk, Survival};
use quorate_storage::wal::{Identity, LogSizes, OpenError};
use quorate_store::SupportedVersions;
use quorate_test_support::replica;
use replica::{Node, NodeSettings};

/// A scenario with one node.
trait Scenario {
    /// What the node has acknowledged so far.
    type Acknowledged: Clone;

    /// The node before its first start.
    fn node(&self) -> Node;

    /// Runs the scenario until its end or the first disk failure.
    fn run(&self, node: &mut Node) -> Self::Acknowledged;

    /// Checks that a restarted node has everything that it has acknowledged.
    fn check(&self, recovered: &Recovered, acknowledged: &Self::Acknowledged, context: &str);

    /// Completes the scenario. Panics if the result differs from that without a crash.
    fn finish(&self, node: &mut Node, acknowledged: &Self::Acknowledged, context: &str);
}

/// How a process ends.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Killed,
    Nothing,
    Half,
    AllButOneByte,
    Everything,
    Random(u64),
}

const ENDINGS: [Ending; 7] = [
    Ending::Killed,
    Ending::Nothing,
    Ending::Half,
    Ending::AllButOneByte,
    Ending::Everything,
    Ending::Random(1),
    Ending::Random(2),
];

/// One of the two disks of a node.
#[derive(Clone, Copy, Debug)]
enum Which {
    Log,
    Snapshots,
}

fn disk(node: &Node, which: Which) -> &SimDisk {
    match which {
        Which::Log => &node.log_disk,
        Which::Snapshots => &node.snapshot_disk,
    }
}

/// Both disks are in the same machine.
fn end(node: &mut Node, ending: Ending, seed: u64) {
    node.process = None;
    for disk in [&node.log_disk, &node.snapshot_disk] {
        let pending = disk.pending_bytes();
        match ending {
            Ending::Killed => disk.restart(),
            Ending::Nothing => disk.cut_power(Survival::Nothing),
            Ending::Half => disk.cut_power(Survival::Prefix(pending / 2)),
            Ending::AllButOneByte => disk.cut_power(Survival::Prefix(pending.saturating_sub(1))),
            Ending::Everything => disk.cut_power(Survival::Prefix(pending)),
            Ending::Random(salt) => disk.cut_power(Survival::Random(seed ^ salt << 32)),
        }
    }
}

fn fork(node: &Node) -> Node {
    let mut other = Node::new(node.settings.clone());
    other.log_disk = node.log_disk.fork();
    other.snapshot_disk = node.snapshot_disk.fork();
    other
}

/// The number of crashes.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    operations: u64,
    first: u64,
    second: u64,
}

/// Interrupts a scenario at every `step`-th operation of both disks, and the recovery after it at every
/// `nested_step`-th operation.
fn crash_everywhere<P: Scenario>(scenario: &P, step: u64, nested_step: u64) -> Count {
    let mut complete = scenario.node();
    let all = scenario.run(&mut complete);
    complete.process = None;
    scenario.finish(&mut complete, &all, "no crash");
    let mut whole = scenario.node();
    scenario.run(&mut whole);
    let mut count = Count::default();
    for which in [Which::Log, Which::Snapshots] {
        let operations = disk(&whole, which).operations();
        count.operations += operations;
        for operation in (1..=operations).step_by(usize::try_from(step).expect("a small step")) {
            crash_at(scenario, which, operation, nested_step, &mut count);
        }
    }
    count
}

fn crash_at<P: Scenario>(scenario: &P, which: Which, operation: u64, nested_step: u64, count: &mut Count) {
    let mut node = scenario.node();
    disk(&node, which).stop_at(operation);
    let acknowledged = scenario.run(&mut node);
    for (number, ending) in ENDINGS.into_iter().enumerate() {
        let context = format!("{which:?} stopped at operation {operation}, {ending:?}");
        let mut crashed = fork(&node);
        end(&mut crashed, ending, operation);
        count.first += 1;
        let phase = operation * ENDINGS.len() as u64 + number as u64;
        count.second += crash_recovery(scenario, &crashed, &acknowledged, (phase, nested_step), &context);
        let recovered = open(&mut crashed, &context);
        scenario.check(&recovered, &acknowledged, &context);
        scenario.finish(&mut crashed, &acknowledged, &context);
    }
}

/// Interrupts the recovery of a node at some of its operations, and repeats it. Returns the number of
/// interruptions.
fn crash_recovery<P: Scenario>(
    scenario: &P,
    crashed: &Node,
    acknowledged: &P::Acknowledged,
    (phase, nested_step): (u64, u64),
    context: &str,
) -> u64 {
    let mut whole = fork(crashed);
    let before = [Which::Log, Which::Snapshots].map(|which| disk(&whole, which).operations());
    open(&mut whole, context);
    let mut count = 0;
    for (which, before) in [Which::Log, Which::Snapshots].into_iter().zip(before) {
        for operation in before + 1..=disk(&whole, which).operations() {
            if !(phase + operation).is_multiple_of(nested_step) {
                continue;
            }
            let context = format!("{context}, again at operation {operation} of {which:?}");
            let mut again = fork(crashed);
            disk(&again, which).stop_at(operation);
            drop(try_open(&mut again));
            end(&mut again, ENDINGS[usize::try_from(operation).unwrap() % ENDINGS.len()], operation);
            let recovered = open(&mut again, &context);
            scenario.check(&recovered, acknowledged, &context);
            scenario.finish(&mut again, acknowledged, &context);
            count += 1;
        }
    }
    count
}

/// Opens a node as an operator would: formats the directory if the crash happened before that.
fn try_open(node: &mut Node) -> Result<Recovered, StorageError> {
    match node.start(Instant(0), 1) {
        Err(StorageError::Log(OpenError::NotFound)) => {
            node.format().map_err(StorageError::Log)?;
            node.start(Instant(0), 1)
        }
        outcome => outcome,
    }
}

fn open(node: &mut Node, context: &str) -> Recovered {
    try_open(node).unwrap_or_else(|error| panic!("{context}: {error}"))
}

/// The settings of a node in a cluster of this size.
fn make(id: u16, voters: u16) -> NodeSettings {
    let identity = Identity { cluster: ClusterId(7), node: NodeId(id), incarnation: Incarnation(9) };
    let options =
        LogSizes { segment_bytes: 2_048, reserve_bytes: 160, batch_bytes: 512, index_interval_bytes: 200 };
    NodeSettings {
        config: config(id, voters),
        identity,
        options,
        snapshot_bytes: 700,
        chunk_bytes: 100,
        read_back_bytes: 300,
        versions: SupportedVersions::default(),
    }
}

fn config(id: u16, voters: u16) -> Config {
    Config {
        id: NodeId(id),
        voters: (1..=voters).map(NodeId).collect(),
        election_timeout: Span::milliseconds(1_000),
        initial_election_timeout: Span::milliseconds(100),
        heartbeat: Span::milliseconds(100),
        reply_timeout_min: Span::milliseconds(50),
        vote_retry_interval: Span::milliseconds(50),
        replication: Replication::All { batch_interval: Span(5_000) },
        reads: ReadMode::ReadIndex,
        next_leader_commit_delay: None,
        append_bytes_max: 1_000,
        inflight_max: 4,
        inflight_bytes_max: 1 << 20,
        transport: Transport::Stream,
        uncommitted_bytes_max: 1 << 20,
        cached_log_bytes_max: 200,
        write_timeout: Span::milliseconds(2_000),
    }
}

/// A time. The wall clock counts seconds from an arbitrary start.
fn at(milliseconds: u64, wall: u64) -> Now {
    Now { monotonic: Instant(milliseconds * 1_000), wall: WallClock(1_000_000 + wall) }
}

#[test]
fn a_single_node_survives_every_crash() {
    let count = crash_everywhere(&alone::Script::new(40), 1, 30);
    println!("alone: {count:?}");
    assert!(count.first + count.second > 2_000, "{count:?}");
}

#[test]
fn a_follower_survives_every_crash() {
    let count = crash_everywhere(&follower::Script::new(), 1, 30);
    println!("follower: {count:?}");
    assert!(count.first + count.second > 2_000, "{count:?}");
}

#[test]
#[ignore = "takes minutes; see the head of the file"]
fn nodes_survive_every_crash_and_every_crash_during_recovery() {
    let alone = crash_everywhere(&alone::Script::new(90), 1, 1);
    let follower = crash_everywhere(&follower::Script::new(), 1, 1);
    println!("alone: {alone:?}\nfollower: {follower:?}");
    assert!(alone.first + alone.second + follower.first + follower.second > 100_000);
}
