//! Scripts that could end all nodes, or give them different data.

use std::assert_matches;

use crate::client::{Reply, command};
use crate::nodes::{Nodes, heavy_test, wait_until};

/// A cluster in which scripts are allowed.
fn cluster(name: &str) -> Nodes {
    let nodes =
        Nodes::new(name, 3).with_election_timeout(20_000).with(&["--snapshot-bytes", "64k"]).started();
    wait_until("scripts are active", || (1..=3).all(|id| nodes.info(id, "cluster_version") != "3"));
    nodes
}

fn assert_error(reply: &Reply, part: &str) {
    assert_matches!(reply, Reply::Error(text) if text.contains(part));
}

#[test]
fn a_script_that_only_reads_is_stored_once_for_all_nodes() {
    const HASH: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let nodes = cluster("script-read-only");
    for id in 1..=3 {
        let mut client = nodes.client(id);
        assert_eq!(client.run(&["SCRIPT", "FLUSH"]), Reply::ok());
        assert_eq!(client.run(&["EVAL_RO", "return 1", "0"]), Reply::Integer(1));
        for other in 1..=3 {
            assert_eq!(nodes.client(other).run(&["EVALSHA_RO", HASH, "0"]), Reply::Integer(1));
        }
        let commit = || nodes.info(id, "commit").parse::<u64>().expect("a number");
        let before = commit();
        (0..20).for_each(|_| assert_eq!(client.run(&["EVAL_RO", "return 1", "0"]), Reply::Integer(1)));
        assert!(commit() < before + 20);
        assert_error(&client.run(&["EVAL_RO", "return (", "0"]), "Error compiling");
    }
}

#[test]
fn a_script_cannot_change_what_later_scripts_see() {
    let nodes = cluster("script-globals");
    for id in 1..=3 {
        let mut client = nodes.client(id);
        for (command, script) in [
            ("EVAL", "getmetatable(_G).__index = {}"),
            ("EVAL_RO", "getmetatable(_G).__index = nil"),
            ("EVAL", "rawset(getmetatable(_G), '__index', nil)"),
            ("EVAL", "setmetatable(getmetatable(_G), {})"),
            ("EVAL", "table.insert(getmetatable(_G), {})"),
        ] {
            assert_error(&client.run(&[command, script, "0"]), "Attempt to modify a readonly table");
        }
        let write = "if nothing == nil then redis.call('incr', 'runs') end";
        assert_error(&client.run(&["EVAL", write, "0"]), "nonexistent global variable 'nothing'");
        assert_eq!(client.run(&["GET", "runs"]), Reply::Nil);
    }
}

#[test]
fn a_library_may_create_garbage_after_it_has_registered_a_function() {
    let nodes = cluster("script-garbage");
    let library = "#!lua name=lib\n\
        redis.register_function('first', function() return redis.call('incr', 'first') end) \
        for i = 1, 100000 do local s = 'item' .. i end \
        for i = 1, 3 do redis.register_function('other' .. i, function() return 'other' end) end";
    assert_eq!(nodes.client(1).run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["FCALL", "first", "0"]), Reply::Integer(id.into()));
    }
}

#[test]
fn a_library_cannot_use_random_numbers_or_permissions_while_it_loads() {
    let nodes = cluster("script-random");
    for (code, name) in [
        ("math.random()", "'math'"),
        ("pcall(math.random, 10)", "'math'"),
        ("redis.acl_check_cmd('get', 'a')", "'acl_check_cmd'"),
    ] {
        let library = format!("#!lua name=lib\n{code} redis.register_function('f', function() end)");
        let reply = nodes.client(1).run(&["FUNCTION", "LOAD", &library]);
        assert_error(&reply, &format!("attempted to access nonexistent global variable {name}"));
    }
}

#[test]
fn statuses_and_errors_of_scripts_have_a_size_limit() {
    let _alone = heavy_test();
    let nodes = cluster("script-statuses");
    let mut client = nodes.client(nodes.followers()[0]);
    let text = "redis.call('incr', 'runs') local text = ('x'):rep(1000):rep(30000)";
    let script = format!("{text} return {{{{ok = text}}, {{err = text}}, {{big_number = text}}}}");
    assert_error(&client.run(&["ONCE", "returned", "EVAL", &script, "0"]), "exceeds maximum allowed size");
    assert_eq!(client.run(&["GET", "runs"]), Reply::Nil);
    // Each of these bytes becomes three, because it is no UTF-8.
    let script = "error(('\\255'):rep(1000):rep(2000), 0)";
    let reply = client.run(&["ONCE", "thrown", "EVAL", script, "0"]);
    assert_matches!(reply, Reply::Error(text) if (3 << 20..4 << 20).contains(&text.len()));
    await_snapshots(&nodes);
}

/// Writes until all nodes have a snapshot with everything that was written before.
fn await_snapshots(nodes: &Nodes) {
    let before = (1..=3).map(|id| nodes.files(id, "snapshots", ".snapshot")).collect::<Vec<_>>();
    let mut client = nodes.client(1);
    wait_until("all nodes have a new snapshot", || {
        assert_eq!(client.run(&["SET", "filler", &"x".repeat(500_000)]), Reply::ok());
        (1..=3).zip(&before).all(|(id, before)| {
            let now = nodes.files(id, "snapshots", ".snapshot");
            now.len() > 1 && now.iter().all(|file| !before.contains(file))
        })
    });
}

#[test]
fn the_deepest_reply_reaches_a_client_of_a_follower_and_survives_a_restart() {
    let mut nodes = cluster("script-depth");
    let follower = nodes.followers()[0];
    let script = "local t = redis.call('incr', 'runs') for i = 1, 32 do t = {t} end return t";
    let nested = |number| (0..32).fold(Reply::Integer(number), |inner, _| Reply::Array(vec![inner]));
    let mut client = nodes.client(follower);
    assert_eq!(client.run_once(&["EVAL", script, "0"]), nested(1));
    assert_eq!(client.run_once(&["ONCE", "token", "EVAL", script, "0"]), nested(2));
    client.run(&["MULTI"]);
    client.run(&["EVAL", script, "0"]);
    assert_eq!(client.run_once(&["EXEC"]), Reply::Array(vec![nested(3)]));
    await_snapshots(&nodes);
    nodes.kill(follower);
    nodes.restart(follower);
    assert_eq!(nodes.client(follower).run(&["ONCE", "token", "EVAL", script, "0"]), nested(2));
}

#[test]
fn statistics_count_the_commands_and_the_keys_of_scripts() {
    let nodes = cluster("script-statistics");
    let mut client = nodes.client(nodes.leader());
    assert_eq!(client.run(&["HOTKEYS", "START", "METRICS", "1", "NET", "COUNT", "1"]), Reply::ok());
    assert_eq!(client.run(&["SET", "cold", "1"]), Reply::ok());
    let script = "redis.call('set', KEYS[1], 1) return redis.call('incr', KEYS[1])";
    assert_eq!(client.run(&["EVAL", script, "1", "hot"]), Reply::Integer(2));
    assert!(client.run(&["SET", "cold"]).is_error("ERR wrong number"));
    let statistics = format!("{:?}", client.run(&["INFO", "commandstats"]));
    for row in ["cmdstat_set:calls=2,", "cmdstat_incr:calls=1,"] {
        assert!(statistics.contains(row), "{statistics}");
    }
    let hot_keys = format!("{:?}", client.run(&["HOTKEYS", "GET"]));
    assert!(hot_keys.contains(r#""by-net-bytes", ["hot", "#) && !hot_keys.contains("cold"), "{hot_keys}");
}

#[test]
fn a_rate_limiter_admits_only_its_limit_of_a_burst() {
    let nodes = Nodes::for_clients("scripts-burst").started();
    wait_until("the version is active", || nodes.has_latest_version(1));
    let script = "if redis.call('zcard', KEYS[1]) >= 10 then return 0 end local time = redis.call('time') \
                  redis.call('zadd', KEYS[1], time[1], time[1] .. '.' .. time[2]) return 1";

    let mut client = nodes.client(1);
    client.send(&command(&["EVAL", script, "1", "window"]).repeat(200)).unwrap();
    let admitted = (0..200).filter(|_| client.read_reply().unwrap() == Reply::Integer(1)).count();
    assert_eq!(admitted, 10);
}

#[test]
fn a_script_is_found_after_its_eval_although_loaded_ones_fill_the_room() {
    let nodes = Nodes::for_clients("scripts-full").started();
    wait_until("the version is active", || nodes.has_latest_version(1));
    let script = |number: usize| format!("return {number} --{}", "x".repeat(500_000));

    let mut client = nodes.client(1);
    let hashes: Vec<String> = (0..40).map(|it| client.run(&["SCRIPT", "LOAD", &script(it)]).text()).collect();
    assert!(client.run(&["EVALSHA", &hashes[0], "0"]).is_error("NOSCRIPT"));

    assert_eq!(client.run(&["EVAL", &script(0), "0"]), Reply::Integer(0));
    assert_eq!(client.run(&["EVALSHA", &hashes[0], "0"]), Reply::Integer(0));
}
