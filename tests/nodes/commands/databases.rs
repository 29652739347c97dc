//! Clients that use other databases than the first.

use crate::backups::backup::succeed;
use crate::client::{Reply, command};
use crate::nodes::{Nodes, wait_until};

/// Commands for several databases, sent at once.
const PIPELINE: &[&str] = &[
    "SET a 0", "SELECT 1", "SET a 1", "MULTI", "SELECT 2", "SET a 2", "EXEC", "GET a", "SELECT 1", "GET a",
    "SELECT 0", "GET a",
];

fn check(nodes: &Nodes, id: u16) {
    for (database, value) in ["0", "1", "2"].iter().enumerate() {
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["SELECT", &database.to_string()]), Reply::ok());
        assert_eq!(client.run(&["GET", "a"]), Reply::bulk(value), "database {database} of node {id}");
    }
}

#[test]
fn databases_survive_forwarding_restarts_snapshots_and_backups() {
    let mut nodes =
        Nodes::new("databases", 3).with(&["--snapshot-bytes", "64k"]).with_long_timeouts().started();
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["FLUSHALL"]), Reply::ok());
        let mut client = nodes.client(id);
        let requests = PIPELINE.iter().map(|line| command(&line.split(' ').collect::<Vec<_>>()));
        client.send(&requests.collect::<Vec<_>>().concat()).expect("the node reads");
        let replies: Vec<Reply> = PIPELINE.iter().map(|_| client.read_reply().expect("a reply")).collect();
        assert_eq!(
            [&replies[7], &replies[9], &replies[11]],
            [2, 1, 0].map(|it| Reply::bulk(it.to_string())).each_ref()
        );
        check(&nodes, id);
    }
    // Enough for snapshots, which then contain all databases.
    let (mut client, long) = (nodes.client(1), "x".repeat(10_000));
    assert_eq!(client.run(&["SELECT", "15"]), Reply::ok());
    for number in 0..50 {
        assert_eq!(client.run(&["SET", &number.to_string(), &long]), Reply::ok());
    }
    let has_snapshot = |id| !nodes.files(id, "snapshots", ".snapshot").is_empty();
    wait_until("every node has a snapshot", || (1..=3).all(has_snapshot));
    (1..=3).for_each(|id| nodes.kill(id));
    nodes.start_all();
    (1..=3).for_each(|id| check(&nodes, id));
    let keyspace = ["db0:keys=1,", "db1:keys=1,", "db2:keys=1,", "db15:keys=50,"];
    let info = nodes.client(nodes.leader()).run(&["INFO", "keyspace"]);
    let Reply::Bulk(info) = info else { panic!("{info:?}") };
    let info = String::from_utf8_lossy(&info).into_owned();
    assert!(keyspace.iter().all(|line| info.contains(line)), "{info}");
    assert_eq!(succeed(&nodes, &["cli", "--connect", "unix:c2", "-n", "2", "get", "a"]), "2\n");
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    succeed(&nodes, &["restore", "copy", "--data", "d4", "--id", "4"]);
    nodes.start_without_peers(4);
    nodes.await_ready(4);
    check(&nodes, 4);
}
