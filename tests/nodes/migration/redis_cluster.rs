//! Imports from a Redis Cluster with three masters.

use std::fs;

use super::follower::{Follower, SOURCE_OPTIONS, await_follower, log, switch};
use super::import::{assert_same, content};
use super::switch::execute;
use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, free_port, wait_until};

/// For each master, its hash slots, and a hash tag that belongs to them.
const MASTERS: [(&str, &str); 3] = [("0 5460", "{b}"), ("5461 10922", "{c}"), ("10923 16383", "{a}")];

/// The hash slot of `{f}`, which the first master has at first.
const MOVED_SLOT: u16 = 3168;

/// A node of a Redis Cluster.
pub(crate) struct Member {
    pub(crate) client: Client,
    pub(crate) port: String,
    id: String,
    _redis: Redis,
}

fn text(client: &mut Client, words: &[&str]) -> String {
    let Reply::Bulk(bytes) = client.run(words) else { panic!("{words:?} returns a text") };
    String::from_utf8(bytes).expect("a text")
}

/// Starts three masters, and a replica of the first one. `None` if the server is not installed.
pub(crate) fn start_members(release: Release, nodes: &Nodes) -> Option<Vec<Member>> {
    let (mut members, mut first) = (Vec::new(), None);
    for number in 0..4 {
        let (folder, port, bus) =
            (nodes.folder.join(number.to_string()), free_port().to_string(), free_port().to_string());
        fs::create_dir(&folder).expect("a new folder");
        let options =
            ["--cluster-enabled", "yes", "--bind", "127.0.0.1", "--port", &port, "--cluster-port", &bus];
        let others = ["--cluster-allow-replica-migration", "no", "--cluster-node-timeout", "60000"];
        let redis =
            Redis::start_release(release, &folder, &[&SOURCE_OPTIONS[..], &options, &others].concat())?;
        let mut client = redis.client();
        execute(&mut client, &[&format!("CLUSTER SET-CONFIG-EPOCH {}", number + 1)]);
        if let Some((slots, _)) = MASTERS.get(number) {
            execute(&mut client, &[&format!("CLUSTER ADDSLOTSRANGE {slots}")]);
        }
        let meet = format!("CLUSTER MEET 127.0.0.1 {port} {bus}");
        members.iter_mut().for_each(|other: &mut Member| execute(&mut other.client, &[&meet]));
        let id = text(&mut client, &["CLUSTER", "MYID"]);
        first.get_or_insert(id.clone());
        members.push(Member { client, port, id, _redis: redis });
    }
    for Member { client, .. } in &mut members {
        wait_until("the nodes have met", || text(client, &["CLUSTER", "INFO"]).contains("cluster_state:ok"));
    }
    execute(&mut members[3].client, &[&format!("CLUSTER REPLICATE {}", first?)]);
    Some(members)
}

/// Executes commands on each master. `?` stands for its hash tag.
pub(crate) fn on_each(members: &mut [Member], commands: &[&str]) {
    for (member, (_, tag)) in members.iter_mut().zip(MASTERS) {
        commands.iter().for_each(|command| execute(&mut member.client, &[&command.replace('?', tag)]));
    }
}

/// Checks that the cluster has exactly the keys of all masters.
fn assert_copied(nodes: &Nodes, members: &mut [Member]) {
    let expected = members[..3].iter_mut().flat_map(|member| content(&mut member.client)).collect();
    assert_same(&content(&mut nodes.client(1)), &expected);
}

fn await_count(nodes: &Nodes, count: &str) {
    let counts = Reply::Array(vec![Reply::bulk(count); 3]);
    let mut cluster = nodes.client(1);
    wait_until("the cluster has the changes", || cluster.run(&["MGET", "{a}n", "{b}n", "{c}n"]) == counts);
}

/// Moves the key `{f}` from the first master to the second one.
fn reshard(nodes: &Nodes, members: &mut [Member], from: &str) {
    let (old, new, port) = (members[0].id.clone(), members[1].id.clone(), members[1].port.clone());
    execute(&mut members[1].client, &[&format!("CLUSTER SETSLOT {MOVED_SLOT} IMPORTING {old}")]);
    execute(&mut members[0].client, &[&format!("CLUSTER SETSLOT {MOVED_SLOT} MIGRATING {new}")]);
    execute(&mut members[0].client, &[&format!("MIGRATE 127.0.0.1 {port} {{f}} 0 60000")]);
    await_follower(nodes, "hash slots are being moved");
    let (code, text) = switch(nodes, from, &[]);
    assert!(code == Some(74) && text.contains("hash slots are being moved"), "{code:?}: {text}");
    for at in [1, 0, 2] {
        execute(&mut members[at].client, &[&format!("CLUSTER SETSLOT {MOVED_SLOT} NODE {new}")]);
    }
}

fn all_masters_are_copied(release: Release) {
    let nodes = Nodes::new("redis-cluster", 1).started();
    let Some(mut members) = start_members(release, &nodes) else { return };
    let from = format!("tcp:127.0.0.1:{}", members[0].port);
    on_each(&mut members, &["INCR ?n", "RPUSH ?list a b", "SET ?mortal 1 EX 100000", "XADD ?stream 1-1 a b"]);
    execute(&mut members[0].client, &["SET {f} moved"]);
    succeed(&nodes, &["import", "--from", &from, "--connect", "unix:c1"]);
    assert_copied(&nodes, &mut members);
    execute(&mut nodes.client(1), &["FLUSHALL"]);
    let follower = Follower::start(&nodes, &from);
    await_follower(&nodes, "copied: 13 keys; following the 3 masters");
    drop(follower);
    let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
    for words in [["FUNCTION", "LOAD", library], ["FUNCTION", "DELETE", "lib"], ["FUNCTION", "LOAD", library]]
    {
        members[..3].iter_mut().for_each(|member| assert!(!member.client.run(&words).is_error("")));
    }
    on_each(&mut members, &["INCR ?n"]);
    let follower = Follower::start(&nodes, &from);
    await_count(&nodes, "2");
    // The node in `--from` fails, and its replica takes over.
    wait_until("the replica has all changes", || {
        let offset = |member: &mut Member| {
            let info = text(&mut member.client, &["INFO", "replication"]);
            info.lines().find(|line| line.starts_with("master_repl_offset:")).map(str::to_owned)
        };
        members[3].client.run(&["DBSIZE"]) == Reply::Integer(5)
            && offset(&mut members[0]) == offset(&mut members[3])
    });
    members.swap_remove(0);
    execute(&mut members[0].client, &["CLUSTER FAILOVER TAKEOVER"]);
    on_each(&mut members, &["INCR ?n"]);
    await_count(&nodes, "3");
    // Only the second master loses its keys.
    execute(&mut members[1].client, &["FLUSHALL", "SET {c}n 3"]);
    on_each(&mut members, &["INCR ?n"]);
    await_follower(&nodes, "after FLUSHALL");
    await_count(&nodes, "4");
    let from = format!("tcp:127.0.0.1:{}", members[2].port);
    reshard(&nodes, &mut members, &from);
    on_each(&mut members, &["INCR ?n"]);
    await_count(&nodes, "5");
    execute(&mut nodes.client(1), &["SET {c}early 1", "SET {a}n 6"]);
    let (code, text) = switch(&nodes, &from, &[]);
    let is_listed =
        text.contains("\"{c}early\": only the cluster") && text.contains("\"{a}n\": the cluster has");
    assert!(code == Some(1) && is_listed, "{code:?}: {text}");
    execute(&mut nodes.client(1), &["DEL {c}early", "SET {a}n 5"]);
    on_each(&mut members, &["INCR ?n"]);
    let (code, text) = switch(&nodes, &from, &[]);
    assert!(code == Some(0) && text.contains("compared 10 of 10 keys"), "{code:?}: {text}");
    assert_eq!(follower.finish(&nodes).0, Some(0), "{}", log(&nodes));
    assert_copied(&nodes, &mut members);
    assert_eq!(nodes.client(1).run(&["FCALL", "answer", "0"]), Reply::Integer(42));
    members.remove(1);
    let (code, text) = program(&nodes, &["import", "--from", &from, "--connect", "unix:c1"]);
    assert!(code == Some(1) && text.contains("not copied: the keys of a master"), "{code:?}: {text}");
}

#[test]
fn all_masters_of_redis_7_are_copied() {
    all_masters_are_copied(Release::Redis7);
}

#[test]
fn all_masters_of_redis_8_are_copied() {
    all_masters_are_copied(Release::Redis8);
}

#[test]
fn all_masters_of_valkey_9_are_copied() {
    all_masters_are_copied(Release::Valkey9);
}
