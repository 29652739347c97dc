//! Volumes that were restored from snapshots of different moments.

use std::fs;

use crate::faults::auto_membership::{await_lists, cluster, lose_disk, replicate};
use crate::faults::client::Reply;
use crate::faults::nodes::{Nodes, wait_until};

/// Starts nodes 1 and 2 from copies that lack the last writes of node 3, which is down. They have a later
/// term and a shorter log, in which `k` is `present`.
fn after_staggered_restore() -> Nodes {
    let mut nodes = cluster("staggered-restore");
    await_lists(&nodes);
    for id in [1, 2] {
        nodes.signal(id, "STOP");
        nodes.copy_data(id);
        nodes.signal(id, "CONT");
        fs::rename(nodes.folder.join("copy-data"), nodes.folder.join(format!("copy{id}"))).unwrap();
    }
    (0..40).for_each(|_| replicate(&nodes, 3, "k", "abandoned"));

    let term = |nodes: &Nodes, id| nodes.info(id, "term").parse::<u64>().unwrap();
    let old_term = term(&nodes, 3);
    nodes.kill(3);
    [1, 2].into_iter().for_each(|id| lose_disk(&mut nodes, id));
    for id in [1, 2] {
        fs::rename(nodes.folder.join(format!("copy{id}")), nodes.data(id)).unwrap();
        nodes.start(id, &[]);
    }

    // A busy machine can cause elections after the copies were made.
    wait_until("the copies have a later term", || {
        let leader = nodes.leader();
        let is_later = term(&nodes, leader) > old_term;
        if !is_later {
            nodes.client(leader).run(&["RAFT.TRANSFER"]);
        }
        is_later
    });
    wait_until("they take a write", || nodes.client(1).run(&["SET", "k", "present"]) == Reply::ok());
    nodes
}

#[test]
fn a_node_with_a_longer_log_of_another_history_serves_none_of_it() {
    let mut nodes = after_staggered_restore();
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
    assert_eq!(nodes.client(1).run(&["GET", "k"]), Reply::bulk("present"));

    lose_disk(&mut nodes, 3);
    nodes.restart(3);
    assert_eq!(nodes.client(3).run(&["GET", "k"]), Reply::bulk("present"));
}
