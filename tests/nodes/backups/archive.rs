//! Archives of a running cluster, and restores to a point in time.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use super::backup::{program, succeed};
use crate::client::{Client, Reply};
use crate::helpers::load::Load;
use crate::migration::documented_commands::{elements, text};
use crate::nodes::{Nodes, wait_until};

/// The process `quorate backup --follow`, which writes the directory `archive`. It is killed in the end.
pub(crate) struct Archiver(Child);

impl Archiver {
    /// Starts it with the addresses of these nodes, and waits until the archive can be restored.
    pub(crate) fn start(nodes: &Nodes, ids: &[u16], keep: &str) -> Archiver {
        let archiver = Archiver::spawn(nodes, ids, keep);
        wait_until("it has begun", || log_of_archiver(nodes).contains("archiving from"));
        wait_until("there is a base backup", || verify(nodes).1.contains("can be restored: positions"));
        archiver
    }

    /// Its exit code, if it has ended.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        self.0.try_wait().expect("a child")?.code()
    }

    /// Like [`Archiver::start`], without waiting.
    pub(crate) fn spawn(nodes: &Nodes, ids: &[u16], keep: &str) -> Archiver {
        Archiver::spawn_with(nodes, ids, &["--keep", keep])
    }

    /// Like [`Archiver::spawn`], with any options.
    pub(crate) fn spawn_with(nodes: &Nodes, ids: &[u16], options: &[&str]) -> Archiver {
        let addresses: Vec<String> = ids.iter().map(|id| format!("unix:c{id}")).collect();
        let mut command = Command::new(crate::nodes::program());
        command.args(["backup", "--follow", "archive", "--connect", &addresses.join(",")]).args(options);
        let log = File::create(nodes.folder.join("archiver")).expect("a file of this test");
        command.current_dir(&nodes.folder).stdin(Stdio::null()).stderr(log);
        Archiver(command.spawn().expect("the binary starts"))
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn log_of_archiver(nodes: &Nodes) -> String {
    fs::read_to_string(nodes.folder.join("archiver")).expect("a file of this test")
}

pub(crate) fn verify(nodes: &Nodes) -> (Option<i32>, String) {
    program(nodes, &["archive", "verify", "archive"])
}

/// Waits until the listing with these options is not empty. Returns the words of its lines.
pub(crate) fn await_listing(nodes: &Nodes, options: &[&str]) -> Vec<Vec<String>> {
    let mut listing = String::new();
    wait_until("the archive has the command", || {
        listing = program(nodes, &[&["archive", "list", "archive"], options].concat()).1;
        listing.contains("command and keys")
    });
    let lines = listing.lines().filter(|line| line.starts_with(|letter: char| letter.is_ascii_digit()));
    lines.map(|line| line.split_whitespace().map(str::to_owned).collect()).collect()
}

pub(crate) fn keys(client: &mut Client) -> BTreeSet<String> {
    elements(&client.run(&["KEYS", "*"])).iter().map(text).collect()
}

/// Restores the archive as node `id`, and starts it.
pub(crate) fn restore(nodes: &mut Nodes, id: u16, options: &[&str]) -> Client {
    let words = ["restore", "archive", "--data", &format!("d{id}"), "--id", &id.to_string()];
    succeed(nodes, &[&words, options].concat());
    nodes.start_with_options(id, &[]);
    nodes.await_ready(id);
    nodes.client(id)
}

#[test]
fn a_flushall_under_load_is_found_and_undone() {
    let mut nodes = Nodes::new("archive", 3).started();
    let user = ["ACL", "SETUSER", "intern", "on", ">secret", "+@all", "~*"];
    assert_eq!(nodes.client(1).run(&user), Reply::ok());
    let load = Load::start(&[1, 2, 3].map(|id| nodes.socket(id)), 100);
    load.await_more(50);
    let mut archiver = None;
    for _ in 0..2 {
        // The archiver is killed, too, and then loses its node.
        drop(archiver);
        let (leader, followers) = nodes.roles();
        archiver = Some(Archiver::start(&nodes, &[leader, followers[0], followers[1]], "1h"));
        nodes.kill(leader);
        load.await_more(100);
        nodes.restart(leader);
        load.await_more(100);
    }
    let mut intern = nodes.client(nodes.leader());
    assert_eq!(intern.run(&["AUTH", "intern", "secret"]), Reply::ok());
    let count_before = load.count();
    assert_eq!(intern.run(&["FLUSHALL"]), Reply::ok());
    load.await_more(100);
    let (outcome, after) = (load.stop(), keys(&mut intern));

    let found = await_listing(&nodes, &["--around", "1 second ago", "--command", "flushall"]);
    let [[position, time, rest @ ..]] = found.iter().map(Vec::as_slice).collect::<Vec<_>>()[..] else {
        panic!("{found:?}")
    };
    assert_eq!(rest, ["intern", "0", "FLUSHALL"]);
    assert!(succeed(&nodes, &["archive", "verify", "archive"]).contains("no gaps and no damage"));
    let mut restored = restore(&mut nodes, 4, &["--before", position]);
    let before = keys(&mut restored);
    assert!(before.len() >= count_before && after.len() >= 90 && before.is_disjoint(&after));
    for (key, value) in outcome.acknowledged.iter().filter(|(key, _)| !after.contains(*key)) {
        assert_eq!(restored.run(&["GET", key]), Reply::bulk(value), "{key} was written before FLUSHALL");
    }
    // Other writes can have the same millisecond as FLUSHALL.
    for (option, point, counts) in [
        ("--before", position, before.len()..before.len() + 1),
        ("--before", time, before.len() - 20..before.len() + 1),
        ("--until", time, 0..20),
    ] {
        let text = succeed(&nodes, &["export", "--backup", "archive", option, point, "keys.rdb"]);
        let count = text.split("copied: ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
        assert!(count.is_some_and(|count| counts.contains(&count)), "{option} {point}, {counts:?}: {text}");
    }
    let (code, text) = program(&nodes, &["backup", "--follow", "archive", "--connect", "unix:c1"]);
    assert!(code == Some(64) && text.contains("in use by another process"), "{text}");
    drop(archiver);
    let (code, text) = program(&nodes, &["backup", "--follow", "archive", "--connect", "unix:c4"]);
    assert!(code == Some(74) && text.contains("belongs to another cluster"), "{text}");
}

#[test]
fn the_listing_shows_commands_in_transactions_and_no_values() {
    let nodes = Nodes::new("archive-list", 1).started();
    let _archiver = Archiver::start(&nodes, &[1], "1h");
    let (mut client, large) = (nodes.client(1), "x".repeat(5 << 20));
    let commands = format!(
        "SET large {large}|SELECT 3|MULTI|MSET a secret b\n secret|GET a|LPUSH l secret|EXEC|BLPOP l 0|\
         ACL SETUSER u >secret|EVAL redis.call('del',KEYS[1]) 1 a"
    );
    for command in commands.split('|') {
        assert!(!matches!(client.run(&command.split(' ').collect::<Vec<_>>()), Reply::Error(_)));
    }
    await_listing(&nodes, &["--command", "EVAL"]);
    let listed = |options| await_listing(&nodes, options).into_iter().map(|words| words[3..].join(" "));
    let expected =
        ["0 SET large", r#"3 MSET a "b\n""#, "3 LPUSH l", "3 BLPOP l", "3 ACL SETUSER", "3 EVAL a"];
    assert_eq!(listed(&[]).collect::<Vec<_>>(), expected);
    assert_eq!(listed(&["--key", "a"]).collect::<Vec<_>>(), [expected[1], expected[5]]);
}

#[test]
fn a_gap_is_reported_until_it_is_older_than_the_retention_time() {
    let mut nodes = Nodes::new("archive-gap", 1).started();
    drop(Archiver::start(&nodes, &[1], "1h"));
    // After a restart, the node does not know that the archive needs its log.
    nodes.kill(1);
    nodes.restart(1);
    let mut client = nodes.client(1);
    for key in ["a", "b"] {
        assert_eq!(client.run(&["SET", key, "1"]), Reply::ok());
        succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    }
    // The deletion of the old entries is part of the next write to the log.
    assert_eq!(client.run(&["SET", "c", "1"]), Reply::ok());
    let archiver = Archiver::start(&nodes, &[1], "1h");
    let position: u64 = await_listing(&nodes, &["--key", "c"])[0][0].parse().expect("a position");
    wait_until("a base backup follows the gap", || verify(&nodes).1.matches("can be restored").count() == 2);
    let (code, text) = verify(&nodes);
    // The report of the last backup lies between its snapshot and that write.
    assert!(code == Some(1) && text.contains(&format!(" to {} are missing", position - 2)), "{text}");
    assert!(log_of_archiver(&nodes).contains("WARN gap: positions"));
    let in_gap = (position - 3).to_string();
    let (code, text) = program(&nodes, &["restore", "archive", "--until", &in_gap, "--data", "d2"]);
    assert!(code == Some(1) && text.contains("gap: positions") && !nodes.data(2).exists(), "{text}");
    drop(archiver);
    let _archiver = Archiver::start(&nodes, &[1], "1s");
    wait_until("the files before the gap are deleted", || verify(&nodes).0 == Some(0));
    assert_eq!(keys(&mut restore(&mut nodes, 2, &[])), keys(&mut client));
}
