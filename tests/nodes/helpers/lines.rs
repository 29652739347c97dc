//! Commands that are written as lines of text.

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};

/// Three nodes that have activated their cluster version.
pub(crate) fn cluster(name: &str, options: &[&str]) -> Nodes {
    let nodes = Nodes::new(name, 3).with(options).with_long_timeouts().started();
    wait_until("the version is active", || (1..=3).all(|id| nodes.info(id, "cluster_version") != "3"));
    nodes
}

/// The leader and a follower.
pub(crate) fn both_roles(nodes: &Nodes) -> [u16; 2] {
    let (leader, followers) = nodes.roles();
    [leader, followers[0]]
}

/// Sends commands that are separated by `|`, as one pipeline.
pub(crate) fn send(client: &mut Client, lines: &str) {
    let commands = lines.split('|').map(|line| command(&line.split(' ').collect::<Vec<_>>()));
    client.send(&commands.collect::<Vec<_>>().concat()).expect("the node reads");
}

/// Sends a pipeline, and returns its replies.
pub(crate) fn run_all(client: &mut Client, lines: &str) -> Vec<Reply> {
    send(client, lines);
    lines.split('|').map(|_| client.read_reply().expect("a reply")).collect()
}

/// Sends a pipeline, and returns its last reply.
pub(crate) fn run(client: &mut Client, lines: &str) -> Reply {
    run_all(client, lines).pop().expect("there is a command")
}
