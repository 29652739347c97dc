//! `quorate shard`, and the other tools with several shards.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::client::{Reply, command};
use crate::connections::http::get;
use crate::nodes::{Nodes, program, wait_until};
use crate::shard_set::{ShardSet, id, state_at, stop_in};

fn cluster(name: &str, size: u16) -> Nodes {
    Nodes::new(name, size).for_shard().with_election_timeout(500)
}

fn address(nodes: &Nodes) -> String {
    format!("unix:{}", nodes.socket(1).display())
}

fn tool(nodes: &Nodes, line: &str) -> Command {
    let mut command = Command::new(program());
    command.args(line.split(' ')).env("QUORATE_CONNECT", address(nodes)).env_remove("QUORATE_PASSWORD");
    command
}

/// Runs a tool, and checks its exit code. Returns stdout and stderr.
#[track_caller]
fn run(nodes: &Nodes, line: &str, code: i32) -> String {
    let output = tool(nodes, line).output().expect("the binary starts");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("it is text");
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is missing in: {text}"));
}

/// The ids of the shards, with the numbers of their slots and keys.
fn list(nodes: &Nodes) -> Vec<(String, u64, u64)> {
    let shards: Vec<serde_json::Value> = serde_json::from_str(&run(nodes, "shard list --json", 0)).unwrap();
    let number = |shard: &serde_json::Value, name: &str| shard[name].as_u64().unwrap();
    shards
        .iter()
        .map(|it| (it["shard"].as_str().unwrap().into(), number(it, "slots"), number(it, "keys")))
        .collect()
}

fn fill(nodes: &Nodes, count: usize) {
    let mut client = nodes.client(nodes.leader());
    let sets: Vec<_> =
        (0..count).map(|number| command(&["SET", &format!("key:{number}"), "value"])).collect();
    client.send(&sets.concat()).expect("the node reads");
    (0..count).for_each(|_| assert_eq!(client.read_reply().expect("a reply"), Reply::ok()));
}

#[test]
fn a_cluster_grows_and_shrinks_with_one_command_each() {
    let [first, second, third] = [(); 3].map(|()| cluster("shard-grow", 1).started());
    fill(&first, 1_000);
    let add = format!("shard add {} {}", address(&second), address(&third));
    assert_has(&run(&first, &add, 1), &["cluster mode", "nothing was changed"]);
    run(&first, &format!("{add} --check"), 0);
    assert_eq!((state_at(&first, 1), state_at(&second, 1)), (None, None));
    run(&first, &format!("{add} --force"), 0);
    let shards = list(&third);
    assert_eq!(shards.iter().map(|it| it.1).collect::<Vec<_>>(), [5_462, 5_461, 5_461]);
    assert!(shards.iter().all(|it| it.2 > 250) && shards.iter().map(|it| it.2).sum::<u64>() == 1_000);
    assert!(!run(&first, &add, 0).contains("moving"), "nothing is left to do");
    let [one, two, three] = [&first, &second, &third].map(|nodes| state_at(nodes, 1).unwrap().id);
    assert_has(&run(&second, &format!("shard move 0-9 {two}"), 0), &["10 slots have moved"]);
    assert_has(&run(&second, "shard balance", 0), &["9 slots have moved"]);
    assert_has(&run(&second, "shard remove 00000000", 1), &["there is no shard 00000000"]);
    for _ in 0..2 {
        assert_has(&run(&first, &format!("shard remove {one}"), 0), &["can be stopped"]);
    }
    assert_has(&run(&second, &format!("shard add {}", address(&first)), 1), &["was removed"]);
    drop(first);
    run(&third, &format!("shard remove {two}"), 0);
    assert_eq!(list(&third), [(three.to_string(), 16_384, 1_000)]);
    assert_has(&run(&third, &format!("shard remove {three}"), 0), &["no shards any more"]);
    assert_eq!(third.client(1).run(&["EXISTS", "key:1", "key:2"]), Reply::Integer(2));
}

#[test]
fn the_first_split_reports_what_would_break() {
    let (first, new) = (cluster("shard-check", 3).started(), cluster("shard-check", 1).started());
    let (add, (leader, followers)) = (format!("shard add {}", address(&new)), first.roles());
    assert_has(&run(&new, &add, 1), &["named twice"]);
    assert_has(&run(&first, &format!("shard add unix:{}", new.socket(2).display()), 74), &["cannot connect"]);
    let send = |nodes: &Nodes, node, lines: &str| {
        let mut client = nodes.client(node);
        lines.split('|').for_each(|it| assert!(!client.run(&it.split(' ').collect::<Vec<_>>()).is_error("")));
    };
    send(&first, leader, "MGET a b|DEL {a}1 {a}2|ONCE token UNLINK a b|EVAL return 2 {a}1 {a}2");
    send(&first, followers[0], "MULTI|GET a|GET b|EXEC|SET {a}1 1|BLPOP c d 0.001");
    send(&first, followers[1], "DBSIZE|SENTINEL MASTERS|RAFT.BACKUP ENTRIES 1");
    let text = run(&first, &format!("{add} --check"), 1);
    assert_has(&text, &["CROSSSLOT: BLPOP (", "EXEC (", "MGET (", "UNLINK (", "Sentinel", "an archive"]);
    assert!(!text.contains("DEL") && !text.contains("EVAL") && !text.contains("- node"), "{text}");
    send(&first, leader, "SELECT 3|SET a 1");
    send(&new, 1, "SET a 1");
    assert_has(&run(&first, &format!("{add} --force"), 1), &["database 3 has 1 keys", "must be empty"]);
    assert_eq!((state_at(&first, leader), state_at(&new, 1)), (None, None));
    let hidden = Nodes::new("shard-check", 1).started();
    assert_has(&run(&hidden, &add, 1), &["node 1 has no known TCP address"]);
}

#[test]
fn another_secret_and_a_full_receiver_are_reported() {
    let [first, mut new] = ["the first secret", "a different secret"].map(|secret| {
        let nodes = cluster("shard-secret", 1).with(&["--peer-secret-file", "secret"]);
        fs::write(nodes.folder.join("secret"), secret.repeat(3)).unwrap();
        nodes.started()
    });
    fill(&first, 1_000);
    let add = format!("shard add {} --force", address(&new));
    assert_has(&run(&first, &format!("{add} --check"), 1), &["another secret", "cannot be checked"]);
    new.kill(1);
    fs::copy(first.folder.join("secret"), new.folder.join("secret")).unwrap();
    // CONFIG SET would change the limit of both shards.
    new.start(1, &["--maxmemory", "1"]);
    new.await_ready(1);
    assert_has(&run(&first, &add, 1), &["have not moved", "OOM"]);
    assert_eq!(first.client(1).run(&["EXISTS", "key:1", "key:2"]), Reply::Integer(2));
}

#[test]
fn a_first_split_without_a_connection_is_undone_and_the_new_cluster_stays_usable() {
    // The peer address is relative to the folder of this cluster, so the new one does not find it.
    let hidden = cluster("shard-undo", 1).with_peer_addresses(|id| format!("unix:p{id}")).started();
    let [first, new] = [(); 2].map(|()| cluster("shard-undo", 1).started());
    let add = format!("shard add {}", address(&new));
    assert_has(&run(&hidden, &format!("{add} --timeout 2"), 1), &["no progress"]);
    assert_eq!(hidden.client(1).run(&["EXISTS", "a", "b"]), Reply::Integer(0));
    wait_until("it has given up", || !state_at(&new, 1).unwrap().unreachable.is_empty());
    run(&first, &add, 0);
}

#[test]
fn keys_do_not_move_to_a_shard_that_would_evict_them() {
    let cache = ["--maxmemory", "10k", "--maxmemory-policy", "allkeys-lru"];
    let (mut first, mut new) = (cluster("shard-evict", 1).started(), cluster("shard-evict", 3).started());
    fill(&first, 2_000);
    // Only one node has the flags, behind a setting that its cluster drops when it joins.
    run(&new, "cli config set maxmemory-policy noeviction", 0);
    new.kill(3);
    new.start(3, &cache);
    new.await_ready(3);
    let add = format!("shard add {} --force", address(&new));
    for (bytes, policy, reason) in [
        ("1g", "volatile-lru", "only those that expire"),
        ("1g", "allkeys-lru", "has room for"),
        ("0", "allkeys-lru", "evicts none"),
        ("0", "noeviction", "evicts none"),
    ] {
        first.kill(1);
        first.start(1, &["--maxmemory", bytes, "--maxmemory-policy", policy]);
        first.await_ready(1);
        assert_has(&run(&first, &add, 1), &["would evict", reason, "nothing was changed"]);
    }
    let set = ShardSet::of(vec![first, new]);
    for line in ["shard balance", "shard move 0-9 00000002", "shard remove 00000001"] {
        assert_has(&run(&set.0[0], line, 1), &["no slots were moved", "would evict"]);
    }
    run(&set.0[0], "cli config set maxmemory 0", 0);
    run(&set.0[0], "shard remove 00000001", 0);
    assert_eq!(set.client(1).run(&["DBSIZE"]), Reply::Integer(2_000));
}

#[test]
fn an_interrupted_removal_continues_after_a_leader_has_failed() {
    let mut set =
        ShardSet::of(vec![cluster("shard-again", 3).started(), cluster("shard-again", 1).started()]);
    fill(&set.0[0], 1_000);
    set.0[1].kill(1);
    set.plan(0, 1, "0-99");
    let remove = format!("shard remove {}", id(0));
    assert_has(&run(&set.0[0], &format!("{remove} --timeout 0.2"), 1), &["shard 00000002: cannot connect"]);
    assert_has(&run(&set.0[0], "shard list", 1), &["100 slots to 00000002"]);
    run(&set.0[0], "shard cancel --timeout 0.2", 74);
    assert_eq!(set.state(0).plan, []);
    set.plan(0, 1, "0-99");
    let mut removal = tool(&set.0[0], &remove).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    // Only then does the command know the other nodes.
    let mut notes = BufReader::new(removal.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.contains("cannot reach")));
    let leader = set.0[0].leader();
    set.0[0].kill(leader);
    set.0[1].restart(1);
    let notes: Vec<String> = notes.collect();
    assert!(removal.wait().unwrap().success(), "{notes:?}");
    assert_eq!(list(&set.0[1]), [(id(1).to_string(), 16_384, 1_000)]);
}

#[test]
fn lost_shards_are_forgotten_and_get_no_slots_back_if_they_return() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = || cluster("shard-forget", 1).with_test_steps(folder.path()).started();
    let mut set = ShardSet::of(vec![nodes(), nodes(), nodes(), nodes()]);
    // The slots of the keys `b`, `c` and `a` are 3300, 7365 and 15495.
    ["a", "b", "c"].into_iter().for_each(|key| drop(run(&set.0[0], &format!("cli set {key} 1"), 0)));
    set.move_slots(0, 1, "4096-8191");
    assert_has(&run(&set.0[0], "shard forget 00000004", 1), &["still runs"]);
    assert_has(&run(&set.0[0], "shard forget 00000009", 1), &["there is no shard"]);
    set.0[3].kill(1);
    run(&set.0[0], "shard forget 00000004", 0);
    // The second shard adopts further slots, but no other one learns of that.
    set.0[2].kill(1);
    let reached = stop_in("adopt", folder.path(), || set.plan(0, 1, "0-4095"));
    set.0[0].kill(1);
    set.0[1].kill(1);
    fs::remove_file(reached).unwrap();
    set.0[0].restart(1);
    assert_has(&run(&set.0[0], "shard forget 00000002 --timeout 0.2", 1), &["00000003: cannot connect"]);
    let forget = "shard forget 00000002 00000003";
    assert_has(&run(&set.0[0], forget, 1), &["keys of the slots 4096-8191", "writes to the slots 0-4095"]);
    for _ in 0..2 {
        run(&set.0[0], &format!("{forget} --force"), 0);
        assert_eq!(list(&set.0[0]), [(id(0).to_string(), 16_384, 2)]);
    }
    set.0[0].kill(1);
    set.0[1].restart(1);
    assert!(set.client(1).run_once(&["ACL", "SETUSER", "late"]).is_error("TRYAGAIN"));
    set.0[0].restart(1);
    wait_until("it knows of its removal", || set.state(1).has_left());
    assert!(set.client(1).run(&["GET", "b"]).is_error("MOVED"));
    assert_eq!((set.state(1).cleanup, set.client(1).run(&["DBSIZE"])), (None, Reply::Integer(2)));
    assert_eq!(run(&set.0[0], "cli incr b", 0), "2\n");
    assert_eq!(run(&set.0[0], "cli acl users", 0), "default\n");
    assert_has(&run(&set.0[0], &format!("shard remove {}", id(0)), 0), &["no shards any more"]);
}

#[test]
fn a_shard_that_only_the_tool_cannot_reach_is_not_forgotten() {
    let hidden = cluster("shard-hidden", 1);
    let unused = hidden.tcp_address(2).unwrap();
    let hidden = hidden.with(&["--client-announce", &unused]);
    let set = ShardSet::of(vec![cluster("shard-hidden", 1).started(), hidden.started()]);
    set.move_slots(0, 1, "0-99");
    let refusal = run(&set.0[0], "shard forget 00000002 --force --timeout 1", 1);
    assert_has(&refusal, &["shard 00000001 has not confirmed the loss", "Nothing was changed"]);
    assert_eq!(set.state(0).directory.owner(0), id(1));
}

#[test]
fn a_removed_shard_cannot_change_users() {
    let set = ShardSet::started("shard-removed", 2, 1);
    run(&set.0[0], "shard remove 00000002", 0);
    assert!(set.client(1).run(&["ACL", "SETUSER", "late"]).is_error("ERR this shard was removed"));
    assert!(set.client(1).run(&["PUBLISH", "c", "late"]).is_error("MOVED"));
}

#[test]
fn the_other_tools_know_of_shards() {
    let first = cluster("shard-tools", 3).with(&["--http", "tcp:127.0.0.1:0"]).started();
    let mut set = ShardSet::of(vec![first, cluster("shard-tools", 1).started()]);
    fill(&set.0[0], 100);
    set.move_slots(0, 1, "8192-16383");
    let first = &set.0[0];
    // The key `a` belongs to the second shard, and `b` to the first.
    assert_has(&run(first, "cli set a 1", 1), &["MOVED 15495"]);
    assert_eq!(run(first, "cli -c set a 1", 0), "OK\n");
    assert_eq!(run(first, "cli --scan --count 7", 0).lines().count(), 101);
    let mut cli = tool(first, "cli -c").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    cli.stdin.take().unwrap().write_all(b"watch b\nget a\nunwatch\nget a\nset b 2\n").unwrap();
    let replies = String::from_utf8(cli.wait_with_output().unwrap().stdout).unwrap();
    assert!(replies.starts_with("OK\nMOVED") && replies.ends_with("OK\n1\nOK\n"), "{replies}");
    assert_has(&run(first, "cli xreadgroup count 1 group b streams streams a >", 1), &["MOVED 15495"]);

    let status = || tool(first, "status --json").output().unwrap();
    wait_until("all voters work", || status().status.success());
    let status: serde_json::Value = serde_json::from_slice(&status().stdout).unwrap();
    assert_eq!((status["nodes"].as_array().unwrap().len(), &status["shard"]), (3, &"00000001".into()));
    assert_eq!(status["shards"][1]["ranges"], "8192-16383");
    let both = format!("status --connect {},{}", address(first), address(&set.0[1]));
    assert_has(&run(first, &both, 1), &["different shards"]);
    let metrics = ["_shard_info{shard=\"00000001\"} 1", "_shards 2", "_shard_slots{state=\"owned\"} 8192"];
    assert_has(&get(first, 1, "/metrics"), &metrics);
    assert_has(&get(first, 1, "/cluster.json"), &[r#"{"id":"00000002","slots":8192,"ranges":"8192-16383""#]);

    set.0[1].kill(1);
    set.plan(0, 1, "0-9");
    wait_until("the problem is known", || get(&set.0[0], 1, "/metrics").contains("_shard_problem 1"));
    assert_has(&run(&set.0[0], "status", 0), &["10 slots to 00000002", "shard 00000002: cannot connect"]);
    assert_has(&run(&set.0[0], "cli --scan", 74), &["the list of keys is incomplete"]);
}
