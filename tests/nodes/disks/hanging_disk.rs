//! A disk whose sync does not return.

use std::fs;
use std::process::Command;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};

/// Enough clients for the large batches of a busy node.
const WRITERS: usize = 40;

const PRELUDE: &str = "export LD_PRELOAD=./hang.so HANG_FILE=hang$5 TEST_FAULTS=1";

/// Lets this system call of a node hang while the file `hangID` exists. Test faults work, too.
pub(crate) fn with_hanging(call: &str, mut nodes: Nodes) -> Nodes {
    fs::write(nodes.folder.join("hang.c"), include_str!("hanging_disk.c").replace("fdatasync", call))
        .unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o", "hang.so", "hang.c"]).current_dir(&nodes.folder);
    assert!(compiler.status().unwrap().success());
    nodes.set_prelude(PRELUDE);
    nodes
}

/// Like [`with_hanging`], but only a snapshot hangs, after its first megabytes.
pub(crate) fn with_hanging_snapshots(nodes: Nodes) -> Nodes {
    let mut nodes = with_hanging("fdatasync", nodes);
    nodes.set_prelude(&format!("{PRELUDE} HANG_THREAD=snapshots"));
    nodes
}

/// Does something while these disks hang.
pub(crate) fn while_hanging<T>(nodes: &Nodes, disks: &[u16], work: impl FnOnce() -> T) -> T {
    let files = || disks.iter().map(|id| nodes.folder.join(format!("hang{id}")));
    files().for_each(|file| fs::write(file, "").unwrap());
    let result = work();
    files().for_each(|file| fs::remove_file(file).unwrap());
    result
}

/// Starts nodes whose syncs can hang. The key `k` has the value `old`.
fn cluster(name: &str, size: u16) -> Nodes {
    let mut nodes = with_hanging("fdatasync", Nodes::new(name, size).with_long_timeouts());
    nodes.start_all();
    assert_eq!(nodes.client(1).run(&["SET", "k", "old"]), Reply::ok());
    nodes
}

fn send_writes(writers: &mut [Client], value: &str) {
    for writer in writers {
        writer.send(&command(&["SET", "k", value])).unwrap();
    }
}

fn await_replies(writers: &mut [Client]) {
    for writer in writers {
        assert_eq!(writer.read_reply().unwrap(), Reply::ok());
    }
}

/// Lets these disks hang in the middle of a load. The returned clients have sent `SET k new`.
fn hang(nodes: &Nodes, disks: &[u16]) -> Vec<Client> {
    let leader = nodes.leader();
    let mut writers: Vec<Client> = (0..WRITERS).map(|_| nodes.client(leader)).collect();
    for _ in 0..10 {
        send_writes(&mut writers, "old");
        await_replies(&mut writers);
    }
    let files = || disks.iter().map(|id| nodes.folder.join(format!("hang{id}")));
    files().for_each(|file| fs::write(file, "").unwrap());
    send_writes(&mut writers, "new");
    wait_until("the syncs hang", || files().all(|file| fs::metadata(file).unwrap().len() > 0));
    writers
}

fn assert_all_nodes_read(nodes: &Nodes, value: &str) {
    for id in 1..=nodes.size {
        assert_eq!(nodes.client(id).run(&["GET", "k"]), Reply::bulk(value), "node {id}");
    }
}

#[test]
fn a_single_node_answers_reads_while_its_disk_hangs() {
    let nodes = cluster("hang-alone", 1);
    let mut writers = hang(&nodes, &[1]);
    assert_all_nodes_read(&nodes, "old");
    fs::remove_file(nodes.folder.join("hang1")).unwrap();
    await_replies(&mut writers);
    assert_all_nodes_read(&nodes, "new");
}

#[test]
fn reads_are_answered_while_all_disks_hang() {
    let nodes = cluster("hang-all", 3);
    let _writers = hang(&nodes, &[1, 2, 3]);
    assert_all_nodes_read(&nodes, "old");
}

#[test]
fn reads_and_writes_are_answered_while_any_one_disk_hangs() {
    let nodes = cluster("hang-one", 3);
    let (leader, followers) = nodes.roles();
    for id in followers.into_iter().chain([leader]) {
        await_replies(&mut hang(&nodes, &[id]));
        assert_all_nodes_read(&nodes, "new");
        fs::remove_file(nodes.folder.join(format!("hang{id}"))).unwrap();
    }
}
