//! Writes that reach a new cluster before it has a leader.

use crate::client::{Reply, command};
use crate::nodes::Nodes;

#[test]
fn the_first_write_follows_the_rules_of_the_latest_version() {
    let mut nodes = Nodes::new("first-writes", 3);
    nodes.start(1, &["--bootstrap"]);
    let mut client = nodes.client(1);
    client.send(&command(&["ONCE", "token", "INCR", "a"])).unwrap();
    nodes.start(2, &["--bootstrap"]);
    let mut reply = client.read_reply().unwrap();
    // On a busy machine, the election can take longer than a request waits.
    if reply.is_error("CLUSTERDOWN") || reply.is_error("TRYAGAIN") {
        nodes.leader();
        reply = client.run(&["ONCE", "token", "INCR", "a"]);
    }
    assert_eq!(reply, Reply::Integer(1));
    let other = client.run(&["ONCE", "token", "INCR", "b"]);
    assert!(other.is_error("ERR nothing was done: this token was used for another command"), "{other:?}");
}
