//! `--switch` and `--follow` report success only if the cluster has all data of the source.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

use quorate_rdb::FileWriter;

use super::documented_commands::{elements, text};
use super::follower::{Follower, SOURCE_OPTIONS, await_copy, await_follower, log, switch};
use crate::client::{Client, Reply, read_reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, free_port, wait_until};

/// Executes commands, whose words are separated by spaces. All must succeed.
pub(crate) fn execute(client: &mut Client, commands: &[&str]) {
    for command in commands {
        let reply = client.run(&command.split(' ').collect::<Vec<_>>());
        assert!(!reply.is_error(""), "{command}: {reply:?}");
    }
}

/// A node that follows a server, and has its snapshot.
pub(crate) struct Move {
    pub(crate) follower: Follower,
    pub(crate) source: Client,
    pub(crate) cluster: Client,
    pub(crate) redis: Redis,
    pub(crate) nodes: Nodes,
}

impl Move {
    /// The server executes `commands` before the snapshot. `None` if it is not installed.
    pub(crate) fn start(release: Release, options: &[&str], commands: &[&str]) -> Option<Move> {
        let nodes = Nodes::for_clients("move").with(&["--value-bytes-max", "2m"]).started();
        let redis = Redis::start_release(release, &nodes.folder, &[&SOURCE_OPTIONS, options].concat())?;
        let mut source = redis.client();
        execute(&mut source, commands);
        let follower = Follower::start(&nodes, "unix:redis");
        await_follower(&nodes, "; following");
        Some(Move { follower, source, cluster: nodes.client(1), redis, nodes })
    }

    /// Switches, which must succeed.
    pub(crate) fn assert_switches(&self) {
        let (code, text) = switch(&self.nodes, "unix:redis", &[]);
        assert!(code == Some(0) && text.contains("the cluster has all changes"), "{code:?}: {text}");
    }
}

/// `--switch` must fail with this exit code, and print these texts.
fn assert_refused(nodes: &Nodes, from: &str, expected: i32, parts: &[&str]) {
    let (code, text) = switch(nodes, from, &[]);
    assert!(code == Some(expected) && !text.contains("has all changes"), "{code:?}: {text}");
    parts.iter().for_each(|part| assert!(text.contains(part), "{part}: {text}"));
}

/// Starts a server whose socket is `FOLDER/redis`.
fn start_other(nodes: &Nodes, folder: &str, options: &[&str]) -> Redis {
    let folder = nodes.folder.join(folder);
    fs::create_dir(&folder).expect("a new folder");
    Redis::start_in(&folder, &[&SOURCE_OPTIONS, options].concat()).expect("it is installed")
}

/// The cluster refuses the first command when it is queued, and the second one when it is executed.
#[test]
fn a_change_that_was_not_copied_prevents_the_switch_also_after_a_restart() {
    let Some(mut moving) = Move::start(Release::Redis7, &["--databases", "17"], &[]) else { return };
    moving.source.run(&["SET", "long", &"x".repeat(3 << 20)]);
    execute(&mut moving.source, &["SETRANGE sparse 100000000 x", "DEL sparse", "SELECT 16", "SET far 1"]);
    await_follower(&moving.nodes, "SETRANGE");
    await_copy(&moving.nodes, &mut moving.source);
    let parts = ["\"long\": the command SET", "\"sparse\": the command SETRANGE", "\"far\"", "--force"];
    assert_refused(&moving.nodes, "unix:redis", 1, &parts);
    drop(moving.follower);
    let follower = Follower::start(&moving.nodes, "unix:redis");
    execute(&mut moving.source, &["SELECT 0", "SET later 1"]);
    assert_refused(&moving.nodes, "unix:redis", 1, &parts);
    let (code, text) = switch(&moving.nodes, "unix:redis", &["--force"]);
    assert!(
        code == Some(1) && text.contains("incomplete copy") && text.contains(parts[0]),
        "{code:?}: {text}"
    );
    assert_eq!(follower.finish(&moving.nodes).0, Some(1));
    assert_eq!(moving.cluster.run(&["KEYS", "*"]), Reply::Array(vec![Reply::bulk("later")]));
}

#[test]
fn a_key_that_the_snapshot_has_lost_prevents_the_switch_after_a_restart() {
    let Some(moving) = Move::start(Release::Redis7, &[], &["SETRANGE long 3000000 x"]) else { return };
    drop(moving.follower);
    let _follower = Follower::start(&moving.nodes, "unix:redis");
    assert_refused(&moving.nodes, "unix:redis", 1, &["\"long\": ERR"]);
}

#[test]
fn a_source_that_has_restarted_is_copied_again_before_the_switch() {
    let Some(mut moving) = Move::start(Release::Redis7, &[], &[]) else { return };
    moving.source.run(&["SET", "key", &"old".repeat(1_000)]);
    await_copy(&moving.nodes, &mut moving.source);
    drop(moving.follower);
    moving.redis.restart();
    execute(&mut moving.redis.client(), &["SET key new"]);
    assert_refused(&moving.nodes, "unix:redis", 64, &["before a restart"]);
    moving.follower = Follower::start(&moving.nodes, "unix:redis");
    moving.assert_switches();
    assert_eq!(moving.cluster.run(&["GET", "key"]), Reply::bulk("new"));
    assert_eq!(moving.follower.finish(&moving.nodes).0, Some(0));
}

/// The cluster can follow a replica, but only its primary can stop the writes.
#[test]
fn a_replica_cannot_switch() {
    let nodes = Nodes::for_clients("switch-replica").started();
    let port = free_port().to_string();
    let options = [&SOURCE_OPTIONS[..], &["--bind", "127.0.0.1", "--port", &port]].concat();
    let Some(primary) = Redis::start(&nodes, &options) else { return };
    execute(&mut primary.client(), &["SET key 1"]);
    let replica = start_other(&nodes, "replica", &["--replicaof", &format!("127.0.0.1 {port}")]);
    wait_until("the replica has the key", || replica.client().run(&["GET", "key"]) == Reply::bulk("1"));
    let follower = Follower::start(&nodes, "unix:replica/redis");
    await_follower(&nodes, "; following");
    assert_refused(&nodes, "unix:replica/redis", 64, &["is a replica", &port]);
    execute(&mut primary.client(), &["SET key 2"]);
    assert_eq!(switch(&nodes, "unix:redis", &[]).0, Some(0));
    assert_eq!(nodes.client(1).run(&["GET", "key"]), Reply::bulk("2"));
    assert_eq!(follower.finish(&nodes).0, Some(0));
}

#[test]
fn another_server_cannot_switch() {
    let Some(moving) = Move::start(Release::Redis7, &[], &["SET key 1"]) else { return };
    let other = start_other(&moving.nodes, "other", &[]);
    execute(&mut other.client(), &["SET key 1"]);
    assert_refused(&moving.nodes, "unix:other/redis", 64, &["another server"]);
    execute(&mut other.client(), &["SET key 2"]);
    moving.assert_switches();
}

#[test]
fn a_second_follower_does_not_delete_the_keys_of_the_first() {
    let Some(mut moving) = Move::start(Release::Redis7, &[], &["SET first 1"]) else { return };
    let other = start_other(&moving.nodes, "other", &[]);
    execute(&mut other.client(), &["SET second 1"]);
    let mut second = Follower::start(&moving.nodes, "unix:other/redis");
    wait_until("it has ended or follows", || {
        second.has_ended() || log(&moving.nodes).contains("following unix:other")
    });
    assert_eq!(
        moving.cluster.run(&["MGET", "first", "second"]),
        Reply::Array(vec![Reply::bulk("1"), Reply::Nil])
    );
    let (code, text) = second.finish(&moving.nodes);
    assert!(code == Some(64) && text.contains("a copy of another server"), "{code:?}: {text}");
    moving.assert_switches();
}

#[test]
fn a_follower_fails_if_the_cluster_is_emptied() {
    let Some(mut moving) = Move::start(Release::Redis7, &[], &["SET key 1"]) else { return };
    execute(&mut moving.cluster, &["FLUSHALL"]);
    execute(&mut moving.source, &["SET key 2"]);
    let (code, text) = moving.follower.finish(&moving.nodes);
    assert!(code == Some(1) && text.contains("was deleted"), "{code:?}: {text}");
}

/// A client has written to the cluster too early.
#[test]
fn the_switch_compares_both_sides() {
    let commands = ["MSET same 1 changed 1 deleted 1 mortal 1", "RPUSH list a b", "XADD stream 1-1 a b"];
    let Some(mut moving) = Move::start(Release::Redis7, &[], &commands) else { return };
    let changes =
        ["MSET changed 2 added 1", "DEL deleted", "EXPIRE mortal 100000", "LMOVE list list LEFT RIGHT"];
    execute(&mut moving.cluster, &changes);
    execute(&mut moving.cluster, &["XGROUP CREATE stream group 0", "SELECT 5", "SET elsewhere 1"]);
    let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
    assert_eq!(moving.cluster.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
    let parts = [
        "\"changed\"",
        "\"list\"",
        "\"stream\"",
        "\"deleted\": missing",
        "\"mortal\": the cluster has another expiry",
    ];
    let more = ["\"added\"", "\"elsewhere\"", "name=lib", "3 keys, such as"];
    assert_refused(&moving.nodes, "unix:redis", 1, &[&parts[..], &more].concat());
    // Both continue.
    execute(&mut moving.source, &["SET same 2"]);
    await_copy(&moving.nodes, &mut moving.source);
    assert_eq!(moving.nodes.client(1).run(&["GET", "same"]), Reply::bulk("2"));
}

/// The client has written before replication began, so the source would count any replica that is connected.
#[test]
fn wait_counts_the_cluster_when_it_has_the_snapshot() {
    for release in [Release::Redis7, Release::Redis8, Release::Valkey9] {
        let nodes = Nodes::for_clients("follow-counted").started();
        let Some(redis) = Redis::start_release(release, &nodes.folder, &SOURCE_OPTIONS) else { continue };
        let mut source = redis.client();
        source.run(&["EVAL", "for i = 1, 10000 do redis.call('SET', i, i) end", "0"]);
        let _follower = Follower::start(&nodes, "unix:redis");
        assert_eq!(source.run(&["WAIT", "1", "50000"]), Reply::Integer(1));
        // One key contains the progress.
        assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(10_001), "{release:?}");
        await_follower(&nodes, "; following");
        assert!(!log(&nodes).contains("again"), "{release:?}: {}", log(&nodes));
    }
}

/// The source delays each key of its snapshot. Meanwhile, one command is longer than its backlog.
#[test]
fn changes_during_a_snapshot_need_not_fit_into_the_backlog() {
    let nodes = Nodes::for_clients("follow-backlog").started();
    let options =
        ["--repl-diskless-sync-delay", "0", "--repl-backlog-size", "16kb", "--rdb-key-save-delay", "200000"];
    let Some(redis) = Redis::start(&nodes, &options) else { return };
    let mut source = redis.client();
    execute(&mut source, &["MSET a 1 b 2 c 3"]);
    let follower = Follower::start(&nodes, "unix:redis");
    let mut cluster = nodes.client(1);
    wait_until("a snapshot begins", || {
        cluster.run(&["EXISTS", "quorate-import:follow"]) == Reply::Integer(1)
    });
    source.run(&["EVAL", "for i = 1, 300 do redis.call('APPEND', 'a', string.rep('x', 1000)) end", "0"]);
    await_follower(&nodes, "; following");
    assert_eq!(switch(&nodes, "unix:redis", &[]).0, Some(0));
    assert_eq!(
        (follower.finish(&nodes).0, cluster.run(&["STRLEN", "a"])),
        (Some(0), Reply::Integer(300_001))
    );
}

/// The source is a script, so that it sees every acknowledgement. The cluster cannot load the snapshot at
/// first, because its clients are paused.
#[test]
fn the_offset_of_a_snapshot_is_acknowledged_when_the_cluster_has_it() {
    let nodes = Nodes::for_clients("follow-wait").started();
    let mut cluster = nodes.client(1);
    let listener = UnixListener::bind(nodes.folder.join("source")).expect("a free path");
    let _follower = Follower::start(&nodes, "unix:source");
    // Without a reply to INFO, the snapshot and the changes come on one connection.
    drop(listener.accept().expect("a client"));
    let mut link = BufReader::new(listener.accept().expect("a replica").0);
    drop(listener);
    for reply in ["PONG", "OK", "OK", "FULLRESYNC history 1000"] {
        read_reply(&mut link).expect("a request");
        write!(link.get_mut(), "+{reply}\r\n").expect("a connection");
    }
    wait_until("it expects a snapshot", || {
        cluster.run(&["EXISTS", "quorate-import:follow"]) == Reply::Integer(1)
    });
    execute(&mut cluster, &["CLIENT PAUSE 60000 WRITE"]);
    let snapshot = FileWriter::new(10).finish();
    link.get_mut()
        .write_all(&[format!("${}\r\n", snapshot.len()).as_bytes(), &snapshot].concat())
        .expect("a connection");
    let acknowledged =
        |link: &mut dyn BufRead| text(&elements(&read_reply(&mut &mut *link).expect("a request"))[2]);
    assert_eq!(acknowledged(&mut link), "0");
    execute(&mut cluster, &["CLIENT UNPAUSE"]);
    wait_until("the snapshot is acknowledged", || acknowledged(&mut link) == "1000");
}

/// The numbers of keys are equal in the end, so a sample would not be enough.
#[test]
fn all_keys_are_compared_if_the_cluster_evicts_keys() {
    let commands = ["RPUSH jobs a b c", "EXPIRE jobs 100000", "SETRANGE filler 1500000 x"];
    let Some(mut moving) = Move::start(Release::Redis7, &[], &commands) else { return };
    execute(&mut moving.cluster, &["CONFIG SET maxmemory 1mb maxmemory-policy volatile-ttl"]);
    wait_until("the list is evicted", || moving.cluster.run(&["EXISTS", "jobs"]) == Reply::Integer(0));
    execute(&mut moving.cluster, &["CONFIG SET maxmemory 0"]);
    execute(&mut moving.source, &["RPUSH jobs d"]);
    let parts = ["all keys will be compared", "has evicted keys", "\"jobs\": the cluster has another value"];
    assert_refused(&moving.nodes, "unix:redis", 1, &parts);
}

/// The permissions that a replica needs, and those to stop the writes.
const REPLICATION_RULES: &str = "+psync +replconf +ping +info +client +multi +exec";

/// Switches as a user of the source who has these rules in addition to those for replication.
fn switch_with_rules(moving: &mut Move, rules: &str, options: &[&str]) -> (Option<i32>, String) {
    let user = format!("ACL SETUSER mover reset on >secret {REPLICATION_RULES} {rules}");
    execute(&mut moving.source, &[user.trim_end()]);
    fs::write(moving.nodes.folder.join("password"), "secret").expect("a new file");
    let access = ["--from-user", "mover", "--from-password-file", "password"];
    switch(&moving.nodes, "unix:redis", &[&access, options].concat())
}

#[test]
fn a_user_who_may_read_can_switch() {
    for release in [Release::Redis7, Release::Redis8, Release::Valkey9] {
        let commands = ["SET key 1 EX 100000", "XADD stream 1-1 a b"];
        let Some(mut moving) = Move::start(release, &[], &commands) else { continue };
        let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
        assert_eq!(moving.source.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
        await_copy(&moving.nodes, &mut moving.source);
        execute(&mut moving.cluster, &["FUNCTION FLUSH"]);
        let (code, text) = switch_with_rules(&mut moving, "~* +@read", &[]);
        assert!(code == Some(1) && text.contains("not copied: functions"), "{release:?} {code:?}: {text}");
        assert_eq!(moving.cluster.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
        let (code, text) = switch_with_rules(&mut moving, "~* +@read", &[]);
        assert!(code == Some(0) && text.contains("compared 2 of 2 keys"), "{release:?} {code:?}: {text}");
    }
}

#[test]
fn a_user_who_may_not_compare_learns_the_rules_and_can_force_the_switch() {
    let commands = ["SET key 1 EX 100000", "SELECT 1", "SET other 1"];
    let Some(mut moving) = Move::start(Release::Redis7, &[], &commands) else { return };
    let line = "\nnot compared: the user of the source needs the ACL rules '~* +@read +select'";
    for rules in ["", "+@read +select", "~* +@read", "~* +@read +select -dump", "~* +@read +select -exists"] {
        let (code, text) = switch_with_rules(&mut moving, rules, &[]);
        assert!(code == Some(1) && text.contains(line), "{rules}: {code:?}: {text}");
        assert!(text.contains("accepts writes again.") && !text.contains("not copied"), "{rules}: {text}");
    }
    let (code, text) = switch_with_rules(&mut moving, "", &["--force"]);
    assert!(code == Some(1) && text.contains(line) && text.contains("no longer follows"), "{code:?}: {text}");
    assert_eq!(moving.cluster.run(&["KEYS", "*"]), Reply::Array(vec![Reply::bulk("key")]));
}

/// The user may not stop the writes, so all that the switch prints comes before the pause.
#[test]
fn a_comparison_of_all_keys_is_announced_before_the_pause() {
    let Some(mut moving) = Move::start(Release::Redis7, &[], &["SET key 1"]) else { return };
    let check = |moving: &mut Move, reason: Option<&str>| {
        let (code, text) = switch_with_rules(moving, "-client|pause", &[]);
        assert_eq!(
            (code, text.contains("all keys will be compared")),
            (Some(74), reason.is_some()),
            "{text}"
        );
        assert!(reason.is_none_or(|reason| text.contains(reason)), "{text}");
    };
    check(&mut moving, None);
    execute(&mut moving.cluster, &["CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru"]);
    check(&mut moving, Some("has a memory limit"));
    execute(&mut moving.cluster, &["CONFIG SET maxmemory-policy noeviction"]);
    check(&mut moving, None);
    // The process ends before it has stored the result of its last transaction.
    drop(moving.follower);
    let key = "quorate-import:follow";
    let progress = text(&moving.cluster.run(&["GET", key]));
    let progress = progress.replace("\"is_unconfirmed\":false", "\"is_unconfirmed\":true");
    assert_eq!(moving.cluster.run(&["SET", key, &progress]), Reply::ok());
    moving.follower = Follower::start(&moving.nodes, "unix:redis");
    execute(&mut moving.source, &["SET key 2"]);
    await_copy(&moving.nodes, &mut moving.source);
    check(&mut moving, Some("--follow was interrupted"));
}
