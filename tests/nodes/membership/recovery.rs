//! Two of three disks are lost (R18). The survivor becomes a new cluster, which grows to three nodes again.

use std::fs;

use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::helpers::load::Load;
use crate::helpers::relay::Relay;
use crate::nodes::{Nodes, wait_until};

/// The ids and roles of the members, according to one node.
fn members(nodes: &Nodes, of: u16) -> String {
    let Reply::Bulk(info) = nodes.client(of).run(&["INFO", "raft"]) else { panic!("INFO is a text") };
    let info = String::from_utf8(info).expect("INFO is a text");
    let role = |line: &str| {
        let (id, rest) = line.strip_prefix("member")?.split_once(":address=")?;
        Some(format!("{id} {}", rest.rsplit(',').next()?))
    };
    info.lines().filter_map(role).collect::<Vec<_>>().join(", ")
}

#[test]
fn after_the_loss_of_two_disks_the_third_node_grows_to_a_new_cluster() {
    let mut nodes =
        Nodes::new("lost-majority", 3).with_manual_membership().with(&["--snapshot-bytes", "64k"]);
    nodes = nodes.with_long_timeouts().started();
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 1_000);
    load.await_more(300);
    let survivor = nodes.followers()[0];
    let lost: Vec<u16> = (1..=3).filter(|id| *id != survivor).collect();
    let (name, data) = (survivor.to_string(), format!("d{survivor}"));
    let recover = ["recover", "--id", &name, "--data", &data];
    let (code, text) = program(&nodes, &[&recover[..], &["--yes"]].concat());
    assert_eq!(code, Some(64), "{text}");
    assert!(text.contains("is in use by another process") && text.lines().count() == 1, "{text}");
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "the running cluster is not affected: {:?}", outcome.errors);
    wait_until("the survivor has everything", || {
        lost.iter().all(|id| nodes.info(*id, "commit") == nodes.info(survivor, "commit"))
    });
    (1..=3).for_each(|id| nodes.kill(id));
    // One of the lost disks comes back later.
    nodes.copy_data(lost[1]);
    lost.iter().for_each(|id| fs::remove_dir_all(nodes.data(*id)).expect("created by this test"));
    let (code, text) = program(&nodes, &recover);
    assert_eq!(code, Some(1), "{text}");
    for part in [
        "the voters 1, 2, 3",
        "Its last log entry is",
        "no client writes since",
        "WARNING",
        "nothing was changed",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    succeed(&nodes, &[&recover[..], &["--yes"]].concat());
    nodes.start_with_options(survivor, &[]);
    nodes.await_ready(survivor);
    outcome.assert_kept(&mut nodes.client(survivor));
    for id in &lost {
        nodes.start_without_peers(*id);
        nodes.await_log(*id, "waiting to be added to a cluster");
        // The leader rejects it while it promotes the node before.
        let (name, address) = (id.to_string(), format!("unix:p{id}"));
        wait_until("the node is added", || {
            let reply = nodes.client(survivor).run(&["RAFT.ADD", &name, &address]);
            // An earlier attempt with an unknown outcome may have added it.
            reply == Reply::ok() || matches!(&reply, Reply::Error(text) if text.contains("already a member"))
        });
    }
    wait_until("all three vote", || members(&nodes, survivor) == "1 voter, 2 voter, 3 voter");
    // The old node has the same id, secret and name of the cluster as one of the new ones.
    nodes.start_copied(lost[1]);
    nodes.await_log(survivor, "belongs to another cluster");
    nodes.kill(survivor);
    for id in lost {
        wait_until("the other two go on", || nodes.client(id).run(&["SET", "after", "it"]) == Reply::ok());
        outcome.assert_kept(&mut nodes.client(id));
    }
}

/// Restores the state before the last step of a recovery: the log and the snapshots are replaced, but not the
/// identity.
#[test]
fn an_interrupted_recovery_is_completed_by_the_next_one() {
    let mut nodes = Nodes::new("interrupted-recovery", 1).started();
    assert_eq!(nodes.client(1).run(&["SET", "a", "1"]), Reply::ok());
    nodes.kill(1);
    succeed(&nodes, &["recover", "--data", "d1", "--yes"]);
    let data = nodes.data(1);
    let kept = || {
        let entries =
            fs::read_dir(&data).expect("the data directory").map(|entry| entry.expect("a file").path());
        entries.filter(|path| path.to_string_lossy().contains("before-recovery")).collect::<Vec<_>>()
    };
    fs::create_dir_all(data.join("recovery/new")).expect("a folder of this test");
    fs::rename(&kept()[0], data.join("recovery/old")).expect("the old files");
    fs::rename(data.join("identity"), data.join("recovery/new/identity")).expect("the new identity");
    fs::copy(data.join("recovery/old/identity"), data.join("identity")).expect("the old identity");
    let (code, text) = nodes.start_refused(1, &[]);
    assert_eq!(code, Some(64), "{text}");
    assert!(text.contains("a recovery of d1 was interrupted"), "{text}");
    succeed(&nodes, &["recover", "--data", "d1"]);
    assert!(kept().len() == 1 && !data.join("recovery").exists(), "the old files are kept");
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn a_node_of_a_cluster_that_never_had_a_leader_can_be_recovered() {
    let mut nodes = Nodes::new("never-led", 3).with_manual_membership();
    nodes.start(1, &["--bootstrap"]);
    wait_until("it listens", || nodes.client(1).run(&["PING"]) == Reply::Status("PONG".to_owned()));
    nodes.kill(1);
    succeed(&nodes, &["recover", "--id", "1", "--data", "d1", "--yes"]);
    nodes.start_with_options(1, &[]);
    nodes.await_ready(1);
    assert_eq!(nodes.client(1).run(&["SET", "k", "v"]), Reply::ok());
}

#[test]
fn the_successor_of_a_recovered_node_does_not_take_its_first_snapshot_for_its_own() {
    let nodes = Nodes::new("earlier-member", 1).with_manual_membership().with_election_timeout(500);
    let mut nodes = nodes.started();
    assert_eq!(nodes.client(1).run(&["SET", "k", "old"]), Reply::ok());
    nodes.kill(1);
    succeed(&nodes, &["recover", "--id", "1", "--data", "d1", "--yes"]);
    nodes.restart(1);
    // These entries lie between the snapshot and the next membership, and take long on a slow link.
    let value = "v".repeat(50_000);
    (0..100).for_each(|_| assert_eq!(nodes.client(1).run(&["SET", "k", &value]), Reply::ok()));
    for (id, name, address) in [(2, "2", "unix:p2"), (3, "3", "unix:p3")] {
        nodes.start_without_peers(id);
        succeed(&nodes, &["member", "add", name, address, "--connect", "unix:c1"]);
    }
    succeed(&nodes, &["member", "remove", "1", "--connect", "unix:c2"]);
    nodes.kill(1);
    fs::remove_dir_all(nodes.data(1)).unwrap();
    let _relay = Relay::start(&nodes.folder.join("slow"), nodes.folder.join("new"), 100_000);
    nodes = nodes.with_peer_addresses(|_| "unix:new".to_owned());
    nodes.start_with_options(1, &["--join", "--peers", "1=unix:slow"]);
    wait_until("the node is added", || {
        nodes.client(2).run(&["RAFT.ADD", "1", "unix:slow"]);
        members(&nodes, 2).starts_with("1 staging")
    });
    nodes.await_log(1, "snapshot up to entry");
    wait_until("it has the first snapshot", || members(&nodes, 1) == "1 voter");
    (2..=3).for_each(|id| nodes.kill(id));
    nodes.kill(1);
    nodes.start_with_options(1, &[]);
    nodes.await_log(1, "listening for clients");
    // Without a leader, the write ends with an error or with its connection after some election timeouts.
    let reply = nodes.client(1).request(&["SET", "k", "lost"]).ok();
    assert!(reply != Some(Reply::ok()) && !nodes.log(1).contains("was elected"), "{reply:?}");
}
