//! Who may connect to the port for other nodes, and nodes whose host names cannot be looked up.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;

use crate::client::Reply;
use crate::membership::member_health::await_status;
use crate::nodes::Nodes;

fn write_secret(nodes: &Nodes, name: &str, secret: &str) {
    let path = nodes.folder.join(name);
    fs::write(&path, secret).expect("a file that this test created");
    fs::set_permissions(path, Permissions::from_mode(0o600)).expect("a file that this test created");
}

#[test]
fn a_node_with_another_secret_does_not_take_part() {
    let mut nodes = Nodes::new("secret", 3);
    for (name, secret) in [("ours", "the secret of the cluster"), ("other", "another secret of nodes")] {
        write_secret(&nodes, name, secret);
    }
    for (id, secret) in [(1, "ours"), (2, "ours"), (3, "other")] {
        nodes.start(id, &["--bootstrap", "--peer-secret-file", secret]);
    }
    nodes.await_ready(1);
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    nodes.await_log(1, "to the peer port: the two nodes have different secrets");
    nodes.await_log(3, "(setting peer-secret-file)");
    assert!(nodes.client(3).run_once(&["GET", "k"]).is_error("CLUSTERDOWN"));
    let said = nodes.log(1);
    assert!(said.matches("rejected a connection").count() == 1, "it is reported once: {said}");
    nodes.kill(3);
    nodes.start(3, &["--peer-secret-file", "ours"]);
    nodes.await_ready(3);
    assert_eq!(nodes.client(3).run(&["GET", "k"]), Reply::bulk("v"));
}

#[test]
fn the_secret_changes_node_by_node() {
    let (old, new) = ("the-old-secret-of-the-nodes", "the-new-secret-of-the-nodes");
    let mut nodes =
        Nodes::new("new-secret", 3).with_election_timeout(400).with(&["--peer-secret-file", "secret"]);
    write_secret(&nodes, "secret", old);
    nodes.start_all();
    for lines in [format!("{old}\n{new}\n"), format!("{new}\r\n\r\n{old}"), new.to_owned()] {
        write_secret(&nodes, "secret", &lines);
        let (leader, followers) = nodes.roles();
        for id in followers.into_iter().chain([leader]) {
            nodes.signal(id, "TERM");
            nodes.wait_for_exit(id);
            nodes.restart(id);
            assert_eq!(nodes.client(id).run(&["SET", "k", "v"]), Reply::ok());
            let note = if lines == new { "" } else { "two secrets are valid" };
            let status = await_status(&nodes, "unix:c1,unix:c2,unix:c3", 0, note);
            assert_eq!(status["different_settings"]["peer-secret-file"].is_null(), id == leader);
        }
    }
    nodes.kill(3);
    write_secret(&nodes, "secret", old);
    nodes.start(3, &[]);
    nodes.await_log(3, "different secrets");
}

#[test]
fn a_node_starts_when_the_host_name_of_another_one_cannot_be_looked_up() {
    // A part of a host name has at most 63 characters, so this lookup fails without a name server.
    let unknown = format!("{}:16379", "x".repeat(64));
    let address = format!("tcp:{unknown}");
    let mut nodes = Nodes::new("unknown-host", 3)
        .with(&["--peer-secret-file", "secret"])
        .with_peer_addresses(move |id| if id == 3 { address.clone() } else { format!("unix:p{id}") });
    write_secret(&nodes, "secret", "the secret of the cluster");
    (1..=2).for_each(|id| nodes.start(id, &["--bootstrap"]));
    (1..=2).for_each(|id| nodes.await_ready(id));
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
    nodes.await_log(1, &format!("cannot look up {unknown}"));
    let (code, said) = nodes.start_refused(3, &["--bootstrap"]);
    assert_eq!(code, Some(74), "a service manager starts the node again: {said}");
    assert!(said.contains(&format!("cannot look up tcp:{unknown}")), "{said}");
    // With auto-membership, the node waits for its name.
    nodes.start(3, &["--auto-membership"]);
    nodes.await_log(3, "trying again for 45 s");
}

#[test]
fn a_redis_client_at_the_peer_port_gets_an_error() {
    let nodes = Nodes::new("wrong-port", 1).started();
    for request in ["PING\r\n", "*1\r\n$4\r\nping\r\n"] {
        let mut client = UnixStream::connect(nodes.folder.join("p1")).expect("it listens");
        client.write_all(request.as_bytes()).expect("it reads");
        let mut reply = String::new();
        client.read_to_string(&mut reply).expect("it answers and closes the connection");
        assert!(reply.starts_with("-ERR this port is for the other nodes"), "{reply}");
    }
}

#[test]
fn a_secret_that_is_missing_or_too_short_is_an_error() {
    let mut nodes = Nodes::new("short-secret", 1);
    write_secret(&nodes, "short", "abc\n");
    write_secret(&nodes, "second", "0123456789abcdef\nabc\n");
    write_secret(&nodes, "comment", "# the secret of the nodes\n0123456789abcdef\n");
    for (file, reason, expected) in [
        ("second", "must have at least 16 bytes", 64),
        ("comment", "has more than one line", 64),
        ("short", "must have at least 16 bytes", 64),
        ("none", "cannot read none", 74),
    ] {
        let (code, said) = nodes.start_refused(1, &["--bootstrap", "--peer-secret-file", file]);
        assert_eq!(code, Some(expected), "{said}");
        assert!(said.contains(reason), "{said}");
    }
}
