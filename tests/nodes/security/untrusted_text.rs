//! Text of clients remains text in INFO.

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

#[test]
fn the_address_of_a_new_node_cannot_add_lines_or_fields() {
    let nodes = Nodes::for_clients("text-address").started();
    let mut client = nodes.client(1);
    for address in ["unix:/a\r\nleader:9", "/a\x1b[2J", "unix:/a\u{2028}b", "unix:/a,voter", "tcp:a,b=$(c):1"]
    {
        let reply = client.run(&["RAFT.ADD", "9", address, "LEARNER"]);
        assert!(reply.is_error("ERR invalid address"), "{address:?}: {reply:?}");
    }
    // A new leader rejects changes of the members at first.
    wait_until("it is added", || client.run(&["RAFT.ADD", "9", "unix:größer als", "LEARNER"]) == Reply::ok());
    assert_eq!(nodes.info(1, "member9"), "address=unix:größer als,learner");
}

#[test]
fn the_error_of_a_script_cannot_add_lines_or_fields() {
    let nodes = Nodes::for_clients("text-error").started();
    let reply = nodes.client(1).run(&["EVAL", "return {err = 'A:1\\vrole:slave text'}", "0"]);
    assert!(reply.is_error("A:1"), "{reply:?}");
    assert_eq!(nodes.info(1, "errorstat_A_1_role_slave"), "count=1");
}
