//! What a cluster knows about its backups: only verified ones count, and a missing one is shown.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use super::archive::Archiver;
use super::backup::{program, succeed};
use crate::client::Reply;
use crate::nodes::{Nodes, free_port, wait_until};
use crate::shards::backups::thirds;

/// The fields of INFO about backups.
fn fields(nodes: &Nodes, id: u16) -> Vec<String> {
    let Reply::Bulk(text) = nodes.client(id).run(&["INFO", "persistence"]) else { panic!("no text") };
    let text = String::from_utf8(text).unwrap();
    text.lines().filter_map(|line| line.strip_prefix("backup_")?.split(':').next()).map(Into::into).collect()
}

/// The times of the last backup and of the next one, according to the metrics.
fn times(port: u16) -> [Option<u64>; 2] {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();

    ["quorate_backup_timestamp_seconds ", "quorate_backup_due_timestamp_seconds "]
        .map(|name| text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()))
}

#[test]
fn only_verified_backups_count_and_only_regular_ones_can_be_overdue() {
    let port = free_port();
    let mut nodes =
        Nodes::new("backup-reports", 1).with(&["--http", &format!("tcp:127.0.0.1:{port}")]).started();
    let user = ["ACL", "SETUSER", "nightly", "on", ">sesame", "+raft.backup"];
    assert_eq!(nodes.client(1).run(&user), Reply::ok());
    let back_up = |nodes: &Nodes, words: &[&str]| {
        program(nodes, &[&["backup", "--connect", "unix:c1", "--user", "nightly"], words].concat())
    };
    let status = |nodes: &Nodes| succeed(nodes, &["status", "--connect", "unix:c1"]);

    assert_eq!(back_up(&nodes, &["missing/copy"]).0, Some(74));
    assert_eq!(times(port), [None, None]);

    // The very first of the regular backups fails, and so does the next. That does not postpone the alert.
    assert_eq!(back_up(&nodes, &["missing/copy", "--alert-after", "1s"]).0, Some(74));
    wait_until("it is overdue", || status(&nodes).contains("overdue: none was ever verified"));
    let overdue = times(port);
    assert_matches!(overdue, [None, Some(_)]);
    assert_eq!(back_up(&nodes, &["missing/copy", "--alert-after", "1s"]).0, Some(74));
    assert_eq!(times(port), overdue);

    let (code, text) = back_up(&nodes, &["copy", "--alert-after", "26h"]);
    assert!(code == Some(0) && text.lines().count() == 1, "{text}");
    let [Some(last), Some(due)] = times(port) else { panic!("both are known") };
    assert_eq!(due - last, 26 * 3_600);
    assert!(status(&nodes).contains("last verified backup: "));

    // First the reports come from the log, and then from a snapshot.
    for _ in 0..2 {
        nodes.kill(1);
        nodes.restart(1);
        assert_eq!(nodes.client(1).run(&["SAVE"]), Reply::ok());
        assert_eq!(times(port), [Some(last), Some(due)]);
    }

    // A rehearsal pages nobody.
    assert_eq!(back_up(&nodes, &["copy"]).0, Some(0));
    let mut other = Nodes::new("backup-rehearsal", 1);
    succeed(&other, &["restore", nodes.folder.join("copy").to_str().unwrap(), "--data", "d1"]);
    other.restart(1);
    assert_eq!(fields(&other, 1), [""; 0]);

    for words in [&["ALERT"][..], &["ALERT", "-1"], &["ALERT", "soon"], &["VERIFIED", "1", "2"]] {
        assert!(nodes.client(1).run(&[&["RAFT.BACKUP"], words].concat()).is_error("ERR"), "{words:?}");
    }
    assert_eq!(nodes.client(1).run(&["RAFT.BACKUP", "alert", "off"]), Reply::ok());
    assert_eq!(back_up(&nodes, &["copy"]).0, Some(0));
    assert_matches!(times(port), [Some(_), None]);
}

#[test]
fn a_backup_avoids_a_dead_node_and_all_nodes_know_it() {
    let mut nodes = Nodes::new("backup-any-node", 3).with_long_timeouts().started();
    let followers = nodes.followers();
    nodes.kill(followers[0]);

    let mut command = Command::new(crate::nodes::program());
    command.env("QUORATE_CONNECT", format!("unix:c{},unix:c{}", followers[0], followers[1]));
    let output = command.args(["backup", "copy"]).current_dir(&nodes.folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    nodes.restart(followers[0]);
    wait_until("all nodes know it", || (1..=3).all(|id| fields(&nodes, id) == ["age_seconds"]));
}

#[test]
fn a_spare_address_that_needs_other_credentials_stops_no_backup() {
    let nodes = Nodes::new("backup-spare-address", 1).started();
    let mut command = Command::new(crate::nodes::program());
    command.env("QUORATE_CONNECT", format!("unix:c1,tls:127.0.0.1:{}", free_port()));
    let output = command.args(["backup", "copy"]).current_dir(&nodes.folder).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_backup_of_a_dead_shard_is_not_replaced_by_that_of_another() {
    let mut set = thirds("backup-dead-shard", |_| {});
    let addresses = [0, 1].map(|at| format!("unix:{}", set.0[at].socket(1).display()));
    let file = set.0[0].folder.join("copy");
    let back_up = || {
        let mut command = Command::new(crate::nodes::program());
        command.env("QUORATE_CONNECT", addresses.join(",")).args(["backup", "--one-shard"]).arg(&file);
        (command.output().unwrap().status.code(), std::fs::read(&file).unwrap())
    };

    let (code, saved) = back_up();
    assert_eq!(code, Some(0));
    set.0[0].kill(1);
    assert_eq!(back_up(), (Some(74), saved));
}

#[test]
fn each_shard_gets_the_reports() {
    let set = thirds("backup-reports-shards", |_| {});
    succeed(&set.0[0], &["backup", "--connect", "unix:c1", "--alert-after", "26h", "all"]);
    for nodes in &set.0 {
        assert_eq!(fields(nodes, 1), ["age_seconds", "overdue_seconds"]);
    }
}

#[test]
fn the_base_backups_of_an_archive_count() {
    let nodes = Nodes::new("backup-reports-archive", 1).started();
    let _archiver = Archiver::spawn_with(&nodes, &[1], &["--alert-after", "26h"]);
    wait_until("it is reported", || fields(&nodes, 1) == ["age_seconds", "overdue_seconds"]);
}
