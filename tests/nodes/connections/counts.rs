//! Many connections, too many connections, and no free file descriptors.

use std::fs;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::{Nodes, wait_until};

#[test]
fn idle_connections_need_little_memory() {
    let mut nodes = Nodes::new("many", 1).started();
    let count = 10_000.min(figures::descriptors().saturating_sub(500));
    let allowed: usize = nodes.info(1, "maxclients").parse().expect("a number");
    let count = count.min(allowed - 1);
    let process = nodes.process(1);
    let before = figures::resident(process);
    let mut clients: Vec<Client> = (0..count).map(|_| nodes.client(1)).collect();
    wait_until("all are taken", || {
        nodes.info(1, "connected_clients").parse::<usize>().is_ok_and(|connected| connected > count)
    });
    let idle = (figures::resident(process) - before) / count as u64;
    for client in &mut clients {
        assert_eq!(client.run(&["PING"]), Reply::Status("PONG".to_owned()));
    }
    let used = (figures::resident(process) - before) / count as u64;
    println!("{count} connections: {idle} bytes each, {used} after a command each");
    assert!(idle < 4 << 10, "{idle} bytes each");
    await_idle(process);
    drop(clients);
    wait_until("all are gone", || nodes.info(1, "connected_clients") == "1");
}

#[test]
fn the_soft_limit_for_open_files_does_not_limit_the_clients() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if maximum.is_some_and(|hard| hard < 13_000) {
        return eprintln!("skipped: this test needs ulimit -Hn 13000");
    }
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the hard limit allows it");

    for (options, limit) in [(&[][..], "10000"), (&["--clients-max", "12000"], "12000")] {
        let mut nodes = Nodes::new("soft-limit", 1).with(options);
        nodes.set_prelude("ulimit -S -n 1024");
        nodes.start_all();

        let mut clients: Vec<Client> = (0..1_500).map(|_| nodes.client(1)).collect();
        for client in &mut clients {
            assert_eq!(client.run(&["PING"]), Reply::Status("PONG".to_owned()));
        }
        assert_eq!(nodes.info(1, "maxclients"), limit);
    }
}

/// Waits until a process hardly works for a second. One with a busy loop never does.
fn await_idle(process: u32) {
    wait_until("the node is not in a busy loop", || {
        figures::used_during(Duration::from_secs(1), &[process])[0].1 < 100
    });
}

/// Opens connections until the limit is reached. They can be a few less, because the node may not have closed
/// earlier ones yet.
fn connect_until_rejected(nodes: &Nodes, id: u16) -> Vec<Client> {
    let mut clients = Vec::new();
    loop {
        let mut client = nodes.client(id);
        match client.request(&["PING"]) {
            Ok(Reply::Status(_)) => clients.push(client),
            _ => return clients,
        }
    }
}

#[test]
fn clients_beyond_the_maximum_get_an_error_and_peers_can_connect() {
    let mut nodes = Nodes::new("limit", 3).with_descriptors(200).with_long_timeouts().started();
    let leader = nodes.leader();
    let follower = nodes.followers()[0];
    let allowed: usize = nodes.info(leader, "maxclients").parse().expect("a number");
    assert!((10..100).contains(&allowed), "{allowed}");
    assert!(
        nodes.log(leader).contains(&format!("WARN the limit for open files allows only {allowed} clients"))
    );
    let mut taken = connect_until_rejected(&nodes, leader);
    assert!(taken.len() <= allowed && taken.len() + 5 > allowed, "{} of {allowed}", taken.len());
    for _ in 0..100 {
        let mut client = nodes.client(leader);
        let answer = client.read_reply().expect("a reply");
        assert_eq!(answer, Reply::Error("ERR max number of clients reached".to_owned()));
        assert!(client.is_closed());
    }
    // Other nodes can connect at any time, and the log opens further files.
    nodes.kill(follower);
    nodes.restart(follower);
    assert_eq!(taken[0].run(&["SET", "k", "v"]), Reply::ok());
    let large = "x".repeat(1 << 20);
    for _ in 0..20 {
        assert_eq!(taken[1].run(&["SET", "large", &large]), Reply::ok());
    }
    let process = nodes.process(leader);
    await_idle(process);
    taken.clear();
    wait_until("there is room again", || {
        nodes.client(leader).request(&["GET", "k"]).is_ok_and(|answer| answer == Reply::bulk("v"))
    });
    assert_eq!(nodes.client(follower).run(&["GET", "k"]), Reply::bulk("v"));
}

#[test]
fn a_flood_of_connections_at_several_listeners_does_not_use_up_the_file_descriptors() {
    let more = ["--client", "unix:a,unix:b,unix:c"];
    let mut nodes = Nodes::new("flood", 1).with(&more).with_descriptors(200).started();
    let mut taken = connect_until_rejected(&nodes, 1);
    // While the node is stopped, connections wait at all listeners.
    nodes.signal(1, "STOP");
    let listeners = ["c1", "a", "b", "c"].into_iter().flat_map(|name| [name; 50]).chain(["p1"]);
    let mut flood: Vec<Client> = listeners
        .map(|name| {
            let mut client = Client::connect(&nodes.folder.join(name)).expect("the node listens");
            client.send(&command(&["PING"])).expect("the socket accepts the request");
            client
        })
        .collect();
    nodes.signal(1, "CONT");
    for client in &mut flood {
        client.read_reply().expect("a reply or an error");
    }
    assert_eq!(taken[0].run(&["SET", "k", "v"]), Reply::ok());
    assert!(!nodes.log(1).contains("cannot accept connections"), "{}", nodes.log(1));
}

#[test]
fn a_node_without_file_descriptors_does_not_spin() {
    // So few descriptors that there is none even for the connection that is always accepted.
    let mut nodes = Nodes::new("none", 1).with_descriptors(200).started();
    let process = nodes.process(1);
    let open = || fs::read_dir(format!("/proc/{process}/fd")).expect("it runs").count();
    let limit = open();
    let lowered = std::process::Command::new("prlimit")
        .args(["--pid", &process.to_string(), &format!("--nofile={limit}:")])
        .status();
    if !lowered.is_ok_and(|status| status.success()) {
        return eprintln!("skipped: there is no prlimit");
    }
    let mut clients: Vec<Client> = (0..20).map(|_| nodes.client(1)).collect();
    nodes.await_log(1, "cannot accept connections");
    await_idle(process);
    assert_eq!(nodes.log(1).matches("cannot accept").count(), 1, "it is logged once: {}", nodes.log(1));
    let raised =
        std::process::Command::new("prlimit").args(["--pid", &process.to_string(), "--nofile=200:"]).status();
    assert!(raised.expect("prlimit is installed").success());
    for client in &mut clients {
        assert_eq!(client.run(&["PING"]), Reply::Status("PONG".to_owned()), "waiting clients are served");
    }
}
