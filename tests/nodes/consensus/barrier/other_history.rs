//! Volumes that were restored from snapshots of different moments.

use std::fs;

use crate::client::Reply;
use crate::membership::auto_membership::{await_lists, cluster, lose_disk, replicate};
use crate::membership::member_health::await_status;
use crate::nodes::{Nodes, wait_until};

fn term(nodes: &Nodes) -> u64 {
    nodes.info(nodes.leader(), "term").parse().unwrap()
}

fn raise_term(nodes: &Nodes, wanted: u64) {
    wait_until("the term is reached", || {
        let is_reached = term(nodes) >= wanted;
        if !is_reached {
            nodes.client(nodes.leader()).run(&["RAFT.TRANSFER"]);
        }
        is_reached
    });
}

/// Starts nodes 1 and 2 from copies that lack the last writes of node 3, which is down. They have a shorter
/// log, in which `k` is `present`, and their term is later by `terms_ahead`.
fn after_staggered_restore(terms_ahead: i64) -> Nodes {
    let mut nodes = cluster("staggered-restore");
    await_lists(&nodes);
    for id in [1, 2] {
        nodes.signal(id, "STOP");
        nodes.copy_data(id);
        nodes.signal(id, "CONT");
        fs::rename(nodes.folder.join("copy-data"), nodes.folder.join(format!("copy{id}"))).unwrap();
    }

    raise_term(&nodes, term(&nodes) + 3);
    (0..40).for_each(|_| replicate(&nodes, 3, "k", "abandoned"));

    let old_term = term(&nodes);
    nodes.kill(3);
    [1, 2].into_iter().for_each(|id| lose_disk(&mut nodes, id));
    for id in [1, 2] {
        fs::rename(nodes.folder.join(format!("copy{id}")), nodes.data(id)).unwrap();
        nodes.start(id, &[]);
    }

    raise_term(&nodes, old_term.strict_add_signed(terms_ahead));
    wait_until("they take a write", || nodes.client(1).run(&["SET", "k", "present"]) == Reply::ok());
    nodes
}

#[test]
fn a_node_with_a_longer_log_of_another_history_serves_none_of_it() {
    check_that_node_3_yields(after_staggered_restore(1));
}

#[test]
fn a_longer_log_of_the_same_term_replaces_no_confirmed_write() {
    check_that_node_3_yields(after_staggered_restore(0));
}

#[test]
fn a_log_of_a_later_term_replaces_no_confirmed_write() {
    check_that_node_3_yields(after_staggered_restore(-2));
}

fn check_that_node_3_yields(mut nodes: Nodes) {
    nodes.start(3, &[]);
    let is_refusal = |reply: &Reply| matches!(reply, Reply::Error(text) if text.contains("contradicts"));
    wait_until("node 3 refuses reads", || {
        // A node without a leader closes connections.
        let Ok(reply) = nodes.client(3).request(&["GET", "k"]) else { return false };
        assert!(reply.is_error("") || reply == Reply::bulk("present"), "{reply:?}");
        is_refusal(&reply)
    });

    for words in [&["SET", "k", "refused"][..], &["DBSIZE"], &["RAFT.BACKUP"]] {
        let mut reply = None;
        wait_until("node 3 replies", || {
            reply = nodes.client(3).request(words).ok();
            reply.is_some()
        });
        assert!(reply.as_ref().is_some_and(is_refusal), "{words:?}: {reply:?}");
    }
    nodes.await_log(3, "serves none of its data");
    await_status(&nodes, "unix:c1,unix:c2,unix:c3", 2, "node 3 found the data of another cluster");
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("present"));

    lose_disk(&mut nodes, 3);
    nodes.restart(3);
    assert_eq!(nodes.client(3).run(&["GET", "k"]), Reply::bulk("present"));
}
