//! What the tools and the HTTP port show about missing and superseded nodes, and about different settings.

use quorate_storage::disk::Directory;
use quorate_storage::node_files::NodeFiles;
use serde_json::{Value, json};

use super::auto_membership::{await_lists, await_voters, change_peers, cluster};
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::connections::http;
use crate::nodes::{Nodes, wait_until};

pub(crate) const HTTP: [&str; 2] = ["--http", "tcp:127.0.0.1:0"];

/// Waits until `status` has this exit code, and prints this text. Returns its result as JSON.
pub(crate) fn await_status(nodes: &Nodes, addresses: &str, code: i32, part: &str) -> Value {
    wait_until(&format!("status exits with {code}, and says {part:?}"), || {
        let (found, text) = program(nodes, &["status", "--connect", addresses]);
        found == Some(code) && text.contains(part)
    });
    serde_json::from_str(&program(nodes, &["status", "--json", "--connect", addresses]).1).unwrap()
}

/// Waits until node 1 has this sample in its metrics, and this field in the data for its dashboard.
pub(crate) fn await_monitoring(nodes: &Nodes, sample: &str, field: &str) {
    wait_until(sample, || http::get(nodes, 1, "/metrics").lines().any(|line| line == sample));
    wait_until(field, || http::get(nodes, 1, "/cluster.json").contains(field));
}

/// A cluster that has shrunk to two nodes, which list node 3 again.
fn with_missing_node(name: &str) -> Nodes {
    let mut nodes = cluster(name).with(&HTTP).with(&["--shutdown-wait", "10min"]);
    await_lists(&nodes);
    nodes.kill(3);
    change_peers(&mut nodes, &[1, 2], 2);
    await_voters(&mut nodes, &[1, 2]);
    await_status(&nodes, "unix:c1", 0, "");
    change_peers(&mut nodes, &[1, 2], 3);
    assert_eq!(await_status(&nodes, "unix:c1", 2, "node 3 is missing")["missing_members"], json!([3]));
    nodes
}

#[test]
fn a_missing_node_is_reported_until_it_is_given_up() {
    let nodes = with_missing_node("missing-given-up");
    await_monitoring(&nodes, "quorate_missing_members 1", r#""missing_members":[3]"#);
    assert!(http::get(&nodes, 1, "/metrics").contains("\nquorate_wanted_voters 3\n"));
    let follower = format!("unix:c{}", nodes.followers()[0]);
    let member = |words: &[&str]| succeed(&nodes, &[&["member"], words, &["--connect", &follower]].concat());
    member(&["keep", "1,2,3"]);
    assert!(member(&["list"]).contains("'quorate member remove 3'"));
    assert!(member(&["keep", "1,2"]).contains("node 3 was missing"));
    await_lists(&nodes);
    assert_eq!(await_status(&nodes, "unix:c1", 0, "")["missing_members"], json!([]));
}

#[test]
fn a_listed_node_that_has_never_started_is_reported() {
    let mut nodes = Nodes::new("unseen", 1).with_election_timeout(400).started();
    change_peers(&mut nodes, &[1], 2);
    assert_eq!(await_status(&nodes, "unix:c1", 2, "node 2 is in peers")["unseen_nodes"], json!([2]));
    nodes.start(2, &[]);
    await_status(&nodes, "unix:c1", 0, "");
}

#[test]
fn a_shutdown_waits_for_a_missing_node() {
    let mut nodes = with_missing_node("missing-wait");
    let (leader, followers) = nodes.roles();
    nodes.signal(leader, "TERM");
    nodes.await_log(leader, "the majority depends on this node");
    nodes.start(3, &[]);
    assert_eq!(nodes.wait_for_exit(leader).0, Some(0));
    assert_eq!(nodes.client(followers[0]).run(&["SET", "k", "w"]), Reply::ok());
}

#[test]
fn a_superseded_node_is_reported() {
    let mut nodes = Nodes::new("superseded-status", 1).with(&HTTP).started();
    nodes.kill(1);
    NodeFiles::new(Directory::open(&nodes.data(1)).unwrap()).write_successor(Some("unix:p2")).unwrap();
    nodes.start(1, &[]);
    let status = await_status(&nodes, "unix:c1", 1, "unix:c1 is superseded");
    assert_eq!(status["nodes"][0]["role"], "superseded");
    assert_eq!(nodes.info(1, "loading"), "0", "libraries must not wait for it");
    await_monitoring(&nodes, "quorate_superseded 1", r#""is_superseded":true"#);
}

#[test]
fn different_settings_are_only_a_warning() {
    let (mut nodes, all) = (cluster("different-settings"), "unix:c1,unix:c2,unix:c3,unix:c4");
    nodes.start_without_peers(4);
    succeed(&nodes, &["member", "add", "4", "unix:p4", "--learner", "--connect", "unix:c1"]);
    nodes.await_ready(4);
    assert_eq!(await_status(&nodes, all, 0, "")["different_settings"], json!({}));
    nodes.kill(2);
    nodes.start_with_options(2, &[]);
    nodes = nodes.with_election_timeout(500).with(&["--leases", "--value-bytes-max=1m", "--maxmemory=50m"]);
    change_peers(&mut nodes, &[3], 4);
    nodes.await_ready(2);
    let warning = "election-timeout should be equal on all nodes, but is 400 on nodes 1, 2, 4; 500 on node 3";
    let names = || {
        let status = await_status(&nodes, all, 0, warning);
        status["different_settings"].as_object().unwrap().keys().cloned().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(), "auto-membership election-timeout heartbeat leases maxmemory peers value-bytes-max");
    assert_eq!(nodes.client(1).run(&["CONFIG", "SET", "maxmemory", "60mb"]), Reply::ok());
    assert!(!names().contains("maxmemory"));
}
