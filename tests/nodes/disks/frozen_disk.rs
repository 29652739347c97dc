//! A file system on which every write hangs, and a log line that hangs.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::client::{Reply, command};
use crate::nodes::{Nodes, is_root, program, wait_for, wait_until};

/// Half of the time for which heartbeats continue during a command.
const FAILOVER_MAX: Duration = Duration::from_secs(30);

/// Mounts the image `$0` at `$1`, and passes each line of its input to `fsfreeze`. It thaws the file system
/// at the end of the input, and so also if the test is killed.
const KEEPER: &str = r#"
    trap '' HUP INT TERM PIPE
    mkfs.ext4 -q "$0" && mkdir "$1" && mount -o loop "$0" "$1" || exit
    echo ok
    while read option && mountpoint -q "$1" && fsfreeze "$option" "$1"; do echo ok; done
    fsfreeze --unfreeze "$1" 2>/dev/null
    umount --lazy "$1"
"#;

/// A file system in a loop file. It must be dropped before the nodes, which cannot end while it is frozen.
struct LoopDisk(Child);

impl LoopDisk {
    fn mount(nodes: &Nodes, name: &str) -> Option<LoopDisk> {
        if !is_root("a file system in a loop file") {
            return None;
        }
        let image = nodes.folder.join(format!("{name}.image"));
        File::create(&image).unwrap().set_len(1 << 30).unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", KEEPER]).arg(image).arg(nodes.folder.join(name)).process_group(0);
        let mut disk = LoopDisk(shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        if !disk.has_succeeded() {
            eprintln!("skipped: no loop file can be mounted here");
            return None;
        }
        Some(disk)
    }

    fn has_succeeded(&mut self) -> bool {
        BufReader::new(self.0.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "ok")
    }

    fn set_frozen(&mut self, is_frozen: bool) {
        let option = if is_frozen { "--freeze" } else { "--unfreeze" };
        writeln!(self.0.stdin.as_mut().unwrap(), "{option}").unwrap();
        assert!(self.has_succeeded(), "fsfreeze {option}");
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // This closes its input first.
        self.0.wait().unwrap();
    }
}

fn start(nodes: &mut Nodes, leader: u16) {
    nodes.start_all();
    wait_until("the chosen node leads", || {
        nodes.client(nodes.leader()).run(&["RAFT.TRANSFER", &leader.to_string()]);
        nodes.leader() == leader
    });
    write(nodes, leader, "old");
    assert_healthy(nodes, "old");
}

/// The exit code and the output of `quorate status` for these nodes.
fn status(nodes: &Nodes, ids: &[u16]) -> (Option<i32>, String) {
    let addresses: Vec<String> = ids.iter().map(|id| format!("unix:c{id}")).collect();
    let mut status = Command::new(program());
    status.args(["status", "--no-discovery", "--connect", &addresses.join(",")]);
    let output = status.current_dir(&nodes.folder).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

fn write(nodes: &Nodes, id: u16, value: &str) {
    let mut client = nodes.client(id);
    client.stream().set_read_timeout(Some(FAILOVER_MAX)).unwrap();
    wait_for(FAILOVER_MAX, "a write succeeds", || {
        client.request(&["SET", "k", value]).expect("the cluster answers writes") == Reply::ok()
    });
}

fn assert_healthy(nodes: &Nodes, value: &str) {
    for id in 1..=3 {
        wait_until("the cluster is healthy", || status(nodes, &[id]).0 == Some(0));
        assert_eq!(nodes.client(id).run(&["GET", "k"]), Reply::bulk(value));
    }
}

#[test]
fn a_frozen_leader_is_replaced_and_replies_only_after_its_journal() {
    let mut nodes = Nodes::new("frozen-leader", 3);
    let Some(mut disk) = LoopDisk::mount(&nodes, "d1") else { return };
    start(&mut nodes, 1);
    let mut client = nodes.client(1);
    disk.set_frozen(true);
    client.send(&command(&["INCR", "counter"])).unwrap();
    write(&nodes, 2, "first");
    write(&nodes, 3, "new");
    wait_for(FAILOVER_MAX, "status counts the failure", || status(&nodes, &[2]).0 == Some(2));
    client.stream().set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    assert_ne!(client.read_reply().ok(), Some(Reply::Integer(1)), "the journal lacks this entry");
    disk.set_frozen(false);
    assert_healthy(&nodes, "new");
}

#[test]
fn status_counts_a_frozen_follower_as_failed() {
    let mut nodes = Nodes::new("frozen-follower", 3);
    let Some(mut disk) = LoopDisk::mount(&nodes, "d1") else { return };
    start(&mut nodes, 2);
    let mut client = nodes.client(1);
    disk.set_frozen(true);
    write(&nodes, 2, "new");
    // For this read, the follower executes the entry without waiting for its log, and writes its journal.
    client.send(&command(&["GET", "k"])).unwrap();
    wait_for(FAILOVER_MAX, "status counts the failure", || status(&nodes, &[2, 3]).0 == Some(2));
    disk.set_frozen(false);
    assert_healthy(&nodes, "new");
}

#[test]
fn status_fails_while_both_followers_are_frozen() {
    let mut nodes = Nodes::new("frozen-followers", 3).with_election_timeout(2_000);
    let [Some(first), Some(second)] = ["d1", "d2"].map(|name| LoopDisk::mount(&nodes, name)) else { return };
    let mut disks = [first, second];
    start(&mut nodes, 3);
    disks.iter_mut().for_each(|disk| disk.set_frozen(true));
    assert!(nodes.client(3).run_once(&["SET", "k", "old"]).is_error("UNCERTAIN"));
    wait_for(FAILOVER_MAX, "status names the disks", || {
        let (code, text) = status(&nodes, &[3]);
        code == Some(1) && [1, 2].iter().all(|id| text.contains(&format!("the disk of node {id} hangs")))
    });
    disks.iter_mut().for_each(|disk| disk.set_frozen(false));
    assert_healthy(&nodes, "old");
}

#[test]
fn a_leader_whose_log_line_hangs_during_a_command_is_replaced() {
    let mut nodes = Nodes::new("frozen-stderr", 3);
    let Some(mut disk) = LoopDisk::mount(&nodes, "lines") else { return };
    nodes.set_prelude("export TEST_FAULTS=1 && if [ $5 = 1 ]; then exec 2>lines/err; fi");
    start(&mut nodes, 1);
    let mut client = nodes.client(1);
    disk.set_frozen(true);
    client.send(&command(&["GET", "test:panic:1"])).unwrap();
    wait_for(FAILOVER_MAX, "the leader is replaced", || ["2", "3"].contains(&&*nodes.info(2, "leader")));
    write(&nodes, 2, "new");
    disk.set_frozen(false);
    assert_healthy(&nodes, "new");
    assert!(fs::read_to_string(nodes.folder.join("lines/err")).unwrap().contains("an injected bug"));
}

#[test]
fn status_does_not_rely_on_reports_from_before_its_wait_for_a_hanging_node() {
    let mut nodes = Nodes::new("status-waits", 3);
    start(&mut nodes, 2);
    nodes.signal(1, "STOP");
    let (code, text) = status(&nodes, &[1, 2, 3]);
    assert_eq!(code, Some(2), "{text}");
}
