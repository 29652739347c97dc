//! Nodes between which packets get lost.

use std::thread;
use std::time::Duration;

use crate::client::{Reply, command};
use crate::helpers::load::Load;
use crate::helpers::network::Network;
use crate::nodes::{Nodes, wait_until};

/// A lost packet delays everything after it on the same connection. Here every large packet is lost, so the
/// connection with the large append is blocked for six election timeouts.
#[test]
fn a_stalled_append_does_not_delay_heartbeats() {
    let Some(network) = Network::new() else { return };
    let nodes = Nodes::new("stalled", 3).in_network(network.option()).started();
    let leader = nodes.leader();
    let terms = || [1, 2, 3].map(|id| nodes.info(id, "term"));
    let before = terms();
    let mut client = nodes.client(leader);
    assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
    network.drop_packets("meta length > 1000");
    client.send(&command(&["SET", "k", &"x".repeat(10_000)])).expect("the socket accepts the request");
    thread::sleep(Duration::from_secs(6));
    assert_eq!(terms(), before, "no election");
    assert!(client.read_reply().expect("a reply").is_error("UNCERTAIN"), "no majority has the entry");
    network.repair();
    wait_until("writes go on", || client.run(&["SET", "k", "w"]) == Reply::ok());
    assert_eq!(terms(), before, "no election");
}

/// For measurements: `cargo test --release --test nodes packet_loss -- --ignored --nocapture`.
#[test]
#[ignore = "it measures, and takes half a minute; docs/internals/testing.md has the command"]
fn writes_with_a_fifth_of_all_packets_lost() {
    let Some(network) = Network::new() else { return };
    let nodes = Nodes::new("loss", 3).in_network(network.option()).started();
    let term = || nodes.info(nodes.leader(), "term").parse::<u64>().expect("a number");
    let before = term();
    network.drop_packets("numgen random mod 100 < 20");
    let sockets: Vec<_> = (0..15).map(|place| nodes.socket(place % 3 + 1)).collect();
    let load = Load::start(&sockets, 32);
    thread::sleep(Duration::from_secs(30));
    let count = load.count();
    network.repair();
    println!("{} writes/s, {} new terms in 30 s", count / 30, term() - before);
    load.stop().assert_kept(&mut nodes.client(1));
}
