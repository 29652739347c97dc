//! A reply that arrives after the node that sent the request has restarted.
//!
//! A follower forwards a client's request to the leader with a number of its own. These numbers must not
//! start again after a restart. Otherwise the reply to the old request could be sent to another client (C8).
//!
//! This was a bug in an early build.

use std::thread;
use std::time::{Duration, Instant};

use super::client::{Client, Reply, command};
use super::cluster::Cluster;
use super::nodes::TIMEOUT;
use super::settings::Settings;

/// Connects to a node that may still be starting.
fn open(cluster: &Cluster, id: u64) -> Client {
    let give_up = Instant::now() + TIMEOUT;
    loop {
        if let Some(client) = cluster.connect(id, TIMEOUT) {
            return client;
        }
        assert!(Instant::now() < give_up, "node {id} does not listen");
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_reply_to_a_request_before_a_restart_is_dropped() {
    let settings = Settings::from_environment(0, false);
    let cluster = Cluster::start(&Settings { nodes: 3, ..settings });
    let leader = cluster.leader().expect("it has just agreed on one");
    let mut others = cluster.ids().filter(|id| *id != leader);
    let (follower, absent) = (others.next().expect("two others"), others.next().expect("two others"));
    // Without the third node, nothing is committed unless the follower stores it.
    cluster.kill(absent).expect("it runs");
    cluster.kill(follower).expect("it runs");
    cluster.restart(follower);
    let give_up = Instant::now() + TIMEOUT;
    while cluster.view(follower).is_none_or(|view| view.leader != Some(leader)) {
        assert!(Instant::now() < give_up, "the follower does not find its leader");
        // After a slow restart, the follower may have won an election.
        if cluster.view(leader).is_some_and(|view| view.leader == Some(follower)) {
            let _ = open(&cluster, leader).request(&["RAFT.TRANSFER", &leader.to_string()]);
        }
        thread::sleep(Duration::from_millis(5));
    }
    // The follower has forwarded its first request, and the leader is paused.
    cluster.signal(leader, "STOP");
    let mut first = open(&cluster, follower);
    first.send(&command(&["SET", "key", "value"])).expect("it listens");
    thread::sleep(Duration::from_millis(50));
    cluster.kill(follower).expect("it runs");
    cluster.restart(follower);
    // After its restart it has forwarded another request. Now the leader replies to the first one.
    let mut second = open(&cluster, follower);
    second.send(&command(&["INCR", "counter"])).expect("it listens");
    cluster.signal(leader, "CONT");
    let reply = second.read_reply().expect("it answers");
    let is_right = match &reply {
        Reply::Integer(1) => true,
        Reply::Error(text) => {
            ["TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN"].iter().any(|known| text.starts_with(known))
        }
        _ => false,
    };
    assert!(is_right, "INCR was answered {reply:?}");
}
