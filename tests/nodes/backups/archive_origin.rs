//! An archive is continued only by its own cluster, also if another one has the same settings. Nodes with
//! cluster version 6 stand in for release 0.4.0, which has no random ids.

use std::fs;

use super::archive::{Archiver, await_listing, keys, log_of_archiver, restore, verify};
use super::backup::{program, succeed};
use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

fn cluster(version: u16) -> Nodes {
    let mut nodes = Nodes::new("archive-origin", 1);
    nodes.set_release(1, version);
    nodes.started()
}

fn write(nodes: &Nodes, key: &str, count: usize) {
    let mut client = nodes.client(1);
    (0..count).for_each(|_| assert_eq!(client.run(&["SET", key, "1"]), Reply::ok()));
}

fn bootstrap_again(nodes: &mut Nodes, version: u16) {
    nodes.kill(1);
    fs::remove_dir_all(nodes.data(1)).expect("created by this test");
    nodes.set_release(1, version);
    nodes.start_all();
}

/// Makes the node delete all entries that it has so far.
fn delete_log(nodes: &Nodes) {
    for _ in 0..2 {
        succeed(nodes, &["backup", "--connect", "unix:c1", "copy"]);
        write(nodes, "later", 1);
    }
}

/// Waits until the archiver refuses the node. It may have begun `starts` times before.
fn assert_refuses(nodes: &Nodes, mut archiver: Archiver, starts: usize) {
    wait_until("the archiver ends", || {
        let log = log_of_archiver(nodes);
        assert!(log.matches("archiving from").count() <= starts, "{log}");
        archiver.exit_code().is_some()
    });
    let log = log_of_archiver(nodes);
    assert!(archiver.exit_code() == Some(74) && log.contains("belongs to another cluster"), "{log}");
}

#[test]
fn a_cluster_that_was_bootstrapped_again_does_not_continue_the_archive() {
    for (old, new, has_entries) in [(6, 6, true), (6, 6, false), (6, 7, true), (7, 7, true)] {
        let mut nodes = cluster(old);
        write(&nodes, "old", 5);
        let archiver = Archiver::start(&nodes, &[1], "1h");
        if has_entries {
            write(&nodes, "old", 1);
            await_listing(&nodes, &["--key", "old"]);
        }
        bootstrap_again(&mut nodes, new);
        assert_refuses(&nodes, archiver, 1);
        write(&nodes, "new", 20);
        assert_refuses(&nodes, Archiver::spawn(&nodes, &[1], "1h"), 0);
        if new == 7 {
            delete_log(&nodes);
            assert_refuses(&nodes, Archiver::spawn(&nodes, &[1], "1h"), 0);
        }
        assert_eq!(keys(&mut restore(&mut nodes, 2, &[])), ["old".to_owned()].into());
    }
}

#[test]
fn an_archive_without_an_id_is_continued_after_restarts_and_an_upgrade() {
    let mut nodes = cluster(6);
    write(&nodes, "first", 1);
    drop(Archiver::start(&nodes, &[1], "1h"));
    // The log then begins directly after the base backup.
    delete_log(&nodes);
    let _archiver = Archiver::start(&nodes, &[1], "1h");
    for (version, key) in [(6, "restarted"), (7, "upgraded"), (7, "identified")] {
        nodes.kill(1);
        nodes.set_release(1, version);
        nodes.restart(1);
        write(&nodes, key, 1);
        await_listing(&nodes, &["--key", key]);
    }
    assert_eq!(verify(&nodes).0, Some(0), "{}", log_of_archiver(&nodes));
    assert_eq!(keys(&mut restore(&mut nodes, 2, &[])), keys(&mut nodes.client(1)));
}

#[test]
fn clusters_with_the_same_settings_have_their_own_ids_and_files() {
    let mut clusters = [0, 1].map(|_| Nodes::new("ids", 1).started());
    let ids = clusters.each_ref().map(|nodes| {
        write(nodes, "before", 2);
        let _archiver = Archiver::start(nodes, &[1], "1h");
        write(nodes, "k", 1);
        await_listing(nodes, &["--key", "k"]);
        nodes.info(1, "cluster_id")
    });
    assert_ne!(ids[0], ids[1]);
    let [one, other] = &mut clusters;
    one.kill(1);
    one.restart(1);
    assert_eq!(one.info(1, "cluster_id"), ids[0]);
    let both = format!("unix:c1,unix:{}", other.socket(1).display());
    assert!(program(one, &["status", "--connect", &both]).1.contains("different clusters"));
    for file in other.files(1, "../archive", ".entries") {
        fs::copy(&file, one.folder.join("archive").join(file.file_name().expect("a name"))).expect("a copy");
    }
    for (code, text) in [verify(one), program(one, &["restore", "archive", "--data", "d2"])] {
        assert!(code != Some(0) && text.contains("another cluster"), "{text}");
    }
}
