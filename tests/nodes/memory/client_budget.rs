//! The clients of a small node stay within its memory budget, and a small client is served meanwhile.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use crate::client::{Client, Reply, command};
use crate::etcd::api as etcd;
use crate::helpers::figures;
use crate::nodes::{Nodes, TIMEOUT, wait_until};

const MIB: usize = 1 << 20;

fn start(nodes: Nodes, budget: &str, io_threads: &str) -> Nodes {
    nodes.with(&["--memory-budget", budget, "--io-threads", io_threads]).with_long_timeouts().started()
}

/// Watches the memory of a node while a small client uses it.
struct Observer {
    client: Client,
    process: u32,
    before: u64,
    highest: u64,
}

impl Observer {
    fn new(nodes: &mut Nodes, id: u16) -> Observer {
        let process = nodes.process(id);
        Observer { client: nodes.client(id), process, before: figures::allocated(process), highest: 0 }
    }

    /// Checks that a small request is served. Returns by how many MiB the memory has grown at most.
    fn check(&mut self) -> u64 {
        assert_eq!(self.client.run(&["SET", "small", "1"]), Reply::ok());
        self.highest = self.highest.max(figures::allocated(self.process));
        self.highest.saturating_sub(self.before) >> 20
    }

    /// Waits until the node has this many clients with more than 1 MiB of unsent output.
    fn await_unread(&mut self, count: usize) {
        wait_until("all clients have a reply", || {
            self.check();
            let Reply::Bulk(list) = self.client.run(&["CLIENT", "LIST"]) else { panic!("a list") };
            let list = String::from_utf8(list).expect("a text");
            let sizes = list.split(' ').filter_map(|field| field.strip_prefix("omem=")?.parse().ok());
            sizes.filter(|bytes: &usize| *bytes > MIB).count() == count
        });
    }
}

/// Opens connections that send these bytes and do not read yet.
fn slow_clients(nodes: &Nodes, id: u16, count: usize, request: &[u8]) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..count).map(|_| nodes.client(id)).collect();
    clients.iter_mut().for_each(|client| client.send(request).expect("the node reads"));
    clients
}

/// Forty copies would need 160 MiB.
fn read_one_value_slowly(nodes: &mut Nodes, id: u16, request: &[u8], replies: &[Reply]) {
    let mut observer = Observer::new(nodes, id);
    let mut clients = slow_clients(nodes, id, 40, request);
    observer.await_unread(clients.len());
    let grown = observer.check();
    assert!(grown < 80, "{grown} MiB");
    for client in clients.iter_mut().step_by(13) {
        assert!(replies.iter().all(|reply| client.read_reply().expect("a reply") == *reply));
    }
}

#[test]
fn slow_clients_share_one_copy_of_a_value() {
    let mut nodes = start(Nodes::new("budget-value", 3), "128m", "2");
    let (leader, followers) = nodes.roles();
    let value: String = (0..MIB / 2).map(|number| format!("{number:8}")).collect();
    assert_eq!(nodes.client(followers[0]).run(&["SET", "k", &value]), Reply::ok());
    let (get, replies) = (command(&["GET", "k"]), [Reply::bulk(&value), Reply::Integer(1)]);
    read_one_value_slowly(&mut nodes, leader, &[get.clone(), command(&["EXISTS", "k"])].concat(), &replies);
    read_one_value_slowly(&mut nodes, followers[0], &get, &replies[..1]);
    // With this policy, the leader executes the reads of all nodes.
    let eviction = ["CONFIG", "SET", "maxmemory", "40mb", "maxmemory-policy", "allkeys-lru"];
    assert_eq!(nodes.client(followers[1]).run(&eviction), Reply::ok());
    read_one_value_slowly(&mut nodes, followers[1], &get, &replies[..1]);
}

#[test]
fn large_replies_to_writes_are_shared_and_stay_in_order() {
    let mut nodes = start(Nodes::new("budget-writes", 1), "128m", "0");
    let value = "v".repeat(4 * MIB);
    assert_eq!(nodes.client(1).run(&["SET", "k", &value]), Reply::ok());
    let request = "MULTI\r\nSET a 1\r\nGET k\r\nECHO b\r\nEXEC\r\nCLIENT REPLY SKIP\r\nGET k\r\nGET a\r\n";
    let queued = || Reply::Status("QUEUED".into());
    let all = Reply::Array(vec![Reply::ok(), Reply::bulk(&value), Reply::bulk("b")]);
    let replies = [Reply::ok(), queued(), queued(), queued(), all, Reply::bulk("1")];
    read_one_value_slowly(&mut nodes, 1, request.as_bytes(), &replies);
}

#[test]
fn eight_clients_read_a_list_that_fits_only_once() {
    let mut nodes = start(Nodes::new("budget-list", 1), "96m", "0");
    let (mut client, element) = (nodes.client(1), "e".repeat(10_000));
    let push = [vec!["RPUSH", "list"], vec![&element; 100]].concat();
    (0..10).for_each(|_| assert_matches!(client.run(&push), Reply::Integer(_)));
    let mut observer = Observer::new(&mut nodes, 1);
    let mut clients = slow_clients(&nodes, 1, 8, b"LRANGE list 0 -1\r\n");
    observer.await_unread(clients.len());
    let grown = observer.check();
    assert!(grown < 70, "{grown} MiB");
    let list = Reply::Array(vec![Reply::bulk(&element); 1_000]);
    assert!(clients.iter_mut().all(|client| client.read_reply().expect("a reply") == list));
}

#[test]
fn clients_that_send_without_reading_are_disconnected_before_the_memory_is_full() {
    let mut nodes = start(Nodes::new("budget-senders", 1), "64m", "2");
    assert_eq!(nodes.client(1).run(&["SET", "k", &"v".repeat(10_000)]), Reply::ok());
    let mut observer = Observer::new(&mut nodes, 1);
    let requests = command(&["GET", "k"]).repeat(1_000);
    thread::scope(|scope| {
        for mut client in slow_clients(&nodes, 1, 20, b"") {
            let requests = &requests;
            // Without a budget, the node would receive 160 MB.
            scope.spawn(move || (0..400).try_for_each(|_| client.send(requests)).is_ok());
        }
        wait_until("a client is disconnected", || {
            let grown = observer.check();
            assert!(grown < 40, "{grown} MiB");
            nodes.log(1).contains("disconnected the client")
        });
        assert_matches!(observer.client.run(&["CLIENT", "KILL", "USER", "default"]), Reply::Integer(1..));
    });
}

#[test]
fn what_does_not_fit_is_refused_and_the_client_can_continue() {
    let nodes = start(Nodes::new("budget-refusals", 1), "64m", "0");
    let (mut client, value) = (nodes.client(1), "v".repeat(7 * MIB / 2));
    // The first one is too large for the log, and the second one for the buffers.
    for copies in [3, 4] {
        assert!(client.run_once(&["SET", "k", &value.repeat(copies)]).is_error("OOM nothing was done"));
    }
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());
    assert!(client.run(&["MGET", "k", "k"]) == Reply::Array(vec![Reply::bulk(&value); 2]));
    assert!(client.run_once(&["MGET", "k", "k", "k", "k", "k", "k", "k"]).is_error("OOM nothing was done"));
    assert_eq!(client.run(&["SADD", "set", "member"]), Reply::Integer(1));
    assert!(client.run_once(&["SRANDMEMBER", "set", "-1000000"]).is_error("OOM nothing was done"));
    assert_eq!(client.run(&["MULTI"]), Reply::ok());
    let queued: Vec<Reply> = (0..4).map(|_| client.run_once(&["SET", "other", &value])).collect();
    assert!(queued[3].is_error("OOM") && client.run(&["EXEC"]).is_error("EXECABORT"));
    assert_eq!(client.run(&["DEL", "k", "other"]), Reply::Integer(1));
}

#[test]
fn a_value_of_16_mib_works_on_a_half_full_node_of_256_mib() {
    let nodes = start(Nodes::new("budget-single", 1), "256m", "2");
    let (mut client, value) = (nodes.client(1), "v".repeat(16 * MIB));
    for key in ["a", "b"] {
        assert_matches!(client.run(&["SETRANGE", key, "38000000", "x"]), Reply::Integer(_));
    }
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());
    assert!(client.run(&["GET", "k"]) == Reply::bulk(&value));
}

/// A request may have a quarter of the spare memory, so four copies would leave nothing.
#[test]
fn a_large_transaction_is_in_memory_at_most_three_times() {
    let mut nodes = start(Nodes::new("budget-transaction", 1), "256m", "0");
    let (mut client, value) = (nodes.client(1), "v".repeat(16 * MIB));
    let before = figures::peak_resident(nodes.process(1));

    assert_eq!(client.run(&["WATCH", "k"]), Reply::ok());
    let commands = [command(&["MULTI"]), command(&["SET", "k", &value]), command(&["EXEC"])];
    client.send(&commands.concat()).unwrap();
    let [_, _, exec] = commands.map(|_| client.read_reply().unwrap());
    assert_eq!(exec, Reply::Array(vec![Reply::ok()]));

    let growth = figures::peak_resident(nodes.process(1)) - before;
    assert!(2 * growth < 7 * value.len() as u64, "{growth} bytes");
}

#[test]
fn slow_uploads_delay_neither_each_other_nor_a_download() {
    let nodes = start(Nodes::new("budget-uploads", 1), "64m", "2");
    let (mut client, value) = (nodes.client(1), "v".repeat(3_000_000));
    assert_eq!(client.run(&["SET", "k", &value]), Reply::ok());
    let request = command(&["SET", "upload", &value]);
    let (first, rest) = request.split_at(2_900_000);
    let uploaders = slow_clients(&nodes, 1, 4, first);
    assert!(client.run_once(&["GET", "k"]) == Reply::bulk(&value));
    for mut uploader in uploaders.into_iter().rev() {
        uploader.send(rest).expect("the node reads");
        assert_eq!(uploader.read_reply().expect("a reply"), Reply::ok());
    }
}

#[test]
fn subscriptions_can_use_the_spare_memory_and_tracked_keys_make_room() {
    let nodes = start(Nodes::new("budget-tracking", 1), "32m", "0");
    let with_names = |name: &str, set: usize| -> Vec<String> {
        let names = (0..100).map(|number| format!("{set}{number:10000}"));
        [name.to_owned()].into_iter().chain(names).collect()
    };
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["CLIENT", "TRACKING", "ON"]), Reply::ok());
    (0..3).for_each(|set| assert_eq!(client.run(&with_names("EXISTS", set)), Reply::Integer(0)));
    let tracked = || nodes.info(1, "tracking_total_keys").parse::<usize>().expect("a number");
    assert_eq!(tracked(), 300);
    let mut subscribers = Vec::new();
    let refusal = loop {
        let mut subscriber = nodes.client(1);
        match subscriber.run_once(&with_names("SUBSCRIBE", subscribers.len())) {
            Reply::Array(_) if subscribers.len() < 24 => {
                (1..100).for_each(|_| drop(subscriber.read_reply().expect("a confirmation")));
                subscribers.push(subscriber);
            }
            reply => break reply,
        }
    };
    assert!(refusal.is_error("ERR the clients of this node have too many subscriptions"));
    assert!(subscribers.len() >= 5 && tracked() < 150, "{} and {}", subscribers.len(), tracked());
}

#[test]
fn messages_for_a_subscriber_that_does_not_read_have_a_share() {
    let nodes = start(Nodes::new("budget-messages", 1), "32m", "0");
    let (mut subscriber, mut publisher) = (nodes.client(1), nodes.client(1));
    assert_matches!(subscriber.run(&["SUBSCRIBE", "news"]), Reply::Array(_));
    // Less than `subscriber-bytes-max`.
    let message = "m".repeat(100_000);
    let receivers = (0..80).map(|_| publisher.run(&["PUBLISH", "news", &message])).last();
    assert_eq!(receivers, Some(Reply::Integer(0)));
}

/// In memory, each of its 2,400,000 elements needs 40 bytes.
#[test]
fn a_range_of_a_stream_with_17_megabytes_is_returned() {
    let nodes = start(Nodes::new("budget-stream", 1), "1g", "0");
    let mut client = nodes.client(1);
    let add = "local t = {} for i = 1, 100 do t[i] = 'x' end \
               for i = 1, 1000 do redis.call('xadd', KEYS[1], '*', unpack(t)) end";
    (0..24).for_each(|_| assert_eq!(client.run(&["EVAL", add, "1", "stream"]), Reply::Nil));
    client.stream().set_read_timeout(Some(10 * TIMEOUT)).expect("a timeout");
    client.send(b"XRANGE stream - +\r\nQUIT\r\n").expect("the node reads");
    let mut reply = Vec::new();
    client.stream().read_to_end(&mut reply).expect("the node replies");
    assert!(reply.starts_with(b"*24000\r\n") && reply.len() > 16_800_000, "{} bytes", reply.len());
}

#[test]
fn etcd_clients_stay_within_the_budget() {
    let nodes = start(etcd::nodes("budget-etcd", 1), "96m", "0");
    let mut connection = etcd::connect(&nodes, 1);
    let key = |name: &str| BASE64_STANDARD.encode(name);
    connection.done("/v3/kv/put", &json!({"key": key("small")}));
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["SELECT", "15"]), Reply::ok());
    for number in 0..12 {
        let reply = client.run(&["SETRANGE", &format!("{number:02}"), "1048575", "x"]);
        assert_eq!(reply, Reply::Integer(1 << 20));
    }
    let delete = |end| json!({"key": key("0"), "range_end": key(end), "prev_kv": true});
    assert_eq!(connection.call("/v3/kv/deleterange", &delete("2")).1["code"], 8, "they do not fit");
    let deleted = connection.done("/v3/kv/deleterange", &delete("05"));
    assert_eq!(deleted["prev_kvs"].as_array().map(Vec::len), Some(5));
    // Unfinished requests of 60 MB, which a large node would keep.
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1100000\r\n\r\n";
    let request = head.to_owned() + &" ".repeat(1_000_000);
    let open = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", etcd::port(&nodes, 1))).expect("the node listens");
        let is_sent = stream.write_all(request.as_bytes()).is_ok();
        stream.set_nonblocking(true).expect("a socket");
        (stream, is_sent)
    };
    let streams: Vec<_> = (0..60).map(open).collect();
    let is_open = |(stream, is_sent): &&(TcpStream, bool)| {
        *is_sent && stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    // Half of the spare memory.
    wait_until("the largest are closed", || streams.iter().filter(is_open).count() <= 42);
    connection.done("/v3/kv/put", &json!({"key": key("small")}));
}

#[test]
fn forwarded_reads_and_scripts_get_their_long_replies() {
    // With this policy, the leader executes all reads.
    let nodes = Nodes::new("budget-forwarded", 3).with(&["--maxmemory-policy", "allkeys-lru"]);
    let nodes = start(nodes, "64m", "0");
    let (follower, value) = (nodes.followers()[0], "v".repeat(400_000));
    assert_eq!(nodes.client(follower).run(&["SET", "k", &value]), Reply::ok());
    let expected = &Reply::bulk(&value);
    for read in [&["GET", "k"][..], &["EVAL", "return redis.call('get', KEYS[1])", "1", "k"]] {
        thread::scope(|scope| {
            for mut client in (0..48).map(|_| nodes.client(follower)) {
                scope.spawn(move || (0..2).for_each(|_| assert!(client.run_once(read) == *expected)));
            }
        });
    }
}
