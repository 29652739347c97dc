//! Full disks: small file systems in memory, which only root can mount.
//!
//! A write is rejected before anything is proposed, reads continue, and when there is space again, writes
//! continue without manual action.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use super::client::Reply;
use super::load::Load;
use super::nodes::{Nodes, is_root, wait_until};

/// A mounted file system, which is unmounted when it is dropped.
struct Mount(PathBuf);

impl Mount {
    fn new(folder: &Path) -> Option<Mount> {
        fs::create_dir_all(folder).expect("a folder that this test created");
        let mut command = Command::new("mount");
        let status = command.args(["-t", "tmpfs", "-o", "size=256m", "tmpfs"]).arg(folder).status();
        if status.is_ok_and(|status| status.success()) {
            return Some(Mount(folder.to_owned()));
        }
        eprintln!("skipped: nothing can be mounted here");
        None
    }

    /// Fills the file system.
    fn fill(&self) {
        let mut file = File::create(self.0.join("ballast")).expect("a file that this test created");
        for bytes in [1 << 20, 4096, 1] {
            while file.write_all(&vec![1; bytes]).is_ok() {}
        }
    }

    fn empty(&self) {
        fs::remove_file(self.0.join("ballast")).expect("it was made");
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
        // The mount point could not be deleted with the other files of the nodes.
        if let Some(folder) = self.0.parent().filter(|_| !std::thread::panicking()) {
            let _ = fs::remove_dir_all(folder);
        }
    }
}

/// Nodes of which some have small data directories. The mounts must be dropped after the nodes.
fn small(name: &str, size: u16, which: &[u16]) -> Option<(Nodes, Vec<Mount>)> {
    if !is_root("a file system of one's own") {
        return None;
    }
    let mut nodes = Nodes::new(name, size).with(&["--snapshot-bytes", "1g"]).with_long_timeouts();
    let mounts = which.iter().map(|id| Mount::new(&nodes.data(*id))).collect::<Option<Vec<_>>>()?;
    nodes.start_all();
    Some((nodes, mounts))
}

#[test]
fn a_single_node_rejects_writes_until_there_is_space() {
    let Some((mut nodes, mounts)) = small("full-alone", 1, &[1]) else { return };
    assert_eq!(nodes.client(1).run(&["SET", "early", "v"]), Reply::ok());
    wait_until("the next segment is prepared", || nodes.data(1).join("log/spare").exists());
    mounts[0].fill();
    let load = Load::start(&vec![nodes.socket(1); 2], 512 << 10);
    wait_until("the log is full", || nodes.info(1, "log_is_full") == "1");
    let answer = nodes.client(1).run(&["SET", "refused", "v"]);
    assert!(answer.is_error("MISCONF"), "{answer:?}");
    assert_eq!(nodes.client(1).run(&["GET", "early"]), Reply::bulk("v"), "reads continue");
    assert_eq!(nodes.client(1).run(&["GET", "refused"]), Reply::Nil, "what is refused does not happen");
    mounts[0].empty();
    let emptied = Instant::now();
    wait_until("there is space again", || nodes.info(1, "log_is_full") == "0");
    println!("writes are taken again {} ms after there is space", emptied.elapsed().as_millis());
    assert_eq!(nodes.client(1).run(&["SET", "late", "v"]), Reply::ok());
    let outcome = load.stop();
    outcome.assert_kept(&mut nodes.client(1));
    nodes.kill(1);
    nodes.restart(1);
    outcome.assert_kept(&mut nodes.client(1));
    assert_eq!(nodes.client(1).run(&["GET", "refused"]), Reply::Nil);
    drop(nodes);
}

#[test]
#[ignore = "slow"]
fn a_load_takes_snapshots_on_a_small_disk_and_the_node_starts_again_when_it_is_full() {
    if !is_root("a file system of one's own") {
        return;
    }
    let mut nodes = Nodes::new("full-of-log", 1).with_long_timeouts();
    let Some(_mount) = Mount::new(&nodes.data(1)) else { return };
    nodes.start_all();
    let (mut client, value) = (nodes.client(1), "v".repeat(512 << 10));
    let mut replies = (0..1_000).map(|key| {
        // Otherwise the log can take the space of a snapshot that has begun in time.
        wait_until("no snapshot is in progress", || nodes.info(1, "rdb_bgsave_in_progress") == "0");
        client.run(&["SET", &key.to_string(), &value])
    });
    let stored = replies.position(|reply| reply != Reply::ok()).expect("the disk is smaller than the data");
    assert_eq!(nodes.info(1, "log_is_full"), "1");
    let has_snapshot = |file: fs::DirEntry| file.path().extension().is_some_and(|end| end == "snapshot");
    let files = fs::read_dir(nodes.data(1).join("snapshots")).expect("the node has created it");
    assert!(files.flatten().any(has_snapshot), "a snapshot was postponed until there was no space for it");
    for _ in 0..2 {
        nodes.kill(1);
        nodes.restart(1);
        let last = ["STRLEN", &(stored - 1).to_string()];
        wait_until("reads continue", || nodes.client(1).run(&last) == Reply::Integer(512 << 10));
    }
    drop(nodes);
}

#[test]
fn a_follower_with_a_full_disk_does_not_block_writes() {
    let Some((mut nodes, mounts)) = small("full-follower", 3, &[1, 2, 3]) else { return };
    let full = nodes.followers()[0];
    let rest: Vec<u16> = (1..=3).filter(|id| *id != full).collect();
    wait_until("the next segment is prepared", || nodes.data(full).join("log/spare").exists());
    mounts[usize::from(full) - 1].fill();
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 16 << 10);
    wait_until("the log is full", || nodes.info(full, "log_is_full") == "1");
    load.await_more(100);
    mounts[usize::from(full) - 1].empty();
    wait_until("there is space again", || nodes.info(full, "log_is_full") == "0");
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "clients received errors: {:?}", outcome.errors);
    wait_until("it has caught up", || nodes.info(full, "commit") == nodes.info(rest[0], "commit"));
    nodes.kill(rest[0]);
    nodes.leader();
    outcome.assert_kept(&mut nodes.client(full));
    drop(nodes);
}

#[test]
fn a_leader_with_a_full_disk_transfers_its_leadership() {
    let Some((nodes, mounts)) = small("full-leader", 3, &[1, 2, 3]) else { return };
    let full = nodes.leader();
    wait_until("the next segment is prepared", || nodes.data(full).join("log/spare").exists());
    mounts[usize::from(full) - 1].fill();
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 256 << 10);
    wait_until("the log is full", || nodes.info(full, "log_is_full") == "1");
    wait_until("another leads", || nodes.leader() != full);
    // Only a few, because the other disks are small, too.
    load.await_more(20);
    let outcome = load.stop();
    let other = |error: &String| !error.contains("MISCONF") && !error.contains("UNCERTAIN");
    assert!(!outcome.errors.iter().any(other), "{:?}", outcome.errors);
    mounts[usize::from(full) - 1].empty();
    wait_until("there is space again", || nodes.info(full, "log_is_full") == "0");
    outcome.assert_kept(&mut nodes.client(full));
    drop(nodes);
}

#[test]
fn if_no_majority_has_space_writes_are_rejected_at_once() {
    let Some((nodes, mounts)) = small("full-majority", 3, &[1, 2, 3]) else { return };
    let (leader, full) = (nodes.leader(), nodes.followers());
    let once = ["ONCE", "id", "APPEND", "once", "v"];
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&["SET", "expires", "v", "PX", "3000"]), Reply::ok());
    let is_spare_ready = |id: &u16| nodes.data(*id).join("log/spare").exists();
    wait_until("the next segments are prepared", || full.iter().all(is_spare_ready));
    full.iter().for_each(|id| mounts[usize::from(*id) - 1].fill());
    let load = Load::start(&[nodes.socket(leader)], 256 << 10);
    wait_until("the logs are full", || full.iter().all(|id| nodes.info(*id, "log_is_full") == "1"));
    let outcome = load.stop();
    for id in 1..=3 {
        let answer = nodes.client(id).run(&["SET", "refused", "v"]);
        assert!(answer.is_error("MISCONF"), "{answer:?}");
        assert_eq!(nodes.client(id).run(&["GET", "refused"]), Reply::Nil, "reads continue");
    }
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1), "the reply to the first attempt");
    wait_until("keys still expire", || {
        (1..=3).all(|id| nodes.client(id).run(&["GET", "expires"]) == Reply::Nil)
    });
    // A write with an id may be a repetition, so its client must not be told that nothing was done.
    let new = ["ONCE", "new", "APPEND", "new", "v"];
    for id in 1..=3 {
        let answer = nodes.client(id).run(&new);
        assert!(answer.is_error("UNCERTAIN"), "node {id}: {answer:?}");
    }
    mounts[usize::from(full[0]) - 1].empty();
    wait_until("a majority has space again", || nodes.info(full[0], "log_is_full") == "0");
    wait_until("writes continue", || nodes.client(leader).run(&["SET", "late", "v"]) == Reply::ok());
    assert_eq!(nodes.client(leader).run(&new), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&once), Reply::Integer(1));
    assert_eq!(nodes.client(leader).run(&["GET", "once"]), Reply::bulk("v"), "it was executed once");
    outcome.assert_kept(&mut nodes.client(leader));
    drop(nodes);
}
