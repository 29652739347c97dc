//! Signals: graceful shutdown, immediate exit, and pauses.

use std::thread;
use std::time::Duration;

use crate::client::Reply;
use crate::helpers::load::Load;
use crate::nodes::{Nodes, wait_until};

#[test]
fn a_rolling_restart_does_not_interrupt_clients() {
    let mut nodes = Nodes::new("rolling", 3).with_election_timeout(20_000).started();
    let mut kept = Vec::new();
    for id in 1..=3 {
        let others: Vec<_> = (1..=3).filter(|other| *other != id).map(|other| nodes.socket(other)).collect();
        let load = Load::start(&others, 10);
        load.await_more(30);
        nodes.signal(id, "TERM");
        let (code, log) = nodes.wait_for_exit(id);
        assert_eq!(code, Some(0), "{log}");
        load.await_more(30);
        nodes.restart(id);
        load.await_more(30);
        let outcome = load.stop();
        assert!(outcome.errors.is_empty(), "node {id} ended, and clients received {:?}", outcome.errors);
        kept.push(outcome);
    }
    for id in 1..=3 {
        kept.iter().for_each(|outcome| outcome.assert_kept(&mut nodes.client(id)));
    }
}

#[test]
fn a_second_signal_ends_the_process_immediately() {
    let mut nodes = Nodes::new("twice", 3).started();
    nodes.signal(1, "HUP");
    nodes.await_log(1, "SIGHUP has no effect, because there are no certificates to reload");
    nodes.signal(1, "INT");
    assert_eq!(nodes.wait_for_exit(1).0, Some(0));
    // Without a majority no node can take over, so a graceful shutdown would take some time.
    nodes.kill(2);
    nodes.signal(3, "TERM");
    thread::sleep(Duration::from_millis(50));
    nodes.signal(3, "TERM");
    let (code, log) = nodes.wait_for_exit(3);
    assert!(code.is_none() || code == Some(0), "{code:?}: {log}");
}

/// Otherwise the leader of a cluster whose nodes are stopped together would wait for a successor in vain.
#[test]
fn a_leader_without_a_possible_successor_ends_immediately() {
    let mut nodes = Nodes::new("all-end", 3).with_election_timeout(20_000).started();
    let (leader, followers) = nodes.roles();
    // A follower is a possible successor when the leader has its reply.
    let mut client = nodes.client(leader);
    assert_eq!(client.run(&["SET", "k", "v"]), Reply::ok());
    followers.iter().for_each(|follower| nodes.signal(*follower, "STOP"));
    nodes.signal(leader, "TERM");
    nodes.await_log(leader, "shutting down; transferring the leadership to node");
    // Meanwhile, clients learn that they must use another node.
    assert!(client.is_closed() && !nodes.socket(leader).exists() && nodes.exit_status(leader).is_none());
    followers.iter().for_each(|follower| nodes.kill(*follower));
    let (code, log) = nodes.wait_for_exit(leader);
    assert!(code == Some(0) && log.lines().any(|line| line.ends_with("shutting down")), "{code:?}: {log}");
}

#[test]
fn a_leader_chooses_another_successor_if_the_first_one_is_frozen() {
    let mut attempts = 0;
    wait_until("the leader has chosen the frozen node, and then the other one", || {
        attempts += 1;
        let mut nodes = Nodes::new("frozen-successor", 3).with_election_timeout(1_000).started();
        let (leader, followers) = nodes.roles();
        for words in [["SET", "k", "v"], ["WAIT", "2", "0"]] {
            nodes.client(leader).run(&words);
        }
        nodes.signal(followers[attempts % 2], "STOP");
        nodes.signal(leader, "TERM");
        let (code, log) = nodes.wait_for_exit(leader);
        assert_eq!(code, Some(0), "{log}");
        followers.iter().all(|id| log.contains(&format!("transferring the leadership to node {id}")))
    });
}

#[test]
fn a_resumed_leader_does_not_answer_reads_with_old_data() {
    let mut nodes = Nodes::new("sleep", 3).started();
    let sleeper = nodes.leader();
    let other = if sleeper == 1 { 2 } else { 1 };
    let mut at_sleeper = nodes.client(sleeper);
    assert_eq!(at_sleeper.run(&["SET", "k", "old"]), Reply::ok());
    nodes.signal(sleeper, "STOP");
    // The requests in the leader's socket are older than writes of the new leader. They must see these writes
    // or be rejected.
    at_sleeper.send(&crate::client::command(&["GET", "k"])).expect("the socket has room");
    let mut awake = nodes.client(other);
    crate::nodes::wait_until("the others go on", || awake.run(&["SET", "k", "new"]) == Reply::ok());
    thread::sleep(Duration::from_secs(1));
    nodes.signal(sleeper, "CONT");
    let answer = at_sleeper.read_reply().expect("a reply");
    assert!(answer == Reply::bulk("new") || matches!(answer, Reply::Error(_)), "{answer:?}");
    for _ in 0..20 {
        let answer = at_sleeper.run(&["GET", "k"]);
        assert!(answer == Reply::bulk("new") || matches!(answer, Reply::Error(_)), "{answer:?}");
    }
    crate::nodes::wait_until("it serves again", || at_sleeper.run(&["GET", "k"]) == Reply::bulk("new"));
}

#[test]
fn a_shutdown_waits_while_the_majority_depends_on_the_node() {
    let mut nodes = Nodes::new("shutdown-wait", 3).with(&["--shutdown-wait", "10min"]).started();
    let (leader, followers) = nodes.roles();
    nodes.kill(followers[0]);
    // The second write needs the remaining follower, so the leader is connected with it.
    (0..2).for_each(|_| assert_eq!(nodes.client(leader).run(&["SET", "k", "v"]), Reply::ok()));
    nodes.await_log(leader, &format!("lost the connection to node {}", followers[0]));
    nodes.signal(leader, "TERM");
    nodes.await_log(leader, "the majority depends on this node");
    assert_eq!(nodes.client(leader).run(&["SET", "k", "w"]), Reply::ok());
    nodes.restart(followers[0]);
    assert_eq!(nodes.wait_for_exit(leader).0, Some(0));
}

#[test]
fn a_cluster_that_lacks_its_staging_member_is_degraded_and_delays_a_shutdown() {
    let nodes = Nodes::new("staging-wait", 2).with_manual_membership().with_long_timeouts();
    let mut nodes = nodes.with(&["--shutdown-wait", "10min"]).started();
    let leader = nodes.leader();
    assert_eq!(nodes.client(leader).run(&["SET", "k", "v"]), Reply::ok());
    assert_eq!(nodes.client(leader).run(&["RAFT.ADD", "3", "unix:p3"]), Reply::ok());
    let (code, text) =
        crate::backups::backup::program(&nodes, &["status", "--connect", &format!("unix:c{leader}")]);
    assert_eq!(code, Some(2), "{text}");
    nodes.signal(leader, "TERM");
    nodes.await_log(leader, "the majority depends on this node");
    nodes.start_without_peers(3);
    assert_eq!(nodes.wait_for_exit(leader).0, Some(0));
}
