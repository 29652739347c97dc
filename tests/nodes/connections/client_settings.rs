//! Settings of Redis about the connections of clients, and about accesses to keys.

use std::fs;
use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;

use crate::client::{Client, Reply, command, read_reply};
use crate::nodes::{Nodes, wait_until};

fn setting(client: &mut Client, name: &str) -> Reply {
    let Reply::Array(mut pair) = client.run(&["CONFIG", "GET", name]) else { panic!("a list") };
    pair.pop().expect("the setting exists")
}

/// For each open connection at this address: the seconds until its next keepalive probe, if one is planned.
fn probes(address: &str) -> Vec<Option<u64>> {
    let Ok(SocketAddr::V4(address)) = address.parse() else { panic!("{address}") };
    let local = format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port());
    let table = fs::read_to_string("/proc/net/tcp").expect("Linux has this file");
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let seconds = |timer: &str| u64::from_str_radix(timer.strip_prefix("02:")?, 16).ok().map(|it| it / 100);
    rows.filter(|row| row[1] == local && row[3] == "01").map(|row| seconds(row[5])).collect()
}

#[test]
fn clients_are_probed_after_minutes_and_nodes_after_seconds() {
    let nodes = Nodes::new("keepalive", 2).with_long_timeouts().for_shard();
    let nodes = nodes.with(&["--tcp-keepalive", "9000"]).started();
    let (address, mut admin) = (nodes.tcp_address(1).expect("it has one"), nodes.client(1));
    assert_eq!(setting(&mut admin, "tcp-keepalive"), Reply::bulk("9000"));
    let connect = |address: &str| {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(&command(&["PING"])).unwrap();
        read_reply(&mut BufReader::new(&stream)).expect("a reply");
        stream
    };
    let first = connect(&address);
    wait_until("the client has the setting", || matches!(probes(&address)[..], [Some(8_000..=9_000)]));
    drop(first);
    assert_eq!(admin.run(&["CONFIG", "SET", "tcp-keepalive", "2000"]), Reply::ok());
    let _second = connect(&address);
    wait_until("a new client has the new one", || matches!(probes(&address)[..], [Some(1_000..=2_000)]));
    let mut peer: SocketAddr = address.parse().unwrap();
    peer.set_port(peer.port() + 1);
    let peer = peer.to_string();
    wait_until("the other node is probed soon", || probes(&peer).iter().any(|it| matches!(it, Some(..=5))));
}

#[test]
fn only_the_sockets_of_clients_get_the_permissions() {
    let mut nodes = Nodes::new("socket-mode", 1).with(&["--unixsocketperm", "766", "--etcd", "unix:e1"]);
    nodes.set_prelude("umask 077");
    let nodes = nodes.started();
    let mode = |name: &str| fs::metadata(nodes.folder.join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["c1", "e1", "p1"].map(mode), [0o766, 0o766, 0o700]);
    assert_eq!(setting(&mut nodes.client(1), "unixsocketperm"), Reply::bulk("766"));
}

#[test]
fn clients_with_too_much_output_are_disconnected() {
    let nodes = Nodes::for_clients("output-limits").with_long_timeouts().started();
    let (mut admin, value) = (nodes.client(1), "v".repeat(200_000));
    let name = "client-output-buffer-limit";
    assert_eq!(
        setting(&mut admin, name),
        Reply::bulk("normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 0 0")
    );
    assert_eq!(admin.run(&["SET", "k", &value]), Reply::ok());
    assert_eq!(admin.run(&["CONFIG", "SET", name, "normal 100kb 0 0"]), Reply::ok());
    assert_eq!(admin.run(&["GETRANGE", "k", "0", "49999"]), Reply::bulk(&value[..50_000]));
    let mut reader = nodes.client(1);
    wait_until("the reader is disconnected", || reader.request(&["GET", "k"]).is_err());
    for limits in ["pubsub 100kb 0 0", "pubsub 0 100kb 0"] {
        assert_eq!(admin.run(&["CONFIG", "SET", name, limits]), Reply::ok());
        let mut subscriber = nodes.client(1);
        subscriber.run(&["SUBSCRIBE", "news"]);
        // More than the buffers of the socket and of an I/O thread hold, but less than the default limit.
        (0..25).for_each(|_| drop(admin.run(&["PUBLISH", "news", &value])));
        wait_until(limits, || admin.run(&["PUBLISH", "news", ""]) == Reply::Integer(0));
    }
}

#[test]
fn the_idle_time_includes_the_reads_at_all_nodes() {
    let nodes = Nodes::new("idle-time", 3).with_long_timeouts().with(&["--maxmemory-policy", "allkeys-lru"]);
    let nodes = nodes.started();
    let mut clients = [1, 2, 3].map(|id| nodes.client(id));
    let keys = ["1", "2", "3", "unread"];
    keys.iter().for_each(|key| drop(clients[0].run(&["SET", key, "v"])));
    let idle = |client: &mut Client, key: &str| match client.run(&["OBJECT", "IDLETIME", key]) {
        Reply::Integer(seconds) => seconds,
        other => panic!("{other:?}"),
    };
    wait_until("the keys are idle", || idle(&mut clients[0], "unread") >= 2);
    clients.iter_mut().zip(keys).for_each(|(client, key)| drop(client.run(&["GET", key])));
    for client in &mut clients {
        let seconds = keys.map(|key| idle(client, key));
        assert!(seconds[..3].iter().all(|read| *read < seconds[3]), "{seconds:?}");
    }
}
