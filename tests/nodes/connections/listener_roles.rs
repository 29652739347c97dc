//! What listeners with a role say about themselves, in reply to the requests with which programs find that
//! out.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::process::Command;

use crate::client::{Reply, command, read_reply};
use crate::nodes::{Nodes, program, wait_until};

const SINGLE: u16 = 17_381;
const SENTINEL: u16 = 17_382;
const CLUSTER: u16 = 17_383;

fn host(nodes: &Nodes, id: u16) -> String {
    nodes.tcp_address(id).expect("a TCP address").split(':').next().expect("a host").to_owned()
}

/// Three nodes with a listener of each role, beside one without a role.
fn started(name: &str, options: &[&str]) -> Nodes {
    let mut nodes = Nodes::new(name, 3).for_shard().with_long_timeouts().with(options);
    for id in 1..=3 {
        let host = host(&nodes, id);
        let roles = format!("single={host}:{SINGLE},sentinel={host}:{SENTINEL},cluster={host}:{CLUSTER}");
        nodes.start(id, &["--client", &roles]);
    }
    (1..=3).for_each(|id| nodes.await_ready(id));
    let knows_all =
        |id| ask(&nodes, id, CLUSTER, "CLUSTER NODES").matches(&format!(":{CLUSTER}@")).count() == 3;
    wait_until("all addresses are known", || (1..=3).all(knows_all));
    nodes
}

/// The reply of a listener, as a text.
fn ask(nodes: &Nodes, id: u16, port: u16, line: &str) -> String {
    let mut stream = TcpStream::connect((host(nodes, id), port)).expect("the node listens");
    stream.write_all(&command(&line.split(' ').collect::<Vec<_>>())).expect("it is connected");
    match read_reply(&mut BufReader::new(stream)).expect("a reply") {
        reply @ Reply::Bulk(_) => reply.text(),
        reply => format!("{reply:?}"),
    }
}

fn assert_replies(nodes: &Nodes, (id, port): (u16, u16), expected: &[(&str, &str)]) {
    for (line, part) in expected {
        let reply = ask(nodes, id, port, line);
        assert!(reply.contains(part), "{line} at port {port} lacks {part:?}: {reply}");
    }
}

#[test]
fn a_follower_is_a_master_or_a_sentinel_or_a_node_of_a_cluster() {
    let nodes = started("roles", &[]);
    let (leader, followers) = nodes.roles();
    let disabled = "ERR This instance has cluster support disabled";
    let single = [
        // StackExchange.Redis, valkey-glide and rtpengine write only to a master.
        ("INFO replication", "role:master\r\nconnected_slaves:0\r\n"),
        ("ROLE", r#"["master", "#),
        ("HELLO 3", r#""mode", "standalone", "role", "master""#),
        ("CONFIG GET replica-read-only", r#""no""#),
        ("CONFIG GET timeout", r#""0""#),
        ("CONFIG GET databases", r#""16""#),
        ("CLIENT SETINFO lib-name SE.Redis", "OK"),
        ("SUBSCRIBE __Booksleeve_MasterChanged", "subscribe"),
        ("GET __Booksleeve_TieBreak", "nil"),
        ("SENTINEL MASTERS", "ERR unknown command 'sentinel'"),
        ("CLUSTER NODES", disabled),
        // JuiceFS uses cluster mode if this command succeeds.
        ("CLUSTER INFO", disabled),
        ("INFO", "maxmemory_policy:noeviction\r\n"),
        ("INFO", "aof_enabled:1\r\n"),
        ("CONFIG SET maxmemory-policy noeviction", "OK"),
        ("WATCH nextinode totalInodes", "OK"),
        // coredis chooses its commands by the version.
        ("HELLO 2", r#""version", "8.8.0""#),
        ("INFO server", "redis_version:8.8.0\r\nredis_mode:standalone\r\n"),
        ("INFO server", &format!("tcp_port:{SINGLE}\r\n")),
        ("SELECT 1", "OK"),
        ("SET a 1", "OK"),
    ];
    assert_replies(&nodes, (followers[0], SINGLE), &single);
    let (leader_address, other) =
        (nodes.tcp_address(leader).expect("an address"), host(&nodes, followers[1]));
    let sentinel = [
        // StackExchange.Redis accepts only a server with this mode as a Sentinel.
        ("INFO", "redis_mode:sentinel\r\n"),
        (
            "INFO sentinel",
            &format!("master0:name=quorate,status=ok,address={leader_address},slaves=2,sentinels=3"),
        ),
        ("ROLE", r#"["sentinel", ["quorate"]]"#),
        ("HELLO 3", r#""mode", "sentinel", "modules""#),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME quorate", &leader_address.replace(':', r#"", ""#)),
        ("SENTINEL SENTINELS quorate", &format!("{other}:{SENTINEL}")),
        ("SENTINEL MASTERS", r#""flags", "master""#),
        ("SENTINEL REPLICAS quorate", &nodes.tcp_address(followers[1]).expect("an address")),
        ("SUBSCRIBE +switch-master", "subscribe"),
        ("GET a", "ERR unknown command 'get': this address has the role sentinel"),
        ("CLUSTER INFO", "ERR unknown command"),
    ];
    assert_replies(&nodes, (followers[0], SENTINEL), &sentinel);
    let cluster = [
        ("INFO", "redis_mode:cluster\r\n"),
        ("INFO cluster", "cluster_enabled:1\r\n"),
        ("INFO replication", "role:slave\r\n"),
        ("CLUSTER SLOTS", &format!(r#"[[0, 16383, ["{}", {CLUSTER}, "#, host(&nodes, leader))),
        ("CONFIG GET cluster-enabled", r#""yes""#),
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("SENTINEL MASTERS", "ERR unknown command"),
        ("GET a", "1"),
    ];
    assert_replies(&nodes, (followers[0], CLUSTER), &cluster);
    assert_eq!(nodes.info(followers[0], "role"), "slave");
    assert_eq!(nodes.info(followers[0], "redis_version"), "7.4.0");

    let address = format!("tcp:{}:{SINGLE}", host(&nodes, followers[0]));
    let status = Command::new(program()).args(["status", "--connect", &address]).output().expect("it starts");
    let table = String::from_utf8_lossy(&status.stdout);
    assert!(table.contains(&format!("{other}:{CLUSTER}")), "the tool finds the other nodes: {table}");
}

#[test]
fn a_setting_changes_the_version_at_every_listener() {
    let mut nodes = Nodes::new("redis-version", 1).with(&["--client", "single=unix:s1"]);
    let (code, log) = nodes.start_refused(1, &["--redis-version", "8"]);
    assert!(code == Some(64) && log.contains("three numbers"), "{log}");
    let (code, log) = nodes.start_refused(1, &["--client", "singel=tcp:127.0.0.1:1"]);
    assert!(code == Some(64) && log.contains("the roles are single, sentinel and cluster"), "{log}");
    let nodes = nodes.with(&["--redis-version", "7.2.4"]).started();
    assert_eq!(nodes.info(1, "redis_version"), "7.2.4");
    let hello = super::single_server::single(&nodes, 1).run(&["HELLO"]);
    assert!(format!("{hello:?}").contains(r#""version", "7.2.4""#), "{hello:?}");
}
