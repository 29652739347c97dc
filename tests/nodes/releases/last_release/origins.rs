//! Upgrades of clusters whose directories the last release has filled in each of its ways: `serve
//! --bootstrap`, `bootstrap`, `join`, `auto-membership` for founders and later nodes, `restore` with and
//! without `--if-empty`, `recover`, and `redis-server` with a dump.rdb.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::Release::{New, Old};
use super::{OLD_PROGRAM, OLD_VERSION, Release, SupportedVersions, select};
use crate::backups::backup::succeed;
use crate::client::{Client, Reply};
use crate::membership::auto_membership::{await_voters, lose_disk, replicate};
use crate::nodes::{Nodes, wait_until};

const PEERS: &str = "1=unix:p1,2=unix:p2,3=unix:p3";

/// Three nodes of the last release, which are not started yet. `None` if it is not built.
fn old_nodes(name: &str) -> Option<Nodes> {
    if !Path::new(OLD_PROGRAM).exists() {
        println!("skipped: the last release is not built (tests/developer/last_release.py)");
        return None;
    }
    let mut nodes = Nodes::new(name, 3).with_election_timeout(400);
    select(&mut nodes, Old);
    Some(nodes)
}

fn old_tool(nodes: &Nodes, line: &str) {
    let output = Command::new(OLD_PROGRAM).args(line.split(' ')).current_dir(&nodes.folder).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
}

/// Writes the key `k` to a single node, runs a tool with it, and deletes the node.
fn save_with(nodes: &mut Nodes, line: &str) {
    nodes.start_with_options(1, &["--bootstrap"]);
    nodes.await_ready(1);
    replicate(nodes, 1, "k", "v");
    old_tool(nodes, &format!("{line} --connect unix:c1"));
    lose_disk(nodes, 1);
}

/// Restarts nodes one after the other. Each one writes a key before, and must have all keys afterwards.
fn switch(nodes: &mut Nodes, ids: &[u16], release: Release) {
    select(nodes, release);
    for id in ids {
        let Reply::Integer(keys) = nodes.client(*id).run(&["DBSIZE"]) else { panic!("there is no leader") };
        assert_eq!(nodes.client(*id).run(&["SET", &keys.to_string(), "v"]), Reply::ok());
        nodes.signal(*id, "TERM");
        assert_eq!(nodes.wait_for_exit(*id).0, Some(0));
        nodes.restart(*id);
        assert_eq!(nodes.client(*id).run(&["DBSIZE"]), Reply::Integer(keys + 1));
    }
}

fn await_new_version(nodes: &mut Nodes, ids: &[u16]) {
    await_voters(nodes, ids);
    let latest = SupportedVersions::default().latest.to_string();
    wait_until("the version is active", || ids.iter().all(|id| nodes.info(*id, "cluster_version") == latest));
}

/// Waits for the new version, and replaces the disk of the first node.
fn finish(mut nodes: Nodes) {
    await_new_version(&mut nodes, &[1, 2, 3]);
    let keys = nodes.client(1).run(&["DBSIZE"]);
    lose_disk(&mut nodes, 1);
    nodes.start(1, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
    nodes.kill(2);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), keys);
}

/// Lets the last release begin to replace the disk of node 1, which listens at a wrong address until the
/// others are upgraded.
fn upgrade_during_replacement(mut nodes: Nodes) {
    await_voters(&mut nodes, &[1, 2, 3]);
    lose_disk(&mut nodes, 1);
    nodes = nodes.with_peer_addresses(|_| "unix:wrong".to_owned());
    nodes.start_with_options(1, &["--auto-membership", "--peers", PEERS]);
    nodes = nodes.with_peer_addresses(|id| format!("unix:p{id}"));
    wait_until("it is added", || nodes.client(2).run(&["INFO", "raft"]).text().contains("p1,staging"));
    switch(&mut nodes, &[2, 3], New);
    nodes.kill(1);
    nodes.start(1, &[]);
    finish(nodes);
}

#[test]
#[ignore = "slow"] // It needs another build.
fn bootstrapped_and_joined_nodes_are_upgraded_during_a_replacement() {
    let Some(mut nodes) = old_nodes("origin-manual").map(Nodes::with_manual_membership) else { return };
    nodes.size = 2;
    let bootstrap = "bootstrap --id 2 --data d2 --client unix:c2 --peer unix:p2 --peers 1=unix:p1,2=unix:p2";
    old_tool(&nodes, bootstrap);
    nodes.start(1, &["--bootstrap"]);
    nodes.restart(2);
    replicate(&nodes, 1, "k", "v");
    nodes.start_without_peers(3);
    old_tool(&nodes, "member add 3 unix:p3 --connect unix:c1");
    nodes.size = 3;
    await_voters(&mut nodes, &[1, 2, 3]);
    old_tool(&nodes, "member replace 2 4 unix:p4 --no-wait --connect unix:c1");
    switch(&mut nodes, &[1, 2, 3], New);
    nodes.start_without_peers(4);
    await_new_version(&mut nodes, &[1, 3, 4]);
    lose_disk(&mut nodes, 1);
    nodes.start_without_peers(1);
    assert_eq!(nodes.client(3).run(&["SET", "k", "v"]), Reply::ok());
    succeed(&nodes, &["member", "replace", "1", "1", "unix:p1", "--connect", "unix:c3"]);
    await_voters(&mut nodes, &[1, 3, 4]);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(4));
}

/// The files with the data and the identities, without the zeros that a start adds to the log.
fn contents(nodes: &Nodes, id: u16) -> Vec<(Vec<u8>, PathBuf)> {
    let kinds = [("", "identity"), ("", "peers"), ("log", ".wal"), ("snapshots", ".snapshot")];
    let paths = kinds.into_iter().flat_map(|(folder, ending)| nodes.files(id, folder, ending));
    let read = |path| {
        let mut bytes = fs::read(&path).unwrap();
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
        (bytes, path)
    };
    paths.map(read).collect()
}

#[test]
#[ignore = "slow"] // It needs another build.
fn founders_can_go_back_until_the_new_version_is_active() {
    let Some(mut nodes) = old_nodes("origin-founders").map(Nodes::started) else { return };
    replicate(&nodes, 1, "k", "v");
    switch(&mut nodes, &[1], New);
    wait_until("the new release leads", || nodes.client(1).run(&["RAFT.TRANSFER", "1"]) == Reply::ok());
    // It replaces a disk of the last release.
    lose_disk(&mut nodes, 3);
    select(&mut nodes, Old);
    nodes.start(3, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
    assert!(fs::read(nodes.data(1).join("peers")).unwrap().starts_with(b"+"));
    switch(&mut nodes, &[1], Old);
    assert_eq!(nodes.info(1, "cluster_version"), OLD_VERSION.to_string());
    switch(&mut nodes, &[3, 2, 1], New);
    await_new_version(&mut nodes, &[1, 2, 3]);
    // The new version is in the log at first, and then in a snapshot.
    for _ in 0..2 {
        replicate(&nodes, 2, "k", "v");
        nodes.kill(2);
        let before = contents(&nodes, 2);
        select(&mut nodes, Old);
        let (code, log) = nodes.start_refused(2, &[]);
        assert!(code == Some(64) && log.contains("later release"), "{code:?}: {log}");
        assert!(contents(&nodes, 2) == before, "the files were changed");
        select(&mut nodes, New);
        nodes.restart(2);
        assert_eq!(nodes.client(2).run(&["SAVE"]), Reply::ok());
    }
    finish(nodes);
}

#[test]
#[ignore = "slow"] // It needs another build.
fn a_restored_cluster_is_upgraded_during_a_replacement() {
    let Some(mut nodes) = old_nodes("origin-restore") else { return };
    save_with(&mut nodes, "backup copy");
    old_tool(&nodes, "restore copy --data d1");
    upgrade_during_replacement(nodes.started());
}

#[test]
#[ignore = "slow"] // It needs another build.
fn a_cluster_that_was_restored_at_its_start_replaces_a_disk_with_the_new_release() {
    let Some(mut nodes) = old_nodes("origin-if-empty") else { return };
    save_with(&mut nodes, "backup copy");
    (2..=3).for_each(|id| nodes.start(id, &[]));
    let settings = format!("--id 1 --data d1 --auto-membership --peers {PEERS}");
    old_tool(&nodes, &format!("restore copy --if-empty -- {settings}"));
    nodes.start(1, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
    lose_disk(&mut nodes, 3);
    select(&mut nodes, New);
    nodes.start(3, &[]);
    await_voters(&mut nodes, &[1, 2, 3]);
    switch(&mut nodes, &[1, 2], New);
    finish(nodes);
}

#[test]
#[ignore = "slow"] // It needs another build.
fn a_recovered_cluster_is_upgraded() {
    let Some(mut nodes) = old_nodes("origin-recover").map(Nodes::started) else { return };
    replicate(&nodes, 1, "k", "v");
    nodes.kill(1);
    (2..=3).for_each(|id| lose_disk(&mut nodes, id));
    old_tool(&nodes, "recover --id 1 --data d1 --yes");
    nodes.start_all();
    await_voters(&mut nodes, &[1, 2, 3]);
    switch(&mut nodes, &[3, 2, 1], New);
    finish(nodes);
}

#[test]
#[ignore = "slow"] // It needs another build.
fn a_cluster_that_began_with_a_file_of_redis_is_upgraded() {
    let Some(mut nodes) = old_nodes("origin-rdb") else { return };
    save_with(&mut nodes, "export dump.rdb");
    let mut command = Command::new(OLD_PROGRAM);
    command.arg0("redis-server").args(["--port", "0", "--unixsocket", "s"]).current_dir(&nodes.folder);
    let mut server = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the file is imported", || {
        let reply = Client::connect(&nodes.folder.join("s")).and_then(|mut it| it.request(&["GET", "k"]));
        reply.is_ok_and(|reply| reply == Reply::bulk("v"))
    });
    server.kill().unwrap();
    server.wait().unwrap();
    fs::rename(nodes.folder.join("quorate"), nodes.data(1)).unwrap();
    nodes.start_all();
    await_voters(&mut nodes, &[1, 2, 3]);
    switch(&mut nodes, &[1, 2, 3], New);
    finish(nodes);
}
