//! Clients of a follower do not notice that leaders crash or freeze: they get no error, and each of their
//! commands takes effect once.
//!
//! `FAILURES=50 cargo test --release --test nodes hidden_failover -- --nocapture` has 50 crashes and 50
//! freezes with the default election timeout. It also prints and checks the median pauses.

use std::io::{BufReader, Read, Write};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use quorate_wire::protobuf::Value;

use crate::client::{Reply, command, read_reply};
use crate::etcd::grpc_client::{GrpcConnection, encode, list, number};
use crate::nodes::{Nodes, free_port, wait_until};

const CLIENTS: usize = 20;

/// The node of the clients. It never fails.
const SURVIVOR: u16 = 3;

/// The number of crashes, which is also that of freezes, if this is a measurement.
fn measured_failures() -> Option<usize> {
    std::env::var("FAILURES").ok().map(|count| count.parse().expect("FAILURES is a number"))
}

/// In milliseconds. Beside other tests, the default would leave too little time for an election.
pub(crate) fn election_timeout() -> u32 {
    if measured_failures().is_some() { 1_000 } else { 4_000 }
}

/// A client of one counter.
pub(crate) trait Counting: Send {
    /// Increments the counter once or several times, in one of several ways. Returns the new values.
    fn increment(&mut self, way: usize) -> Vec<i64>;

    fn read(&mut self) -> i64;
}

/// A Redis connection. Panics at an error reply.
pub(crate) struct Redis<S>(pub(crate) BufReader<S>);

impl<S: Read + Write> Redis<S> {
    fn pipeline(&mut self, commands: &[&[&str]]) -> Vec<Reply> {
        let bytes: Vec<u8> = commands.iter().flat_map(|words| command(words)).collect();
        self.0.get_mut().write_all(&bytes).expect("the node reads");
        let replies: Vec<Reply> =
            commands.iter().map(|_| read_reply(&mut self.0).expect("a reply")).collect();
        assert!(!replies.iter().any(|reply| reply.is_error("")), "{commands:?}: {replies:?}");
        replies
    }
}

/// The integers in replies, also in those of a transaction.
fn integers(replies: &[Reply]) -> Vec<i64> {
    let of_reply = |reply: &Reply| match reply {
        Reply::Integer(number) => vec![*number],
        Reply::Array(replies) => integers(replies),
        _ => Vec::new(),
    };
    replies.iter().flat_map(of_reply).collect()
}

impl<S: Read + Write + Send> Counting for Redis<S> {
    fn increment(&mut self, way: usize) -> Vec<i64> {
        const INCR: &[&str] = &["INCR", "counter"];
        integers(&match way % 5 {
            0 => self.pipeline(&[INCR]),
            1 => self.pipeline(&[INCR, &["GET", "counter"], INCR, INCR]),
            2 => self.pipeline(&[&["MULTI"], INCR, INCR, &["EXEC"]]),
            3 => self.pipeline(&[&["EVAL", "return redis.call('incr', KEYS[1])", "1", "counter"]]),
            _ => {
                // If one of these commands is lost or repeated, the list has no element or two.
                let key = &format!("list{way}");
                assert_eq!(self.pipeline(&[&["RPUSH", key, "a", "b"]]), [Reply::Integer(2)]);
                let taken = self.pipeline(&[&["BLPOP", key, "30"], &["LPOP", key]]);
                assert_eq!(taken, [Reply::Array(vec![Reply::bulk(key), Reply::bulk("a")]), Reply::bulk("b")]);
                self.pipeline(&[INCR])
            }
        })
    }

    fn read(&mut self) -> i64 {
        match &self.pipeline(&[&["GET", "counter"]])[0] {
            Reply::Bulk(digits) => String::from_utf8_lossy(digits).parse().expect("a number"),
            other => panic!("{other:?}"),
        }
    }
}

/// The counter is the version of a key.
impl Counting for GrpcConnection {
    fn increment(&mut self, _: usize) -> Vec<i64> {
        let with_previous = [(1, Value::Bytes(b"counter")), (2, Value::Bytes(b"x")), (4, Value::Number(1))];
        vec![version(&self.call("/etcdserverpb.KV/Put", &with_previous)) + 1]
    }

    fn read(&mut self) -> i64 {
        version(&self.call("/etcdserverpb.KV/Range", &[(1, Value::Bytes(b"counter"))]))
    }
}

/// The version of the key in a response; 0 without a key.
fn version(response: &[u8]) -> i64 {
    list(response, 2).first().map_or(0, |key| number(key, 4).cast_signed())
}

/// What the clients share.
#[derive(Default)]
struct Progress {
    is_over: AtomicBool,
    /// The highest value that was acknowledged.
    highest: AtomicI64,
    /// The longest round since this was reset, in microseconds.
    longest: AtomicU64,
    rounds: [AtomicU64; CLIENTS],
}

/// Ends the clients, also if the test fails.
struct EndOfClients<'a>(&'a Progress);

impl Drop for EndOfClients<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

impl Progress {
    /// Increments and reads until the end. Returns all values that the increments have returned.
    fn count(&self, number: usize, mut client: impl Counting) -> Vec<i64> {
        let _end = EndOfClients(self);
        let mut values = Vec::new();
        while !self.is_over.load(SeqCst) {
            let start = Instant::now();
            values.extend(client.increment(number));
            let acknowledged = self.highest.fetch_max(*values.last().expect("a value"), SeqCst);
            let read = client.read();
            assert!(read >= acknowledged, "read {read} after {acknowledged} was acknowledged");
            self.longest.fetch_max(start.elapsed().as_micros().try_into().expect("it is short"), SeqCst);
            self.rounds[number].fetch_add(1, SeqCst);
            thread::sleep(Duration::from_millis(2));
        }
        values
    }

    /// Waits until each client has begun and ended a round. Returns the longest round since the last call, in
    /// election timeouts.
    fn await_round(&self) -> f64 {
        for (rounds, before) in self.rounds.iter().zip(self.rounds.each_ref().map(|it| it.load(SeqCst))) {
            wait_until("a client continues", || {
                assert!(!self.is_over.load(SeqCst), "a client has failed");
                rounds.load(SeqCst) >= before + 2
            });
        }
        self.longest.swap(0, SeqCst) as f64 / 1_000.0 / f64::from(election_timeout())
    }
}

/// A new cluster begins with an earlier version, in which a node cannot find its writes in the log.
fn await_version(nodes: &Nodes) {
    wait_until("the version is active", || nodes.info(SURVIVOR, "cluster_version") != "3");
}

/// Makes another node than the survivor the leader, and returns it.
fn leader_elsewhere(nodes: &Nodes) -> u16 {
    await_version(nodes);
    wait_until("another node leads", || {
        if nodes.leader() == SURVIVOR {
            nodes.client(SURVIVOR).run_once(&["RAFT.TRANSFER"]);
        }
        nodes.leader() != SURVIVOR
    });
    nodes.leader()
}

/// Lets leaders crash and freeze in turn, while clients of the survivor count. Returns the median pauses
/// after crashes and after freezes, in election timeouts.
fn count_during_failures<C: Counting>(
    nodes: &mut Nodes,
    restart: impl Fn(&mut Nodes, u16),
    connect: impl Fn(&Nodes, u16) -> C,
) -> [f64; 2] {
    let progress = &Progress::default();
    let mut pauses = [Vec::new(), Vec::new()];
    let mut values: Vec<i64> = thread::scope(|scope| {
        let end = EndOfClients(progress);
        let start = |number| {
            let client = connect(nodes, SURVIVOR);
            scope.spawn(move || progress.count(number, client))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        for is_freeze in [false, true].repeat(measured_failures().unwrap_or(1)) {
            let leader = leader_elsewhere(nodes);
            progress.await_round();
            if is_freeze {
                nodes.signal(leader, "STOP");
            } else {
                nodes.kill(leader);
            }
            pauses[usize::from(is_freeze)].push(progress.await_round());
            if is_freeze {
                nodes.signal(leader, "CONT");
            } else {
                restart(nodes, leader);
            }
            wait_until("the node has caught up", || {
                nodes.client(leader).run_once(&["SET", "a", "b"]) == Reply::ok()
            });
        }
        drop(end);
        clients.into_iter().flat_map(|client| client.join().expect("the client has no error")).collect()
    });
    values.sort_unstable();
    let last = connect(nodes, SURVIVOR).read();
    assert!(values.iter().copied().eq(1..=last), "{} increments, but the counter is {last}", values.len());
    let medians = pauses.map(|mut pauses| {
        pauses.sort_by(f64::total_cmp);
        pauses[pauses.len() / 2]
    });
    println!("{:?}: {last} increments, median pauses {medians:.3?}", thread::current().name());
    medians
}

/// The same for nodes without leases, whose pauses are short.
pub(crate) fn check_failovers<C: Counting>(
    nodes: &mut Nodes,
    restart: impl Fn(&mut Nodes, u16),
    connect: impl Fn(&Nodes, u16) -> C,
) {
    let [after_crash, after_freeze] = count_during_failures(nodes, restart, connect);
    assert!(measured_failures().is_none() || after_crash <= 0.1 && after_freeze <= 1.15);
}

fn cluster(size: u16) -> Nodes {
    Nodes::new("hidden-failover", size).with_election_timeout(election_timeout())
}

/// Three nodes, of which the survivor has this etcd port.
fn with_etcd_port(port: u16, election_timeout: u32) -> Nodes {
    let mut nodes = cluster(3).with_election_timeout(election_timeout);
    nodes.start(SURVIVOR, &["--etcd", &format!("tcp:127.0.0.1:{port}")]);
    (1..SURVIVOR).for_each(|id| nodes.start(id, &[]));
    (1..=SURVIVOR).for_each(|id| nodes.await_ready(id));
    await_version(&nodes);
    nodes
}

fn redis(nodes: &Nodes, id: u16) -> impl Counting + use<> {
    Redis(BufReader::new(nodes.client(id).stream().try_clone().expect("a socket")))
}

#[test]
fn three_nodes() {
    check_failovers(&mut cluster(3).started(), Nodes::restart, redis);
}

#[test]
fn five_nodes() {
    check_failovers(&mut cluster(5).started(), Nodes::restart, redis);
}

#[test]
fn with_leases() {
    count_during_failures(&mut cluster(3).with(&["--leases"]).started(), Nodes::restart, redis);
}

#[test]
fn through_grpc() {
    let port = free_port();
    let mut nodes = with_etcd_port(port, election_timeout());
    check_failovers(&mut nodes, Nodes::restart, |_, _| GrpcConnection::open(port));
}

#[test]
fn each_message_is_published_once() {
    let mut nodes = cluster(3).started();
    let leader = leader_elsewhere(&nodes);
    let (mut subscriber, mut publisher) = (nodes.client(SURVIVOR), nodes.client(SURVIVOR));
    subscriber.run_once(&["SUBSCRIBE", "news"]);
    nodes.signal(leader, "STOP");
    publisher.send(&command(&["PUBLISH", "news", "first"])).expect("the node reads");
    nodes.kill(leader);
    assert_eq!(publisher.read_reply().expect("a reply"), Reply::Integer(1));
    assert_eq!(publisher.run_once(&["PUBLISH", "news", "second"]), Reply::Integer(1));
    for text in ["first", "second"] {
        let message = ["message", "news", text].map(Reply::bulk).to_vec();
        assert_eq!(subscriber.read_reply().expect("a message"), Reply::Array(message));
    }
}

#[test]
fn thousands_of_clients_wait_for_an_election() {
    let limits = std::fs::read_to_string("/proc/self/limits").expect("this is Linux");
    let files =
        limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    if files.and_then(|files| files.parse().ok()).is_none_or(|files: u64| files < 10_000) {
        return eprintln!("skipped: this test needs ulimit -n 10000");
    }
    let mut nodes = cluster(3).started();
    let leader = leader_elsewhere(&nodes);
    let mut clients: Vec<_> = (0..3_000).map(|_| nodes.client(SURVIVOR)).collect();
    nodes.signal(leader, "STOP");
    for client in &mut clients {
        client.send(&command(&["INCR", "counter"])).expect("the node reads");
    }
    nodes.kill(leader);
    let replies: Vec<Reply> =
        clients.iter_mut().map(|client| client.read_reply().expect("a reply")).collect();
    let mut values = integers(&replies);
    values.sort_unstable();
    assert!(values.iter().copied().eq((1..).take(clients.len())), "{:?}", replies.last());
}

/// Libraries look for another node only when their connection or stream ends.
#[test]
fn clients_leave_a_leader_that_is_cut_off() {
    let port = free_port();
    let mut nodes = with_etcd_port(port, 1_000);
    wait_until("the survivor leads", || {
        nodes.client(SURVIVOR).run_once(&["RAFT.TRANSFER", &SURVIVOR.to_string()]);
        nodes.leader() == SURVIVOR
    });
    let (mut client, mut watcher) = (nodes.client(SURVIVOR), GrpcConnection::open(port));
    assert_eq!(client.run(&["SET", "a", "b"]), Reply::ok());
    let create = encode(&[(1, Value::Bytes(&encode(&[(1, Value::Bytes(b"key"))])))]);
    let watch = watcher.begin("/etcdserverpb.Watch/Watch", &[create]);
    watcher.message(watch);
    (1..SURVIVOR).for_each(|id| nodes.signal(id, "STOP"));
    let start = Instant::now();
    assert!(watcher.await_end(watch).contains("no connection to the others"));
    assert!(start.elapsed() < Duration::from_secs(15), "blocked clients wait for 30 s, but watches do not");
    assert!(client.request(&["SET", "a", "c"]).is_err());
    // A client that has found no other node learns why it is not served.
    assert!(nodes.client(SURVIVOR).run_once(&["GET", "a"]).is_error("CLUSTERDOWN"));
    (1..SURVIVOR).for_each(|id| nodes.signal(id, "CONT"));
    assert_eq!(nodes.client(SURVIVOR).run(&["GET", "a"]), Reply::bulk("b"));
}

#[test]
fn clients_leave_a_node_that_hears_the_leader_but_cannot_connect_to_it() {
    let mut nodes = cluster(3).with_election_timeout(2_000).started();
    let leader = leader_elsewhere(&nodes);
    nodes.kill(SURVIVOR);
    std::fs::remove_file(nodes.folder.join(format!("p{leader}"))).expect("the leader listens there");
    nodes.start(SURVIVOR, &[]);
    let mut client = nodes.client(SURVIVOR);
    wait_until("the connection is closed", || client.request(&["GET", "a"]).is_err());
    assert_eq!(nodes.info(SURVIVOR, "leader"), leader.to_string());
}
