//! The values in INFO, CONFIG GET, CLIENT INFO and MEMORY STATS that tools for Redis read.

use std::assert_matches;
use std::collections::BTreeSet;

use quorate_test_support::nodes::info_field;

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};

fn number(client: &mut Client, field: &str) -> f64 {
    info_field(client, field).parse().expect("it is a number")
}

fn setting(client: &mut Client, name: &str) -> String {
    match client.run(&["CONFIG", "GET", name]) {
        Reply::Array(pair) if pair.len() == 2 => pair[1].text(),
        other => panic!("{name}: {other:?}"),
    }
}

#[test]
fn a_node_is_loading_until_it_is_ready_for_the_first_time() {
    let mut nodes = Nodes::new("loading", 3).started();
    (1..=3).for_each(|id| nodes.kill(id));

    nodes.start(1, &["--client", "sentinel=unix:s1"]);
    let mut client = nodes.client(1);
    assert_eq!(info_field(&mut client, "loading"), "1");

    // Health checks and discovery.
    assert_eq!(client.run_once(&["PING"]), Reply::Status("PONG".into()));
    assert_matches!(client.run_once(&["ROLE"]), Reply::Array(_));
    assert_matches!(client.run_once(&["SENTINEL", "MASTERS"]), Reply::Array(_));
    let mut sentinel = Client::connect(&nodes.folder.join("s1")).expect("the node listens");
    assert_eq!(info_field(&mut sentinel, "loading"), "0");

    nodes.start(2, &[]);
    wait_until("the node has loaded", || info_field(&mut client, "loading") == "0");
    assert_eq!(client.run(&["SET", "a", "b"]), Reply::ok());

    nodes.kill(2);
    wait_until("there is no leader", || info_field(&mut client, "leader") == "none");
    assert_eq!(info_field(&mut client, "loading"), "0");
}

#[test]
fn restore_scripts_and_dashboards_get_their_fields() {
    let nodes = Nodes::for_clients("idle-fields").started();
    let mut client = nodes.client(1);
    client.run(&["CONFIG", "SET", "hz", "50"]);

    for (field, value) in [
        ("aof_last_bgrewrite_status", "ok"),
        ("aof_rewrite_scheduled", "0"),
        ("used_cpu_sys_children", "0.000000"),
        ("latest_fork_usec", "0"),
        ("rdb_current_bgsave_time_sec", "-1"),
        ("repl_backlog_size", "1048576"),
        ("configured_hz", "50"),
        ("listener1", "name=unix,bind=c1"),
    ] {
        assert_eq!(info_field(&mut client, field), value, "{field}");
    }

    let text = client.run(&["INFO"]).text();
    let names: Vec<&str> = text.lines().filter_map(|line| Some(line.split_once(':')?.0)).collect();
    assert_eq!(names.len(), BTreeSet::from_iter(&names).len(), "a name is repeated: {text}");

    let saves = number(&mut client, "rdb_saves");
    client.run(&["SET", "a", "b"]);
    client.run(&["BGSAVE"]);
    wait_until("the snapshot is counted", || number(&mut client, "rdb_saves") > saves);
    assert!(number(&mut client, "rdb_last_bgsave_time_sec") >= 0.0);
}

#[test]
fn traffic_subscribers_and_scripts_are_measured() {
    let nodes = Nodes::for_clients("measured-fields").started();
    wait_until("scripts are active", || nodes.has_latest_version(1));
    let mut client = nodes.client(1);
    let value = "v".repeat(1 << 20);

    assert_eq!(client.run_once(&["SET", "a", &value]), Reply::ok());
    assert!(client.run_once(&["GET", "a"]) == Reply::bulk(&value));
    let sent = [&["SET", "a", &value][..], &["GET", "a"], &["CLIENT", "INFO"]].map(|it| command(it).len());
    let received = "+OK\r\n$1048576\r\n\r\n".len() + value.len();
    let totals = format!("tot-net-in={} tot-net-out={received} tot-cmds=3\n", sent.iter().sum::<usize>());
    let line = client.run(&["CLIENT", "INFO"]).text();
    assert!(line.ends_with(&totals), "{line}");

    for buffer in ["client_recent_max_input_buffer", "client_recent_max_output_buffer"] {
        assert!((1e6..3e6).contains(&number(&mut client, buffer)), "{buffer}");
    }
    for rate in ["instantaneous_input_kbps", "instantaneous_output_kbps"] {
        wait_until("the rate is measured", || {
            client.run(&["ECHO", &value]);
            number(&mut client, rate) > 100.0
        });
    }

    let mut subscriber = nodes.client(1);
    subscriber.run(&["SUBSCRIBE", "news"]);
    assert_eq!(info_field(&mut client, "pubsub_clients"), "1");

    let functions = ["a", "b"].map(|name| format!("redis.register_function('{name}', function() end)"));
    client.run(&["FUNCTION", "LOAD", &format!("#!lua name=l\n{}", functions.join("\n"))]);
    client.run(&["EVAL", "return redis.call('del', 'a')", "0"]);
    assert_eq!(
        ["number_of_libraries", "number_of_functions"].map(|it| info_field(&mut client, it)),
        ["1", "2"]
    );
    for size in ["used_memory_lua", "used_memory_scripts_eval", "used_memory_functions"] {
        wait_until(size, || number(&mut client, size) > 0.0);
    }
}

#[test]
fn config_get_has_the_settings_of_the_node() {
    let options = ["--client-announce", "db.test:7000", "--protected-mode=false", "--io-threads", "0"];
    let nodes = Nodes::new("node-settings", 1).with(&options).started();
    let mut client = nodes.client(1);
    client.run(&["CONFIG", "RESETSTAT"]);

    for (name, value) in [
        ("unixsocket", "c1"),
        ("replica-announce-ip", "db.test"),
        ("cluster-announce-port", "7000"),
        ("protected-mode", "no"),
        ("io-threads", "1"),
        ("tls-port", "0"),
        ("dbfilename", ""),
        ("dir", &nodes.data(1).display().to_string()),
    ] {
        assert_eq!(setting(&mut client, name), value, "{name}");
    }

    assert_eq!(client.run(&["CONFIG", "SET", "protected-mode", "no"]), Reply::ok());
    assert!(client.run(&["CONFIG", "SET", "dir", "/"]).is_error("ERR CONFIG SET failed"));
}

#[test]
fn scores_have_the_text_of_redis_8() {
    let nodes = Nodes::for_clients("score-texts").started();
    let mut client = nodes.client(1);

    for score in ["1798968599044502016", "0.00001", "1.5e-9", "1e+19"] {
        client.run(&["ZADD", "z", score, "a"]);
        assert_eq!(client.run(&["ZSCORE", "z", "a"]), Reply::bulk(score));
    }
}
