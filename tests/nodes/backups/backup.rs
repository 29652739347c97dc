//! Backups of a running cluster, and new clusters from them.

use std::fs;
use std::process::{Command, Stdio};

use crate::client::Reply;
use crate::helpers::load::Load;
use crate::nodes::{Nodes, is_root, wait_until};

/// Runs the program in the folder of these nodes. Returns the exit code and everything that was printed.
pub(crate) fn program(nodes: &Nodes, words: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(crate::nodes::program());
    command.args(words).current_dir(&nodes.folder).env("QUORATE_PASSWORD", "sesame");
    let output = command.stdin(Stdio::null()).output().expect("the binary starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Runs the program, which must succeed.
pub(crate) fn succeed(nodes: &Nodes, words: &[&str]) -> String {
    let (code, text) = program(nodes, words);
    assert_eq!(code, Some(0), "{words:?}: {text}");
    text
}

/// Three clients write numbered keys in order, while a follower that often replaces its snapshots is backed
/// up. The backup must contain a prefix of the keys of each client.
#[test]
fn a_backup_under_load_is_the_store_at_one_point_in_time() {
    let mut nodes = Nodes::new("backup", 3).with(&["--snapshot-bytes", "64k"]).with_long_timeouts().started();
    let user = ["ACL", "SETUSER", "operator", "on", ">sesame", "+raft.backup", "+get"];
    assert_eq!(nodes.client(1).run(&user), Reply::ok());
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 4_000);
    load.await_more(150);
    let before = load.count();
    let follower = format!("unix:c{}", nodes.followers()[0]);
    let words = ["backup", "--connect", &follower, "--user", "operator", "copy"];
    succeed(&nodes, &words);
    load.await_more(20);
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "{:?}", outcome.errors);
    succeed(&nodes, &["restore", "copy", "--data", "d4", "--id", "4"]);
    nodes.start_without_peers(4);
    nodes.await_ready(4);
    let mut client = nodes.client(4);
    let mut restored = 0;
    for place in 0..3 {
        let written = outcome.acknowledged.keys().filter(|key| key.starts_with(&format!("key:{place}:")));
        let (mut last, count) = (true, written.count());
        for number in 1..=count {
            let key = format!("key:{place}:{number}");
            let value = client.run(&["GET", &key]);
            let is_there = value == Reply::bulk(&outcome.acknowledged[&key]);
            assert!(is_there || value == Reply::Nil, "{key} has its value or none");
            assert!(last || !is_there, "{key} is in the backup, but not the key before it");
            last = is_there;
            restored += usize::from(is_there);
        }
    }
    assert!(restored >= before, "{restored} keys, but {before} were confirmed before the backup");
    assert!(restored < outcome.acknowledged.len(), "the backup ended before the last writes");
    assert_eq!(client.run(&["AUTH", "operator", "sesame"]), Reply::ok(), "users are included");
}

#[test]
fn damaged_backups_and_directories_with_data_are_rejected() {
    let mut nodes = Nodes::new("bad-backup", 1).started();
    assert_eq!(nodes.client(1).run(&["SET", "a", "1"]), Reply::ok());
    succeed(&nodes, &["backup", "--connect", "unix:c1", "good"]);
    let good = fs::read(nodes.folder.join("good")).expect("the backup");
    let mut changed = good.clone();
    changed[good.len() / 2] ^= 1;
    for (bytes, part) in [(&good[..good.len() - 1], "the file ends too early"), (&changed, "damaged at byte")]
    {
        fs::write(nodes.folder.join("bad"), bytes).expect("a file of this test");
        let (code, text) = program(&nodes, &["restore", "bad", "--data", "new"]);
        assert_eq!(code, Some(65), "{text}");
        assert!(text.contains(part) && text.lines().count() == 1, "{text}");
        assert!(!nodes.folder.join("new").exists(), "nothing is left");
    }
    let (code, text) = program(&nodes, &["restore", "good", "--data", "d1"]);
    assert_eq!(code, Some(64), "{text}");
    assert!(text.contains("d1 is not empty"), "{text}");
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::bulk("1"));
    succeed(&nodes, &["restore", "good", "--data", "new"]);
    // A pipe, as from a program that decrypts the file, can be read only once.
    let line = "cat good | \"$0\" restore /dev/stdin --data piped";
    let mut shell = Command::new("sh");
    shell.args(["-c", line, &crate::nodes::program()]).current_dir(&nodes.folder);
    assert!(shell.status().expect("sh is installed").success());
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["GET", "a"]), Reply::bulk("1"));
}

#[test]
fn a_backup_to_a_full_disk_fails_and_keeps_the_last_one() {
    if !is_root("a file system of one's own") {
        return;
    }
    let nodes = Nodes::new("backup-to-full", 1).started();
    let disk = nodes.folder.join("disk");
    fs::create_dir(&disk).expect("a folder of this test");
    let mount = |words: &[&str]| Command::new(words[0]).args(&words[1..]).arg(&disk).status();
    if !mount(&["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs"]).is_ok_and(|status| status.success()) {
        return eprintln!("skipped: nothing can be mounted here");
    }
    assert_eq!(nodes.client(1).run(&["SET", "a", "1"]), Reply::ok());
    let words = ["backup", "--connect", "unix:c1", "disk/copy"];
    succeed(&nodes, &words);
    let first = fs::read(disk.join("copy")).expect("the first backup");
    for key in ["b", "c"] {
        assert_eq!(nodes.client(1).run(&["SET", key, &"x".repeat(1 << 20)]), Reply::ok());
    }
    let (code, text) = program(&nodes, &words);
    let names = fs::read_dir(&disk).expect("the mounted folder").count();
    let last = fs::read(disk.join("copy")).expect("the first backup");
    assert!(mount(&["umount", "-l"]).is_ok_and(|status| status.success()));
    assert_eq!(code, Some(74), "{text}");
    assert!(text.contains("cannot write disk/copy: No space left on device"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    assert!(names == 1 && last == first, "the last backup is unchanged, and no other file remains");
    wait_until("the node goes on", || nodes.client(1).run(&["SET", "d", "1"]) == Reply::ok());
}
