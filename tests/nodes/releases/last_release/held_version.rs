//! With `cluster-version-max`, all nodes run this build, and then return to release 0.7.0 with all writes.

use std::assert_matches;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use quorate_base::prng::Prng;
use quorate_test_support::folder::Folder;

use super::Release::{self, Holding, Last, New};
use super::{assert_equal_data, replace, select, send_all_commands};
use crate::backups::backup::succeed;
use crate::client::{Client, Reply};
use crate::migration::import::{assert_same, content, fill};
use crate::nodes::{Nodes, info_field, wait_until};

/// A client in a database without the generated keys, which may expire at any time.
fn own_database(nodes: &Nodes, id: u16) -> Client {
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["SELECT", "9"]), Reply::ok());
    client
}

#[test]
#[ignore = "slow"] // It needs another build.
fn three_nodes_with_a_held_version_return_to_release_0_7_0() {
    if !Last.is_built() {
        return;
    }
    let mut nodes = Nodes::new("held-version", 3).with_election_timeout(20_000);
    let mut prng = Prng::new(1);
    select(&mut nodes, Last);
    nodes.start_all();
    for id in 1..=3 {
        replace(&mut nodes, id, Holding, id.into());
    }

    // Each node leads once, and ends with a snapshot and a log of this build.
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["RAFT.TRANSFER", &id.to_string()]), Reply::ok());
        send_all_commands(&nodes, id, &mut prng);
        assert_eq!(nodes.client(id).run(&["SAVE"]), Reply::ok());
    }
    let user = ["ACL", "SETUSER", "later", "on", ">sesame", "+get"];
    assert_eq!(nodes.client(1).run(&user), Reply::ok());
    assert_eq!(own_database(&nodes, 1).run(&["FLUSHDB"]), Reply::ok());
    fill(&mut own_database(&nodes, 1));
    succeed(&nodes, &["backup", "--connect", "unix:c1", "--alert-after", "26h", "copy"]);

    let text = succeed(&nodes, &["status", "--connect", "unix:c1,unix:c2,unix:c3"]);
    let lines = "cluster version: 9\nthe version is held by cluster-version-max on nodes 1, 2, 3;";
    assert!(text.contains(lines) && !text.contains("WARNING"), "{text}");

    // First all at once, so that nothing comes from a node of this build.
    let before = content(&mut own_database(&nodes, 1));
    for id in 1..=3 {
        nodes.kill(id);
    }
    select(&mut nodes, Last);
    nodes.start_all();
    for id in 1..=3 {
        assert_same(&content(&mut own_database(&nodes, id)), &before);
        assert_eq!(nodes.client(id).run(&["AUTH", "later", "sesame"]), Reply::ok());
    }
    assert_equal_data(&nodes);

    // Then one after the other, while clients write.
    for (bytes, release) in [(10, Holding), (20, Last)] {
        for id in 1..=3 {
            replace(&mut nodes, id, release, bytes + usize::from(id));
        }
        send_all_commands(&nodes, 2, &mut prng);
        assert_equal_data(&nodes);
        assert_eq!(nodes.info(1, "cluster_version"), "9");
    }
}

/// A single `redis-server`, which is killed with this value.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        self.0.wait().expect("it was started");
    }
}

impl Server {
    fn start(folder: &Folder, release: Release) -> (Server, Client) {
        let (socket, log) = (folder.0.join("s"), folder.0.join("log"));
        let mut command = Command::new(release.program());
        command.arg0("redis-server").args(["--port", "0", "--unixsocket", "s", "--appendonly", "yes"]);
        command.env_remove("QUORATE_PROGRAM").env_remove("QUORATE_BINARIES").envs(release.variable());
        command.current_dir(&folder.0).stdin(Stdio::null());
        command.stdout(File::create(folder.0.join("out")).unwrap()).stderr(File::create(&log).unwrap());

        let mut server = Server(command.spawn().expect("it starts"));
        wait_until("it is ready", || {
            assert_eq!(server.0.try_wait().unwrap(), None, "{}", fs::read_to_string(&log).unwrap());
            fs::read_to_string(folder.0.join("out")).unwrap().contains("ready")
        });
        (server, Client::connect(&socket).expect("it listens"))
    }

    fn stop(mut self) {
        assert!(Command::new("kill").arg(self.0.id().to_string()).status().unwrap().success());
        assert!(self.0.wait().unwrap().success());
    }
}

#[test]
#[ignore = "slow"] // It needs another build.
fn a_redis_server_with_a_held_version_returns_to_release_0_7_0() {
    if !Last.is_built() {
        return;
    }
    let folder = Folder::new("held-redis-server");
    let (server, mut client) = Server::start(&folder, Last);
    assert_eq!(client.run(&["SET", "first", "1"]), Reply::ok());
    server.stop();

    // After a kill, the files of Redis lack the last write, so it must come from the log.
    for is_killed in [true, false] {
        let (server, mut client) = Server::start(&folder, Holding);
        if is_killed {
            fill(&mut client);
        }
        assert_eq!(client.run(&["SAVE"]), Reply::ok());
        assert_matches!(client.run(&["INCR", "after the snapshot"]), Reply::Integer(_));
        assert_eq!(info_field(&mut client, "cluster_version"), "9");
        let before = content(&mut client);
        if is_killed {
            drop(server);
        } else {
            server.stop();
        }

        let (server, mut client) = Server::start(&folder, Last);
        assert_same(&content(&mut client), &before);
        assert_eq!(client.run(&["GET", "first"]), Reply::bulk("1"));
        server.stop();
    }

    // The files of Redis alone are imported into a new node, which has the held version, too.
    fs::remove_dir_all(folder.0.join("quorate")).unwrap();
    for release in [Holding, Last] {
        let (server, mut client) = Server::start(&folder, release);
        assert_eq!(client.run(&["GET", "after the snapshot"]), Reply::bulk("2"));
        assert_eq!(info_field(&mut client, "cluster_version"), "9");
        server.stop();
    }

    let (_server, mut client) = Server::start(&folder, New);
    wait_until("the upgrade is complete", || info_field(&mut client, "cluster_version") != "9");
}
