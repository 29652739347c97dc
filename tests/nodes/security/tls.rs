//! Nodes and clients with TLS, and everything that can be wrong with it.

use std::fs;
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_client::{Reply, read_reply};
use quorate_net::{TlsFiles, TlsStream};
use quorate_test_support::certificates;

use crate::client::command;
use crate::consensus::hidden_failover::{Redis, check_failovers, election_timeout};
use crate::nodes::{Nodes, TIMEOUT, wait_until};
use certificates::{Authority, Identity, Purpose};

/// Nodes with TLS between them, each also for clients with and without TLS.
struct Cluster {
    nodes: Nodes,
    authority: Authority,
    /// The certificate of a client.
    client: Identity,
    /// The first three parts of the nodes' IP addresses, which only this test uses.
    network: String,
}

pub(crate) type TlsClient = BufReader<TlsStream<TcpStream>>;

impl Cluster {
    /// `number` distinguishes the tests in this file.
    fn new(name: &str, number: u8, size: u16) -> Cluster {
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let network = format!("127.{}.{low}", 64 + 8 * (high % 16) + number);
        let of_nodes = network.clone();
        let nodes =
            Nodes::new(name, size).with_peer_addresses(move |id| format!("tls:{of_nodes}.{id}:16379"));
        let nodes = nodes.with_long_timeouts();
        let authority = Authority::new(&nodes.folder, "ca");
        let client = authority.issue("client", &[], Purpose::Client);
        let cluster = Cluster { nodes, authority, client, network };
        (1..=size).for_each(|id| cluster.issue(id));
        cluster
    }

    fn host(&self, id: u16) -> String {
        format!("{}.{id}", self.network)
    }

    /// A new certificate for a node.
    fn issue(&self, id: u16) {
        let identity =
            self.authority.issue(&format!("new{id}"), &[&self.host(id), "localhost"], Purpose::Node);
        // Renamed, so that the node never reads half of them.
        let file = |name: &str| self.nodes.folder.join(name);
        fs::set_permissions(&identity.key, fs::Permissions::from_mode(0o600)).expect("created by this test");
        fs::rename(&identity.key, file(&format!("node{id}.key"))).expect("created by this test");
        fs::rename(&identity.certificate, file(&format!("node{id}.crt"))).expect("created by this test");
    }

    fn start(&mut self, id: u16, more: &[&str]) {
        self.start_by(Nodes::start, id, more);
    }

    /// Starts a node that is not a member yet.
    fn join(&mut self, id: u16) {
        self.start_by(Nodes::start_with_options, id, &["--join"]);
    }

    fn start_by(&mut self, start: fn(&mut Nodes, u16, &[&str]), id: u16, more: &[&str]) {
        let host = self.host(id);
        start_with_tls(&mut self.nodes, start, &host, id, more);
    }

    fn started(mut self) -> Cluster {
        (1..=self.nodes.size).for_each(|id| self.start(id, &[]));
        (1..=self.nodes.size).for_each(|id| self.nodes.await_ready(id));
        self
    }

    /// Node 1 has no I/O threads, and the others have four.
    fn started_with_some_io_threads(mut self) -> Cluster {
        for id in 1..=self.nodes.size {
            self.start(id, &["--io-threads", if id == 1 { "0" } else { "4" }]);
        }
        (1..=self.nodes.size).for_each(|id| self.nodes.await_ready(id));
        self
    }

    fn connect(&self, id: u16, identity: Option<&Identity>, ca: &str) -> io::Result<TlsClient> {
        connect(&self.host(id), 6379, identity, &self.authority.certificate(ca))
    }

    fn client(&self, id: u16) -> TlsClient {
        self.connect(id, Some(&self.client), "ca").expect("the node accepts this client")
    }

    fn plain(&self, id: u16, port: u16) -> TcpStream {
        let stream = TcpStream::connect((self.host(id), port)).expect("the node listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream
    }
}

fn start_with_tls(
    nodes: &mut Nodes,
    start: fn(&mut Nodes, u16, &[&str]),
    host: &str,
    id: u16,
    more: &[&str],
) {
    let (certificate, key) = (format!("node{id}.crt"), format!("node{id}.key"));
    let (tls, plain) = (format!("tls:{host}:6379"), format!("tcp:{host}:6380"));
    let words = ["--client", &tls, "--client", &plain, "--tls-cert", &certificate, "--tls-key", &key];
    start(nodes, id, &[&words[..], &["--tls-ca", "ca.crt"], more].concat());
}

pub(crate) fn connect(
    host: &str,
    port: u16,
    identity: Option<&Identity>,
    ca: &Path,
) -> io::Result<TlsClient> {
    let mut files = TlsFiles { ca: ca.to_owned(), ..TlsFiles::default() };
    if let Some(Identity { certificate, key }) = identity {
        (files.certificate, files.key) = (certificate.clone(), key.clone());
    }
    let stream = TcpStream::connect((host, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_nodelay(true)?;
    let mut stream = files.connector().expect("the files are good").connect(stream, host)?;
    assert!(stream.handshake()?, "the stream blocks until the handshake is complete");
    Ok(BufReader::new(stream))
}

fn ask(client: &mut TlsClient, words: &[&str]) -> io::Result<Reply> {
    client.get_mut().write_all(&command(words))?;
    read_reply(client)
}

fn text(text: &str) -> Reply {
    Reply::Bulk(text.as_bytes().to_vec())
}

fn ok() -> Reply {
    Reply::Status(b"OK".to_vec())
}

/// The number of lines of a node's log with this part.
fn lines(nodes: &Nodes, id: u16, part: &str) -> usize {
    nodes.log(id).lines().filter(|line| line.contains(part)).count()
}

#[test]
fn clients_and_nodes_work_over_tls() {
    let cluster = Cluster::new("tls-cluster", 0, 3).started_with_some_io_threads();
    let long = "x".repeat(1_000_000);
    for id in 1..=3 {
        let mut client = cluster.client(id);
        let key = format!("key{id}");
        assert_eq!(ask(&mut client, &["SET", &key, &long]).expect("a reply"), ok());
        assert_eq!(ask(&mut client, &["SET", "short", &key]).expect("a reply"), ok());
        let mut other = cluster.client(id % 3 + 1);
        assert_eq!(ask(&mut other, &["GET", "short"]).expect("a reply"), text(&key));
        assert_eq!(ask(&mut other, &["GET", &key]).expect("a reply"), text(&long));
        let pipeline: Vec<u8> = (0..1_000).flat_map(|_| command(&["GET", "short"])).collect();
        client.get_mut().write_all(&pipeline).expect("the node reads");
        (0..1_000).for_each(|_| assert_eq!(read_reply(&mut client).expect("a reply"), text(&key)));
        let expiry = cluster.nodes.info(id, "tls_certificate_expires_in_seconds");
        assert!(expiry.parse::<u64>().expect("a number") > 1_000_000_000);
        assert!(cluster.nodes.info(id, &format!("member{id}")).contains("tls:"), "the nodes use TLS");
    }
    let Ok(version) = Command::new("redis-cli").arg("--version").output() else {
        return println!("skipped: redis-cli is not installed");
    };
    assert!(version.status.success());
    let output = Command::new("redis-cli")
        .args(["-h", &cluster.host(1), "-p", "6379", "--tls", "--cacert", "ca.crt"])
        .args(["--cert", "client.crt", "--key", "client.key", "GET", "short"])
        .current_dir(&cluster.nodes.folder)
        .output()
        .expect("redis-cli runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "key3\n");
}

#[test]
fn clients_learn_the_address_that_fits_their_connection() {
    let cluster = Cluster::new("tls-addresses", 10, 3).started();
    let leader = cluster.host(cluster.nodes.leader());
    let question = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "quorate"];
    for id in 1..=3 {
        let mut with_tls = cluster.client(id);
        let mut without = BufReader::new(cluster.plain(id, 6380));
        wait_until("both kinds of clients learn their address", || {
            without.get_mut().write_all(&command(&question)).expect("the node reads");
            let found = [read_reply(&mut without), ask(&mut with_tls, &question)].map(Result::ok);
            found == ["6380", "6379"].map(|port| Some(Reply::Array(vec![text(&leader), text(port)])))
        });
        let slots = ask(&mut with_tls, &["CLUSTER", "SLOTS"]).expect("a reply");
        assert!(!format!("{slots:?}").contains("6380"), "{slots:?}");
    }
}

#[test]
fn clients_that_are_rejected_get_an_error_and_do_not_affect_others() {
    let cluster = Cluster::new("tls-clients", 1, 1).started();
    let stranger = Authority::new(&cluster.nodes.folder, "stranger");
    let foreign = stranger.issue("foreign", &[], Purpose::Client);
    let expired = cluster.authority.issue("expired", &[], Purpose::ExpiredNode);
    let mut witness = cluster.client(1);
    let mut says = |client: &mut dyn FnMut() -> String, error: &str, line: &str| {
        for _ in 0..10 {
            let found = client();
            assert!(found.contains(error), "{found:?} instead of {error:?}");
            assert_eq!(ask(&mut witness, &["SET", "k", "v"]).expect("a reply"), ok());
        }
        cluster.nodes.await_log(1, line);
        // Repetitions are counted for 10 s, and more than three lines would need a very slow machine.
        assert!(lines(&cluster.nodes, 1, line) <= 3, "{}", cluster.nodes.log(1));
    };
    let refusal = |identity: Option<&Identity>, ca: &str| {
        let asked = cluster.connect(1, identity, ca).and_then(|mut client| ask(&mut client, &["PING"]));
        asked.expect_err("the node refuses this client").to_string()
    };
    says(
        &mut || refusal(None, "ca"),
        "it requires a certificate",
        "has sent no certificate, but one is required",
    );
    says(
        &mut || refusal(Some(&foreign), "ca"),
        "it does not trust the CA",
        "is not signed by a CA in tls-ca",
    );
    says(
        &mut || refusal(Some(&expired), "ca"),
        "certificate of this side has expired",
        "other side has expired",
    );
    says(
        &mut || refusal(None, "stranger"),
        "is not signed by a CA in tls-ca",
        "it does not trust the CA of this",
    );
    let plain = |port: u16, bytes: &[u8]| {
        let mut stream = cluster.plain(1, port);
        stream.write_all(bytes).expect("the node reads");
        let mut reply = String::new();
        match stream.read_to_string(&mut reply) {
            Err(error) if error.kind() != ErrorKind::ConnectionReset => panic!("{error}"),
            _ => reply,
        }
    };
    let ping = command(&["PING"]);
    says(&mut || plain(6379, &ping), "-ERR this port requires TLS", "the other side does not use TLS");
    // The start of a handshake, which contains no end of a line.
    says(
        &mut || plain(6380, b"\x16\x03\x01\x02\x00\x01"),
        "",
        "the other side uses TLS, but this port does not",
    );
}

#[test]
fn the_certificate_of_a_client_does_not_open_the_port_for_nodes() {
    let cluster = Cluster::new("tls-peer-port", 2, 1).started();
    let ca = cluster.authority.certificate("ca");
    let refused = connect(&cluster.host(1), 16379, Some(&cluster.client), &ca)
        .and_then(|mut client| client.read(&mut [0]));
    let error = refused.expect_err("the node rejects a client certificate").to_string();
    assert!(error.contains("has refused the connection"), "{error}");
    cluster.nodes.await_log(1, "has an extended key usage that does not allow this connection");
    // Nor is there a way without a certificate, whatever the setting for clients is.
    let refused = connect(&cluster.host(1), 16379, None, &ca).and_then(|mut client| client.read(&mut [0]));
    let error = refused.expect_err("the node requires a certificate").to_string();
    assert!(error.contains("it requires a certificate"), "{error}");
}

#[test]
fn a_node_with_a_wrong_certificate_says_why_and_the_others_go_on() {
    let mut cluster = Cluster::new("tls-nodes", 3, 3);
    let file = |name: &str| cluster.nodes.folder.join(name);
    let wrong_name = cluster.authority.issue("wrong", &["elsewhere.example"], Purpose::Node);
    fs::copy(&wrong_name.certificate, file("node3.crt")).expect("created by this test");
    fs::copy(&wrong_name.key, file("node3.key")).expect("created by this test");
    // Only the first failed attempt to connect is logged, so node 3 has to listen before the others start.
    cluster.start(3, &["--bootstrap"]);
    cluster.nodes.await_log(3, "listening for other nodes");
    (1..=2).for_each(|id| cluster.start(id, &["--bootstrap"]));
    (1..=2).for_each(|id| cluster.nodes.await_ready(id));
    let mut client = cluster.client(1);
    assert_eq!(ask(&mut client, &["SET", "k", "v"]).expect("a reply"), ok());
    let host = cluster.host(3);
    cluster.nodes.await_log(1, &format!("is not valid for {host}, only for "));
    // With the right one it takes part, without a restart of the others.
    cluster.nodes.kill(3);
    cluster.issue(3);
    cluster.start(3, &[]);
    cluster.nodes.await_ready(3);
    assert_eq!(ask(&mut cluster.client(3), &["GET", "k"]).expect("a reply"), text("v"));
}

#[test]
fn a_node_that_waits_to_be_added_reads_a_new_certificate() {
    let mut cluster = Cluster::new("tls-join", 8, 1);
    cluster.start(1, &["--bootstrap"]);
    cluster.nodes.await_ready(1);
    let file = |name: &str| cluster.nodes.folder.join(name);
    let wrong = cluster.authority.issue("wrong", &["elsewhere.example"], Purpose::Node);
    fs::copy(&wrong.certificate, file("node2.crt")).expect("created by this test");
    fs::copy(&wrong.key, file("node2.key")).expect("created by this test");
    cluster.join(2);
    cluster.nodes.await_log(2, "waiting to be added to a cluster");
    let host = cluster.host(2);
    let add = ["RAFT.ADD", "2", &format!("tls:{host}:16379")];
    assert_eq!(ask(&mut cluster.client(1), &add).expect("a reply"), ok());
    cluster.nodes.await_log(1, &format!("is not valid for {host}, only for "));
    cluster.issue(2);
    cluster.nodes.await_ready(2);
}

#[test]
fn a_node_that_waits_to_be_added_counts_repeated_errors() {
    let mut cluster = Cluster::new("tls-errors", 9, 1);
    cluster.join(1);
    cluster.nodes.await_log(1, "waiting to be added to a cluster");
    for _ in 0..10 {
        let mut stream = cluster.plain(1, 16379);
        stream.write_all(&command(&["PING"])).expect("the node reads");
        // Wait until the node has closed the connection, which can be reported as an error.
        let _ = stream.read_to_end(&mut Vec::new());
    }
    let count = lines(&cluster.nodes, 1, "to the peer port: the other side does not use TLS");
    // Repetitions are counted for 10 s, and more than three lines would need a very slow machine.
    assert!((1..=3).contains(&count), "{}", cluster.nodes.log(1));
}

#[test]
fn a_node_does_not_start_with_files_that_it_cannot_use() {
    let mut cluster = Cluster::new("tls-start", 4, 1);
    let file = |name: &str| cluster.nodes.folder.join(name);
    let (key, other) = (file("node1.key"), file("client.key"));
    let good = fs::read(&key).expect("created by this test");
    let mut refused = |contents: Option<&[u8]>, part: &str| {
        match contents {
            Some(contents) => fs::write(&key, contents).expect("created by this test"),
            None => fs::remove_file(&key).expect("created by this test"),
        }
        cluster.start(1, &[]);
        let (code, said) = cluster.nodes.wait_for_exit(1);
        assert_eq!(code, Some(64), "{said}");
        assert!(said.contains(part) && !said.contains("PRIVATE"), "{said}");
    };
    refused(
        Some(&fs::read(other).expect("created by this test")),
        "does not belong to the first certificate in node1.crt",
    );
    refused(Some(b"nonsense"), "node1.key (tls-key) contains no private key in PEM format");
    refused(None, "cannot read node1.key (tls-key): No such file or directory");
    fs::write(&key, good).expect("created by this test");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).expect("created by this test");
    cluster.start(1, &[]);
    cluster.nodes.await_ready(1);
    cluster.nodes.await_log(1, "every user of this machine can read the private key node1.key");
    cluster.nodes.signal(1, "HUP");
    cluster.nodes.await_log(1, "reloaded the certificate node1.crt");
    cluster.client(1);
}

/// Ends the clients when it is dropped, also after a failed assertion.
struct EndOfTest<'a>(&'a AtomicBool);

impl Drop for EndOfTest<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Replaces the certificates of all nodes under load, `times` times.
fn reload(name: &str, number: u8, times: usize) {
    let cluster = Cluster::new(name, number, 3).started();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let end = EndOfTest(&is_over);
        let load = |id: u16, is_new_each_time: bool| {
            let (cluster, is_over) = (&cluster, &is_over);
            scope.spawn(move || {
                let (mut client, mut count) = (cluster.client(id), 0_u64);
                while !is_over.load(Ordering::SeqCst) {
                    if is_new_each_time {
                        client = cluster.client(id);
                    }
                    count += 1;
                    let (key, value) = (format!("{id}{is_new_each_time}"), count.to_string());
                    assert_eq!(ask(&mut client, &["SET", &key, &value]).expect("a reply"), ok());
                    assert_eq!(ask(&mut client, &["GET", &key]).expect("a reply"), text(&value));
                }
                count
            })
        };
        let clients: Vec<_> = (1..=3).flat_map(|id| [load(id, false), load(id, true)]).collect();
        let reloads = || (1..=3).map(|id| lines(&cluster.nodes, id, "reloaded the certificate")).min();
        for done in 1..=times {
            (1..=3).for_each(|id| cluster.issue(id));
            wait_until("all nodes use the new certificates", || reloads() >= Some(done));
        }
        // A broken file changes nothing.
        let certificate = cluster.nodes.folder.join("node1.crt");
        fs::write(&certificate, "nonsense").expect("created by this test");
        cluster.nodes.await_log(1, "keeping the old ones: node1.crt (tls-cert) contains no");
        cluster.client(1);
        // Nor does a certificate that the other nodes would reject.
        let stranger = Authority::new(&cluster.nodes.folder, "stranger");
        let foreign = stranger.issue("foreign", &[&cluster.host(1)], Purpose::Node);
        let moved = cluster.authority.issue("moved", &["127.0.0.99"], Purpose::Node);
        for (identity, reason) in [(foreign, "is not signed by a CA"), (moved, "is not valid for")] {
            fs::copy(&identity.key, cluster.nodes.folder.join("node1.key")).expect("created by this test");
            fs::copy(&identity.certificate, &certificate).expect("created by this test");
            cluster.nodes.await_log(1, &format!("keeping the old ones: node1.crt (tls-cert) {reason}"));
            cluster.client(1);
        }
        drop(end);
        let counts: Vec<u64> =
            clients.into_iter().map(|client| client.join().expect("no request failed")).collect();
        println!("{times} reloads, requests per client: {counts:?}");
        assert!(counts.iter().all(|count| *count > 10), "{counts:?}");
    });
    for id in 1..=3 {
        assert_eq!(lines(&cluster.nodes, id, "lost the connection"), 0, "{}", cluster.nodes.log(id));
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn certificates_change_under_load_without_a_failed_request() {
    reload("tls-reload", 5, 2);
}

#[test]
#[ignore = "takes minutes; docs/internals/testing.md has the command"]
fn certificates_change_a_hundred_times_without_a_failed_request() {
    reload("tls-reloads", 6, 100);
}

#[test]
fn a_thousand_half_open_connections_do_not_affect_other_clients() {
    let cluster = Cluster::new("tls-half-open", 7, 3).started();
    let leader = cluster.nodes.leader();
    let term = cluster.nodes.info(leader, "term");
    let mut client = cluster.client(leader);
    let half_open: Vec<TcpStream> = (0..1_000)
        .map(|number| {
            let mut stream = cluster.plain(leader, if number % 10 == 0 { 16379 } else { 6379 });
            // Some have begun a handshake.
            if number % 2 == 0 {
                let _ = stream.write_all(b"\x16\x03\x01\x02\x00\x01");
            }
            stream
        })
        .collect();
    for number in 0..200 {
        let value = number.to_string();
        assert_eq!(ask(&mut client, &["SET", "k", &value]).expect("a reply"), ok());
        assert_eq!(ask(&mut cluster.client(leader), &["GET", "k"]).expect("a reply"), text(&value));
    }
    // All of them are closed by the node, and the log has few lines about that.
    for mut stream in half_open {
        // Those that have begun a handshake get an alert.
        let ended = stream.read_to_end(&mut Vec::new());
        assert!(!ended.is_err_and(|error| error.kind() != ErrorKind::ConnectionReset));
    }
    assert!((1..=3).contains(&lines(&cluster.nodes, leader, "no TLS handshake within 5 s")));
    assert_eq!(cluster.nodes.info(leader, "term"), term, "there was no election");
    assert_eq!(cluster.nodes.leader(), leader);
}

#[test]
fn a_crashed_leader_is_replaced_at_once() {
    let mut cluster = Cluster::new("tls-crash", 11, 3).started();
    let (_, pause) = crate::consensus::failover::pause_after_crash(&mut cluster.nodes, 5_000);
    assert!(pause <= 0.5, "{pause}");
}

#[test]
fn hidden_failover() {
    let mut cluster = Cluster::new("tls-failover", 12, 3);
    cluster.nodes = cluster.nodes.with_election_timeout(election_timeout());
    let Cluster { mut nodes, authority, client, network } = cluster.started();
    let restart = |nodes: &mut Nodes, id| {
        start_with_tls(nodes, Nodes::start, &format!("{network}.{id}"), id, &[]);
        nodes.await_ready(id);
    };
    check_failovers(&mut nodes, restart, |_, id| {
        let connected =
            connect(&format!("{network}.{id}"), 6379, Some(&client), &authority.certificate("ca"));
        Redis(connected.expect("the node accepts this client"))
    });
}
