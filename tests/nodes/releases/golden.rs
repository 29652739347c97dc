//! Data directories of earlier builds in `tests/golden/data`. This build must open them.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// Unpacks the data directories of a cluster: `n1` becomes `d1`, and so on.
pub(crate) fn unpack(archive: &str, nodes: &Nodes) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data").join(archive);
    let status = Command::new("tar").arg("xzf").arg(archive).arg("-C").arg(&nodes.folder).status();
    assert!(status.expect("tar is installed").success(), "the archive can be unpacked");
    for id in 1..=nodes.size {
        fs::rename(nodes.folder.join(format!("n{id}")), nodes.data(id)).expect("the archive has this node");
    }
}

#[test]
fn a_cluster_written_by_release_0_2_0_opens_with_all_its_data() {
    let mut nodes = Nodes::new("golden-0.2.0", 3).with_manual_membership();
    unpack("0.2.0.tar.gz", &nodes);
    assert!(!nodes.files(1, "snapshots", ".snapshot").is_empty(), "the archive has snapshots");
    (1..=3).for_each(|id| nodes.start(id, &[]));
    for id in 1..=3 {
        nodes.await_ready(id);
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["GET", "greeting"]), Reply::bulk("hello"));
        assert_eq!(client.run(&["GETBIT", "bits", "7"]), Reply::Integer(1));
        assert_eq!(client.run(&["PEXPIRETIME", "far-away"]), Reply::Integer(4_102_444_800_000));
        assert_eq!(client.run(&["STRLEN", "key:200"]), Reply::Integer(503));
        assert_eq!(client.run(&["GET", "after-snapshot"]), Reply::bulk("yes"));
        assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(205));
        assert_eq!(client.run(&["ONCE", "token-1", "INCR", "visits"]), Reply::Integer(1));
        assert_eq!(client.run(&["AUTH", "reader", "secret"]), Reply::ok());
        assert!(client.run(&["SET", "greeting", "x"]).is_error("NOPERM"));
        assert!(nodes.has_latest_version(id));
    }
}

/// The first build with scripts, functions and selectors of users.
#[test]
fn a_cluster_with_version_5_opens_with_all_its_data() {
    let mut nodes = Nodes::new("golden-version-5", 3).with_manual_membership();
    unpack("version-5.tar.gz", &nodes);
    (1..=3).for_each(|id| nodes.start(id, &[]));
    for id in 1..=3 {
        nodes.await_ready(id);
        let mut client = nodes.client(id);
        let script = "4e6d8fc8bb01276962cce5371fa795a7763657ae";
        assert_eq!(client.run(&["EVALSHA", script, "1", "greeting"]), Reply::bulk("hello"));
        assert_eq!(client.run(&["FCALL", "answer", "0"]), Reply::Integer(42));
        assert_eq!(client.run(&["GET", "after-snapshot"]), Reply::bulk("yes"));
        assert_eq!(client.run(&["AUTH", "chooser", "secret"]), Reply::ok());
        assert_eq!(client.run(&["SET", "b1", "x"]), Reply::ok());
        assert!(client.run(&["SET", "a1", "x"]).is_error("NOPERM"));
    }
}

/// The first build with streams.
#[test]
fn a_cluster_with_streams_opens_with_all_its_data() {
    check_streams("version-5-streams");
}

#[test]
fn a_cluster_with_version_6_opens_with_all_its_data() {
    for archive in ["version-6", "version-6-forwarded"] {
        let nodes = check_streams(archive);
        let mut client = nodes.client(1);
        assert_eq!(client.run(&["FCALL", "answer", "0"]), Reply::Integer(42));
        assert_eq!(client.run(&["GET", "after-snapshot"]), Reply::bulk("yes"));
    }
}

/// The first token is in the snapshot, and the second one in the log.
#[test]
fn a_cluster_with_version_7_opens_with_its_tokens_and_the_order_of_its_jobs() {
    let nodes = check_streams("version-7");
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["GET", "after-snapshot"]), Reply::bulk("yes"));
    for (token, visits) in [("token-1", 1), ("token-2", 2)] {
        assert_eq!(client.run(&["ONCE", token, "INCR", "visits"]), Reply::Integer(visits));
        assert!(client.run(&["ONCE", token, "DECR", "visits"]).is_error("ERR"));
    }
    let claim: Vec<&str> = "XREADGROUP GROUP workers bob COUNT 1 CLAIM 0 STREAMS jobs >".split(' ').collect();
    let claimed = format!("{:?}", client.run(&claim));
    assert!(claimed.contains("2-0"), "{claimed}");
    assert_ne!(nodes.info(1, "cluster_id"), nodes.info(1, "bootstrap_id"));
    assert!(client.run(&["INFO", "persistence"]).text().contains("archive_age_seconds"));
}

/// The subscriber is in the snapshot. The log has a script that counts it, and a flush that is undone.
#[test]
fn a_cluster_with_version_8_replays_its_scripts_with_the_same_results() {
    let nodes = check_streams("version-8");
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["GET", "receivers"]), Reply::bulk("1"));
        assert_eq!(client.run(&["GET", "after-snapshot"]), Reply::bulk("yes"));
        assert_eq!(client.run(&["AUTH", "chooser", "changed"]), Reply::ok());
    }
}

/// The log has a script that stores a score.
#[test]
fn a_cluster_with_version_9_replays_the_text_of_a_score() {
    let nodes = check_streams("version-9");
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["GET", "score"]), Reply::bulk("1798968599044502016"));
    }
}

/// The snapshot has a document, an index and the report of a backup. The log changes the document, and has a
/// script that stores its time.
#[test]
fn a_cluster_with_version_10_opens_with_its_documents_and_indexes() {
    let nodes = check_streams("version-10");
    let time = nodes.client(1).run(&["GET", "time"]).text();

    for id in 1..=3 {
        let mut client = nodes.client(id);
        let document = r#"{"name":"Ada","visits":2,"scores":[1.5,1e16,3]}"#;
        assert_eq!(client.run(&["JSON.GET", "document"]), Reply::bulk(document));

        let found = Reply::Array(vec![Reply::Integer(1), Reply::bulk("book:1")]);
        assert_eq!(client.run(&["FT.SEARCH", "books", "@title:memory", "NOCONTENT"]), found);
        assert_eq!(client.run(&["GET", "time"]), Reply::bulk(&time));
    }
}

/// The snapshot has a lost change, a limit and a role. The log has a user with that role.
#[test]
fn a_cluster_with_version_8_keeps_the_state_of_the_etcd_api() {
    let nodes = check_streams("version-8-etcd");
    let user = format!("{:?}", nodes.client(1).run(&["ACL", "GETUSER", "patroni"]));
    assert!(user.contains("%R~a") && user.contains("&role:readers"), "{user}");
}

/// Without the files `peers`, only the roster says which directories the members have.
#[test]
fn a_cluster_with_a_roster_knows_the_directories_of_its_members() {
    check_streams("version-8-roster");
    let mut nodes = Nodes::new("golden-roster", 3).with_manual_membership();
    unpack("version-8-roster.tar.gz", &nodes);
    fs::remove_file(nodes.data(1).join("peers")).unwrap();
    fs::remove_dir_all(nodes.data(3)).unwrap();
    [1, 3].into_iter().for_each(|id| nodes.start(id, &["--bootstrap"]));
    nodes.await_log(3, "node 3 has come back with an empty disk");
}

#[test]
fn two_shards_with_version_6_open_and_finish_their_move() {
    check_shards("version-6-shards.tar.gz");
}

#[test]
fn two_shards_with_version_7_open_and_finish_their_move() {
    check_shards("version-7-shards.tar.gz");
}

#[test]
fn two_shards_with_version_8_open_and_finish_their_move() {
    check_shards("version-8-shards.tar.gz");
}

fn check_shards(archive: &str) {
    let mut nodes = Nodes::new("golden-shards", 2);
    unpack(archive, &nodes);
    (1..=2).for_each(|id| nodes.start_with_options(id, &[]));
    (1..=2).for_each(|id| nodes.await_ready(id));
    let mut second = nodes.client(2);
    wait_until("the planned move has ended", || second.run(&["DBSIZE"]) == Reply::Integer(403));
    wait_until("the first shard has no keys", || nodes.client(1).run(&["DBSIZE"]) == Reply::Integer(0));
    for key in ["a", "b", "c"] {
        let again = ["ONCE", &format!("token-{key}"), "RPUSH", key, "first", "second"];
        assert_eq!(second.run(&again), Reply::Integer(2));
        assert_eq!(second.run(&["LLEN", key]), Reply::Integer(2));
    }
    assert_eq!(second.run(&["AUTH", "reader", "secret"]), Reply::ok());
}

/// Starts the cluster in an archive, and checks its stream on all nodes.
fn check_streams(archive: &str) -> Nodes {
    let mut nodes = Nodes::new(archive, 3);
    unpack(&format!("{archive}.tar.gz"), &nodes);
    (1..=3).for_each(|id| nodes.start(id, &[]));
    for id in 1..=3 {
        nodes.await_ready(id);
        let mut client = nodes.client(id);
        let fields = Reply::Array(vec![Reply::bulk("kind"), Reply::bulk("first")]);
        let entry = Reply::Array(vec![Reply::bulk("1-1"), fields]);
        assert_eq!(client.run(&["XRANGE", "events", "-", "+"]), Reply::Array(vec![entry]));
        // The last id was deleted, and is not given again.
        assert!(client.run(&["XADD", "events", "1-2", "kind", "x"]).is_error("ERR"));
        let one = || Reply::bulk("1");
        let consumer = Reply::Array(vec![Reply::bulk("alice"), one()]);
        let pending =
            vec![Reply::Integer(1), Reply::bulk("1-1"), Reply::bulk("1-1"), Reply::Array(vec![consumer])];
        assert_eq!(client.run(&["XPENDING", "events", "workers"]), Reply::Array(pending));
    }
    nodes
}

#[test]
fn a_cluster_written_by_build_b60ec73_opens_with_all_its_data() {
    let mut nodes = Nodes::new("golden-b60ec73", 3).with_manual_membership();
    unpack("b60ec73.tar.gz", &nodes);
    (1..=3).for_each(|id| nodes.start(id, &[]));
    for id in 1..=3 {
        nodes.await_ready(id);
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["GET", "greeting"]), Reply::bulk("hello"));
        assert_eq!(client.run(&["GET", "counter"]), Reply::bulk("42"));
        assert_eq!(client.run(&["GET", "text"]), Reply::bulk("some text and more"));
        assert_eq!(client.run(&["PEXPIRETIME", "far-away"]), Reply::Integer(4_102_444_800_000));
        assert_eq!(client.run(&["GET", "key:602"]), Reply::bulk("tail602"));
        assert_eq!(client.run(&["GET", "key:7"]), Reply::Nil);
        assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(522));
        // This token was used before the archive was created, so the command must not be executed again.
        assert_eq!(client.run(&["ONCE", "token-1", "INCR", "visits"]), Reply::Integer(1));
        assert_eq!(client.run(&["GET", "visits"]), Reply::bulk("1"));
    }
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["SET", &format!("new:{id}"), "value"]), Reply::ok());
    }
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id, &[]));
    nodes.await_ready(2);
    assert_eq!(nodes.client(2).run(&["DBSIZE"]), Reply::Integer(525));
}

/// Build 06f8c339 has exited because of a script in each of these directories, and does so at every start.
#[test]
fn data_with_scripts_that_end_build_06f8c339_opens_with_all_acknowledged_writes() {
    for name in ["changed-globals", "collected-function", "long-status"] {
        let mut nodes = Nodes::new(name, 1).with(&["--snapshot-bytes", "64k"]);
        unpack(&format!("06f8c339-{name}.tar.gz"), &nodes);
        nodes.restart(1);
        wait_until("the new version is active", || nodes.has_latest_version(1));
        let mut client = nodes.client(1);
        wait_until("the node has a snapshot", || {
            assert_eq!(client.run(&["SET", "filler", &"x".repeat(100_000)]), Reply::ok());
            !nodes.files(1, "snapshots", ".snapshot").is_empty()
        });
        nodes.kill(1);
        nodes.restart(1);
        let mut client = nodes.client(1);
        let values = ["yes", "2", "yes"].map(Reply::bulk).to_vec();
        assert_eq!(client.run(&["MGET", "before", "runs", "after"]), Reply::Array(values), "{name}");
        assert!(client.run(&["EVAL", "return nothing", "0"]).is_error("ERR user_script:1: Script attempted"));
        match name {
            "collected-function" => assert_eq!(client.run(&["FCALL", "f", "0"]), Reply::Integer(42)),
            "long-status" => {
                let reply = client.run(&["ONCE", "token", "EVAL", "return 1", "0"]);
                assert!(reply.is_error("ERR the script was executed"), "{reply:?}");
            }
            _ => {}
        }
    }
}
