//! What the clients and tools of Redis Cluster see while slots move, or a shard is down.

use std::fs;
use std::process::Command;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, program, wait_until};
use crate::shard_set::{ShardSet, id, stop_in};

/// Sends commands in one write, and returns their replies.
fn pipeline(client: &mut Client, lines: &[&str]) -> Vec<Reply> {
    let commands: Vec<_> = lines.iter().map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect();
    client.send(&commands.concat()).expect("the node reads");
    lines.iter().map(|_| client.read_reply().expect("a reply")).collect()
}

/// Restarts a single node, which then executes none of its log entries again.
pub(crate) fn restart_from_snapshot(nodes: &mut Nodes) {
    let (mut client, index) = (nodes.client(1), nodes.info(1, "commit"));
    wait_until("there is a snapshot", || matches!(client.run(&["RAFT.BACKUP", &index]), Reply::Array(_)));
    nodes.kill(1);
    nodes.restart(1);
}

/// A field of `CLUSTER INFO`.
fn cluster_info(client: &mut Client, field: &str) -> String {
    let text = client.run(&["CLUSTER", "INFO"]).text();
    text.lines()
        .find_map(|line| line.strip_prefix(&format!("{field}:")))
        .expect("it has the field")
        .to_owned()
}

fn bench(nodes: &Nodes, options: &str) -> serde_json::Value {
    let address = format!("unix:{}", nodes.socket(1).display());
    let mut bench = Command::new(program());
    let output =
        bench.args(["bench", &address, "--json"]).args(options.split(' ')).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("it is JSON")
}

#[test]
fn a_slot_that_stays_sealed_does_not_stop_the_others_on_its_connection() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let nodes =
        |size| Nodes::new("clients-sealed", size).for_shard().with_test_steps(folder.path()).started();
    let mut set = ShardSet::of(vec![nodes(3), nodes(1)]);
    // The slots of a and b are 15495 and 3300.
    assert_eq!(set.client(0).run(&["SET", "b", "1"]), Reply::ok());
    let reached = stop_in("adopt", folder.path(), || set.plan(0, 1, "3300"));
    set.0[1].kill(1);
    fs::remove_file(reached).expect("the leader has created it");
    let lines = [
        ("INCR b", false),
        ("INCR a", true),
        ("GET b", false),
        ("ONCE token INCR b", false),
        ("GET a", true),
        ("MULTI", true),
        ("INCR b", true),
        ("EXEC", false),
        ("MULTI", true),
        ("INCR a", true),
        ("EXEC", true),
        ("BLPOP {b}queue 0", false),
        ("WATCH b", false),
        ("GET a", true),
        ("EVAL return(redis.call('INCR','b')) 1 b", false),
    ];
    // If each round had to wait, they would not end in time.
    let mut clients = [1, 2, 3].map(|node| set.0[0].client(node));
    let mut rounds = 0;
    wait_until("all rounds have their replies", || {
        let replies = pipeline(&mut clients[rounds % 3], &lines.map(|(line, _)| line));
        for ((line, is_served), reply) in lines.iter().zip(replies) {
            let is_right = if *is_served { !reply.is_error("") } else { reply.is_error("TRYAGAIN nothing") };
            assert!(is_right, "{line}: {reply:?}");
        }
        rounds += 1;
        rounds == 60
    });
    set.0[1].restart(1);
    assert_eq!(["a", "b"].map(|key| set.router().repeat(&["GET", key])), ["120", "1"].map(Reply::bulk));
}

/// valkey-glide scans the slots of a node again only if its epoch has changed meanwhile.
#[test]
fn the_epoch_of_a_shard_changes_with_its_slots_even_if_they_return() {
    let set = ShardSet::started("clients-epoch", 2, 1);
    let epochs = || [0, 1].map(|at| cluster_info(&mut set.client(at), "cluster_my_epoch"));
    let mut seen = vec![epochs()];
    for (from, to) in [(0, 1), (1, 0), (0, 1)] {
        set.move_slots(from, to, "7");
        let new = epochs();
        assert!(seen.iter().all(|old| old[0] != new[0] && old[1] != new[1]), "{seen:?} {new:?}");
        seen.push(new);
    }
}

#[test]
fn an_idle_shard_reports_another_one_as_failed_while_that_has_no_majority() {
    let nodes = |size| Nodes::new("clients-dead", size).for_shard().with_election_timeout(500).started();
    let mut set = ShardSet::of(vec![nodes(1), nodes(3)]);
    set.move_slots(0, 1, "0-99");
    let (mut client, (leader, followers)) = (set.client(0), set.0[1].roles());
    set.0[1].kill(leader);
    set.0[1].kill(followers[0]);
    wait_until("its slots have failed", || cluster_info(&mut client, "cluster_slots_fail") == "100");
    assert_eq!(cluster_info(&mut client, "cluster_slots_ok"), "16284");
    // Otherwise ioredis would not use the first shard either.
    for client in [&mut client, &mut set.0[1].client(followers[1])] {
        assert_eq!(cluster_info(client, "cluster_state"), "ok");
    }
    for line in client.run(&["CLUSTER", "NODES"]).text().lines() {
        let has_failed = line.contains(",fail ") && line.contains(" disconnected");
        assert_eq!(has_failed, line.starts_with(&id(1).to_string()), "{line}");
    }
    let shards = format!("{:?}", client.run(&["CLUSTER", "SHARDS"]));
    assert_eq!(shards.matches(&format!("{:?}", Reply::bulk("fail"))).count(), 3, "{shards}");
    set.0[1].restart(leader);
    wait_until("its slots are back", || cluster_info(&mut client, "cluster_slots_fail") == "0");
}

fn count_in_slot(client: &mut Client, slot: &str) -> usize {
    let Reply::Array(keys) = client.run(&["CLUSTER", "GETKEYSINSLOT", slot, "1000"]) else {
        panic!("no list")
    };
    let count = client.run(&["CLUSTER", "COUNTKEYSINSLOT", slot]);
    assert_eq!(count, Reply::Integer(keys.len().try_into().expect("there are few")));
    keys.len()
}

#[test]
fn the_keys_of_a_slot_are_counted_after_changes_moves_and_restarts() {
    let nodes = || Nodes::new("clients-counts", 1).for_shard().started();
    let first = nodes();
    pipeline(&mut first.client(1), &["MSET b 1 {b}1 1 {b}2 1 a 1"]);
    let mut set = ShardSet::of(vec![first, nodes()]);
    let lines =
        ["DEL b", "RENAME {b}1 {b}3", "SET {b}4 1 PX 1", "HSETEX {b}5 PX 1 FIELDS 1 f v", "SADD {b}6 m"];
    assert!(!pipeline(&mut set.client(0), &lines).iter().any(|reply| reply.is_error("")));
    wait_until("two keys have expired", || {
        set.client(0).run(&["EXISTS", "{b}4", "{b}5"]) == Reply::Integer(0)
    });
    let counts = |set: &ShardSet| [0, 1].map(|at| count_in_slot(&mut set.client(at), "3300"));
    assert_eq!(counts(&set), [3, 0]);
    set.move_slots(0, 1, "3300");
    restart_from_snapshot(&mut set.0[1]);
    assert_eq!(counts(&set), [0, 3]);
    pipeline(&mut set.client(1), &["FLUSHALL", "SET b 1"]);
    assert_eq!(counts(&set), [0, 1]);
}

#[test]
#[ignore = "writes more than a million keys"]
fn the_keys_of_a_slot_are_counted_among_more_than_a_million() {
    let nodes = Nodes::new("clients-million", 1).for_shard().with_long_timeouts().started();
    bench(&nodes, "--fill --keys 1100000 --requests 1 --warmup 0");
    let without_shards = count_in_slot(&mut nodes.client(1), "3300");
    let set = ShardSet::of(vec![nodes]);
    assert!(without_shards > 0 && count_in_slot(&mut set.client(0), "3300") == without_shards);
    // If each command visited all keys, they would not end in time.
    let (mut client, mut slots, mut sum) = (set.client(0), 0..16_384, 0);
    wait_until("all slots are counted", || {
        for slot in slots.by_ref().take(64) {
            let count = client.run(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()]);
            sum += if let Reply::Integer(count) = count { count } else { panic!("{count:?}") };
        }
        slots.is_empty()
    });
    assert_eq!(sum, 1_100_000);
}

#[test]
fn bench_follows_redirections_and_redis_cli_backs_up_all_shards() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        return println!("skipped: redis-cli is not installed");
    }
    let set = ShardSet::started("clients-tools", 2, 1);
    set.move_slots(0, 1, "0-4000,9000-12000");
    set.plan(0, 1, "4001-6000");
    for pace in ["--pipeline 4", "--rate 2000"] {
        let options = format!("--clients 3 --fill --check --keys 500 --requests 1000 --warmup 0 {pace}");
        let report = bench(&set.0[0], &options);
        assert!(report["sent"] == 1_000 && report["answered"] == 1_000, "{report}");
    }
    set.settle();
    let (folder, address) = (&set.0[0].folder, set.0[0].tcp_address(1).expect("it has one"));
    let mut backup = Command::new("redis-cli");
    let output =
        backup.args(["--cluster", "backup", &address]).arg(folder).output().expect("it is installed");
    assert!(output.status.success(), "{output:?}");
    let target = Nodes::new("clients-tools", 1).started();
    for file in fs::read_dir(folder).expect("it exists").map(|file| file.expect("it exists").path()) {
        if file.extension().is_some_and(|it| it == "rdb") {
            let file = file.display().to_string();
            crate::backups::backup::succeed(&target, &["import", &file, "--connect", "unix:c1"]);
        }
    }
    assert_eq!(target.client(1).run(&["DBSIZE"]), Reply::Integer(1_000));
}
