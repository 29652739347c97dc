//! Revisions after a restore or a recovery, and restores from the snapshots of etcd.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

use super::backup::{program, succeed};
use crate::client::Reply;
use crate::etcd::api as etcd;
use crate::nodes::{Nodes, wait_until};

/// Writes with both APIs. Returns the fencing token and the revision of etcd.
fn write(nodes: &Nodes, id: u16) -> (i64, i64) {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["SET", "lock", "1"]), Reply::ok());
    let Reply::Integer(token) = client.run(&["REVISION", "lock"]) else { panic!("a revision is a number") };
    let put = etcd::connect(nodes, id).done("/v3/kv/put", &json!({"key": "YQ=="}));
    (token, put["header"]["revision"].as_str().and_then(|text| text.parse().ok()).expect("a revision"))
}

fn start(nodes: &mut Nodes, id: u16) {
    nodes.start_with_options(id, &[]);
    nodes.await_ready(id);
}

#[test]
fn revisions_never_go_back_and_old_watches_end() {
    let mut nodes = etcd::nodes("revisions", 1).started();
    // A backup of an earlier version would be restored with long revisions.
    wait_until("the cluster has its version", || nodes.has_latest_version(1));
    succeed(&nodes, &["backup", "--connect", "unix:c1", "before-etcd"]);
    write(&nodes, 1);
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    let mut highest = write(&nodes, 1);
    nodes.kill(1);
    for (id, words) in [
        (2, &["restore", "copy"][..]),
        (3, &["restore", "copy"]),
        (4, &["restore", "before-etcd"]),
        (1, &["recover", "--yes"]),
    ] {
        succeed(&nodes, &[words, &["--data", &format!("d{id}"), "--id", &id.to_string()]].concat());
        start(&mut nodes, id);
        let watch = json!({"create_request": {"key": "YQ==", "start_revision": highest.1 + 1}});
        let mut messages = etcd::connect(&nodes, id).stream("/v3/watch", &watch);
        let ended = messages.find(|message| message["result"]["canceled"] == true).expect("the watch ends");
        assert!(ended["result"]["compact_revision"].is_string(), "{words:?}: {ended}");
        let first = write(&nodes, id);
        assert!(first.0 > highest.0 && first.1 > highest.1, "{words:?}: {first:?} after {highest:?}");
        highest = write(&nodes, id);
        assert!(highest.0.max(highest.1) < 10_i64.pow(14), "Lua would round {highest:?}");
        nodes.kill(id);
    }
}

#[test]
fn long_revisions_like_those_of_release_0_4_do_not_go_back() {
    let mut nodes = etcd::nodes("long-revisions", 1).started();
    let mut highest = 628_000_000_000_000;
    for (id, option) in [(2, &["--revision-above", "628000000000000"][..]), (3, &[])] {
        succeed(&nodes, &["backup", "--connect", &format!("unix:c{}", id - 1), "copy"]);
        highest = write(&nodes, id - 1).0.max(highest);
        let words = ["restore", "copy", "--data", &format!("d{id}"), "--id", &id.to_string()];
        assert!(succeed(&nodes, &[&words, option].concat()).contains("more than 14 digits"));
        start(&mut nodes, id);
        let first = write(&nodes, id);
        assert!(first.0.min(first.1) > highest, "{first:?} after {highest}");
    }
}

/// The revision at which a restore by release 0.4.0 would continue now.
fn restored_by_release_0_4() -> i64 {
    (i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap() - 1_735_689_600_000) * 10_000
}

#[test]
fn data_that_release_0_4_may_have_restored_continues_above_its_revisions() {
    let mut nodes = etcd::nodes("old-revisions", 1);
    nodes.set_release(1, 6);
    nodes.start_all();
    write(&nodes, 1);
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    nodes.kill(1);
    let mut highest = restored_by_release_0_4();
    for (id, words) in [(2, ["restore", "copy"]), (1, ["recover", "--yes"]), (3, ["restore", "copy"])] {
        let text =
            succeed(&nodes, &[&words[..], &["--data", &format!("d{id}"), "--id", &id.to_string()]].concat());
        start(&mut nodes, id);
        let first = write(&nodes, id);
        assert!(first.0.min(first.1) > highest, "{words:?}: {first:?} after {highest}");
        assert!(text.contains("more than 14 digits"), "{text}");
        highest = first.0.max(first.1);
    }
    let text = succeed(&nodes, &["restore", "copy", "--data", "d4", "--id", "4", "--short-revisions"]);
    start(&mut nodes, 4);
    assert!(write(&nodes, 4).0 < 10_i64.pow(14) && text.contains("--revision-above"), "{text}");
}

#[test]
fn an_empty_database_has_a_size() {
    let nodes = etcd::nodes("empty-size", 1).started();
    let status = etcd::connect(&nodes, 1).done("/v3/maintenance/status", &json!({}));
    assert!(status["dbSize"] == "4096" && status["dbSizeInUse"] == "4096", "{status}");
}

/// A process of etcd, which is killed in the end.
struct Etcd(Child);

impl Drop for Etcd {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The output of etcdctl. `None` if it fails.
fn etcdctl(nodes: &Nodes, endpoint: &str, words: &str) -> Option<String> {
    let mut command = Command::new("etcdctl");
    command.args(["--endpoints", endpoint, "--command-timeout", "30s"]).args(words.split(' '));
    let output = command.env("ETCDCTL_API", "3").current_dir(&nodes.folder).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn snapshots_of_etcd_and_of_quorate_are_restored() {
    // A Unix socket with this name in the folder.
    const REAL: &str = "unix://client:1";
    if Command::new("etcdctl").arg("version").output().is_err() {
        return eprintln!("skipped: etcdctl is not installed");
    }
    let mut nodes = etcd::nodes("etcd-file", 1);
    let mut command = Command::new("etcd");
    command.args(["--listen-client-urls", REAL, "--advertise-client-urls", REAL]);
    command.args(["--listen-peer-urls", "unix://peer:1"]).current_dir(&nodes.folder).stderr(Stdio::null());
    let Ok(_etcd) = command.spawn().map(Etcd) else { return eprintln!("skipped: etcd is not installed") };
    wait_until("etcd has started", || etcdctl(&nodes, REAL, "put deleted 1").is_some());
    let ctl = |nodes: &Nodes, endpoint: &str, words: &str| etcdctl(nodes, endpoint, words).expect(words);
    let lease = ctl(&nodes, REAL, "lease grant 900").split(' ').nth(1).expect("its id").to_owned();
    let large = (0..6).map(|number| format!("put key{} {}", number % 5, "x".repeat(number * 3_000)));
    let others =
        [&format!("put leased 1 --lease {lease}"), "del deleted", "compact 4", "del key1", "put key1 new"];
    large.chain(others.map(str::to_owned)).for_each(|words| drop(ctl(&nodes, REAL, &words)));
    let content = |nodes: &Nodes, endpoint: &str| {
        let found: Value = ctl(nodes, endpoint, "get a z --write-out json").parse().expect("JSON");
        (found["kvs"].clone(), found["header"]["revision"].as_i64().expect("a revision"))
    };
    let (mut endpoint, (keys, mut revision)) = (REAL.to_owned(), content(&nodes, REAL));
    assert_eq!(keys.as_array().map(Vec::len), Some(6));
    revision = revision.max(restored_by_release_0_4());
    for id in [1, 2] {
        ctl(&nodes, &endpoint, "snapshot save file");
        succeed(&nodes, &["restore", "file", "--data", &format!("d{id}"), "--id", &id.to_string()]);
        start(&mut nodes, id);
        endpoint = format!("127.0.0.1:{}", etcd::port(&nodes, id));
        let found = content(&nodes, &endpoint);
        assert!(found.0 == keys && found.1 > revision, "{found:?}");
        revision = found.1;
    }
    ctl(&nodes, &endpoint, &format!("lease revoke {lease}"));
    assert_eq!(ctl(&nodes, &endpoint, "get leased"), "");

    ctl(&nodes, REAL, "user add root:secret");
    ctl(&nodes, REAL, "snapshot save file");
    let (code, text) = program(&nodes, &["restore", "file", "--data", "with-user"]);
    assert!(code == Some(1) && text.contains("copied: 6 keys\nnot copied: the user \"root\""), "{text}");
    let file = fs::read(nodes.folder.join("file")).expect("the snapshot");
    fs::write(nodes.folder.join("file"), &file[..file.len() - 4_096]).expect("a file of this test");
    let (code, text) = program(&nodes, &["restore", "file", "--data", "cut"]);
    assert!(code == Some(65) && text.contains("checksum"), "{text}");
}
