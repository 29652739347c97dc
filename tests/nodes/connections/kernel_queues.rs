//! The sizes that the kernel gives to the queues of a node's sockets, as `ss` shows them.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use crate::client::Reply;
use crate::nodes::{Nodes, free_port};

fn ss(arguments: &[&str]) -> String {
    let output = Command::new("ss").arg("-Hn").args(arguments).output().expect("iproute2 is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The sizes of the receive buffers of the connections that were accepted at this port.
fn receive_buffers(port: u16) -> BTreeSet<usize> {
    let sockets = ss(&["-tm", "state", "established", &format!("sport = :{port}")]);
    sockets.split(',').filter_map(|field| field.strip_prefix("rb")?.parse().ok()).collect()
}

/// The receive buffers of a node with this memory and 300 clients.
fn receive_buffers_of_node(memory: &str) -> BTreeSet<usize> {
    let port = free_port();
    let options = ["--client", &format!("tcp:127.0.0.1:{port}"), "--memory-budget", memory];
    let _nodes = Nodes::new("receive-buffers", 1).with(&options).started();

    let connect = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.write_all(b"PING\r\n").unwrap();
        stream.read_exact(&mut [0; 7]).unwrap();
        stream
    };
    let _clients = Vec::from_iter((0..300).map(connect));
    receive_buffers(port)
}

/// A buffer whose size was set does not grow with the round trip.
#[test]
fn only_a_node_with_at_most_512_mib_sets_its_receive_buffers() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _connection = (TcpStream::connect(address).unwrap(), listener.accept().unwrap());
    let default = receive_buffers(address.port());
    assert_eq!(default.len(), 1);

    assert_eq!(receive_buffers_of_node("513m"), default);
    assert_eq!(receive_buffers_of_node("512m").first(), Some(&(64 << 10)));
}

#[test]
fn every_listener_queues_as_many_connections_as_the_node_reports() {
    let ports = [(); 4].map(|()| free_port());
    let [client, peer, http, etcd] = ports.map(|port| format!("tcp:127.0.0.1:{port}"));
    let nodes = Nodes::new("listen-backlog", 1).with_peer_addresses(move |_| peer.clone());
    let socket = format!("unix:{}", nodes.folder.join("queue").display());
    let nodes = nodes.with(&["--client", &client, "--client", &socket, "--http", &http, "--etcd", &etcd]);
    let nodes = nodes.started();

    let reported = Reply::Array(vec![Reply::bulk("tcp-backlog"), Reply::bulk("1024")]);
    assert_eq!(nodes.client(1).run(&["CONFIG", "GET", "tcp-backlog"]), reported);

    let of_system = fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
    let wanted = of_system.trim().parse::<usize>().unwrap().min(1_024);
    let tcp = ports.map(|port| ss(&["-lt", &format!("sport = :{port}")]));
    for listener in tcp.into_iter().chain([ss(&["-lx", "src", &socket])]) {
        // The first number counts the connections that wait.
        let mut numbers = listener.split_whitespace().filter_map(|field| field.parse::<usize>().ok());
        assert!(numbers.nth(1) >= Some(wanted), "{listener}");
    }
}
