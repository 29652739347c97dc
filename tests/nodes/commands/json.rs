//! JSON documents on real nodes.

use std::assert_matches;

use crate::backups::backup::succeed;
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

/// A reply in the notation of `json-replies.txt`.
fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Status(text) => format!("+{text}"),
        Reply::Error(text) => format!("-{text}"),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(_) => format!("`{}`", reply.text().replace('\n', "\\n")),
        Reply::Nil => "nil".into(),
        Reply::Array(replies) => format!("[{}]", replies.iter().map(shown).collect::<Vec<_>>().join(" ")),
        other => panic!("{other:?} is not RESP2"),
    }
}

fn cluster(name: &str) -> Nodes {
    let nodes = Nodes::new(name, 3).with_long_timeouts().started();
    wait_until("the latest version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    nodes
}

#[test]
fn a_follower_has_the_replies_of_redisjson() {
    let nodes = cluster("json-replies");
    let mut client = nodes.client(nodes.followers()[0]);
    for line in include_str!("json-replies.txt").lines().filter(|line| !line.starts_with('#')) {
        let (command, expected) = line.split_once(" --> ").expect("a line has a reply");
        let words: Vec<String> = command.split('\t').map(|word| word.replace("\\n", "\n")).collect();
        assert_eq!(shown(&client.run(&words)), expected, "{command}");
    }
}

#[test]
fn documents_survive_a_failover_an_export_and_an_import() {
    let mut nodes = cluster("json-moves");
    let (leader, followers) = nodes.roles();
    let address = format!("unix:c{}", followers[0]);
    let mut client = nodes.client(followers[0]);
    // Large enough for a job, and for a command of its own in the import.
    let large = format!(r#"{{"blob":"{}","n":1}}"#, "x".repeat(3 << 20));
    assert_eq!(client.run(&["JSON.SET", "large", "$", &large]), Reply::ok());
    assert_eq!(client.run(&["JSON.SET", "small", "$", r#"{"é": [1e16, null]}"#]), Reply::ok());
    assert_eq!(client.run(&["PEXPIREAT", "small", "4102444800000"]), Reply::Integer(1));
    let increment = ["ONCE", "token", "JSON.NUMINCRBY", "large", "$.n", "1"];
    assert_eq!(client.run(&increment), Reply::bulk("[2]"));

    nodes.kill(leader);
    assert_eq!(client.run(&increment), Reply::bulk("[2]"));
    succeed(&nodes, &["export", "documents.rdb", "--connect", &address]);
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    succeed(&nodes, &["import", "documents.rdb", "--connect", &address]);

    let other = cluster("json-copy");
    let target = format!("unix:{}", other.socket(1).display());
    succeed(&nodes, &["import", "--from", &address, "--connect", &target]);
    let mut client = other.client(1);
    assert!(client.run(&["JSON.GET", "large"]) == Reply::bulk(large.replace(":1}", ":2}")));
    assert_eq!(client.run(&["JSON.GET", "small"]), Reply::bulk(r#"{"é":[1e16,null]}"#));
    assert_matches!(client.run(&["TTL", "small"]), Reply::Integer(1..));
}
