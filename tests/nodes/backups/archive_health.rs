//! The cluster shows the age of its archive, and damage of it.

use std::assert_matches;
use std::fs;

use super::archive::{Archiver, log_of_archiver, verify};
use super::backup::succeed;
use crate::client::Reply;
use crate::migration::documented_commands::text;
use crate::nodes::{Nodes, wait_until};

fn field(nodes: &Nodes, name: &str) -> Option<u64> {
    let info = text(&nodes.client(1).run(&["INFO", "persistence"]));
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
}

fn status(nodes: &Nodes) -> String {
    succeed(nodes, &["status", "--connect", "unix:c1"])
}

#[test]
fn a_damaged_base_backup_is_reported_and_replaced() {
    let nodes = Nodes::new("archive-damage", 1).started();
    assert!(!status(&nodes).contains("archive"));
    let archiver = Archiver::start(&nodes, &[1], "1h");
    wait_until("the age is reported", || field(&nodes, "archive_age_seconds").is_some());
    assert!(status(&nodes).contains("archive: has all writes until"));
    assert_eq!(field(&nodes, "archive_damage_seconds_ago"), None);
    drop(archiver);
    let files = fs::read_dir(nodes.folder.join("archive")).unwrap().map(|file| file.unwrap().path());
    for base in files.filter(|file| file.extension().is_some_and(|it| it == "backup")) {
        let mut bytes = fs::read(&base).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(base, bytes).unwrap();
    }
    let _archiver = Archiver::spawn(&nodes, &[1], "1h");
    wait_until("it is replaced", || log_of_archiver(&nodes).contains("stored a base backup"));
    assert!(status(&nodes).contains("WARNING: a file of the archive was found damaged or missing"));
    assert!(verify(&nodes).1.contains("can be restored: positions"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_deleted_directory_is_reported_and_ends_the_archiver() {
    let nodes = Nodes::new("archive-deleted", 1).started();
    let mut archiver = Archiver::start(&nodes, &[1], "1h");
    fs::remove_dir_all(nodes.folder.join("archive")).unwrap();
    wait_until("it ends", || archiver.exit_code().is_some());
    assert_eq!(archiver.exit_code(), Some(74), "{}", log_of_archiver(&nodes));
    assert!(field(&nodes, "archive_damage_seconds_ago").is_some());
}

#[test]
fn the_age_survives_restarts_but_no_restore_and_needs_the_permission_for_backups() {
    let mut nodes = Nodes::new("archive-age", 1).started();
    let mut client = nodes.client(1);
    let report = ["RAFT.BACKUP", "ARCHIVE", "COMPLETE", "3600000"];
    wait_until("the cluster has the version", || client.run(&report) == Reply::ok());
    for words in [&report[..2], &report[..3], &["RAFT.BACKUP", "ARCHIVE", "COMPLETE", "-1"]] {
        assert_matches!(client.run(words), Reply::Error(_), "{words:?}");
    }
    assert_eq!(client.run(&["ACL", "SETUSER", "u", "on", ">p", "+@all", "-raft.backup"]), Reply::ok());
    assert_eq!(client.run(&["AUTH", "u", "p"]), Reply::ok());
    assert_matches!(client.run(&["RAFT.BACKUP", "ARCHIVE", "FORGET"]), Reply::Error(_));
    // The node starts from this snapshot.
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    nodes.kill(1);
    nodes.restart(1);
    assert!(status(&nodes).contains("WARNING: the archive ends 1h"));
    assert_eq!(nodes.client(1).run(&["RAFT.BACKUP", "ARCHIVE", "FORGET"]), Reply::ok());
    assert_eq!(field(&nodes, "archive_age_seconds"), None);

    nodes.kill(1);
    fs::remove_dir_all(nodes.data(1)).unwrap();
    succeed(&nodes, &["restore", "copy", "--data", "d1"]);
    nodes.restart(1);
    assert_eq!(field(&nodes, "archive_age_seconds"), None);
}
