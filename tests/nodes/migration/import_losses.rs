//! Commands and values that an import must not lose, or must report.

use std::fs;

use quorate_rdb::encoding::{write_length, write_string};

use super::documented_commands::elements;
use super::follower::{SOURCE_OPTIONS, await_copy, await_follower, log, switch};
use super::import::{assert_same, content, fill};
use super::switch::{Move, execute};
use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply, command};
use crate::helpers::redis::{Redis, Release};
use crate::nodes::{Nodes, free_port, wait_until};

const APPEND_ONLY: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "no"];

/// The reply to a command whose words are separated by spaces, as a text.
fn reply(client: &mut Client, command: &str) -> String {
    format!("{:?}", client.run(&command.split(' ').collect::<Vec<_>>()))
}

/// Calls `check` after the switch, and after the import of each of these files.
fn check_all_ways(mut moving: Move, files: &[&str], check: impl Fn(&mut Client)) {
    moving.assert_switches();
    check(&mut moving.cluster);
    execute(&mut moving.source, &["SAVE"]);
    for file in files {
        execute(&mut moving.cluster, &["FLUSHALL"]);
        succeed(&moving.nodes, &["import", file, "--connect", "unix:c1"]);
        check(&mut moving.cluster);
    }
}

/// Imports an append-only file with these commands. Returns the exit code and the output.
fn import_commands(nodes: &Nodes, commands: &[&str]) -> (Option<i32>, String) {
    let bytes: Vec<u8> =
        commands.iter().flat_map(|text| command(&text.split(' ').collect::<Vec<_>>())).collect();
    fs::write(nodes.folder.join("commands.aof"), bytes).expect("a new file");
    program(nodes, &["import", "commands.aof", "--connect", "unix:c1"])
}

#[test]
fn the_hash_commands_of_redis_8_and_valkey_9_are_copied() {
    for release in [Release::Redis8, Release::Valkey9] {
        let Some(mut moving) = Move::start(release, &APPEND_ONLY, &[]) else { continue };
        let commands = [
            "HSET h a 1 b 2 c 3 d 4",
            "HPEXPIREAT h 4102444800000 FIELDS 2 a b",
            "HINCRBYFLOAT h a 0.5",
            "HINCRBY h b 5",
            "HINCRBYFLOAT h new 1.25",
            "HGETDEL h FIELDS 1 c",
            "HGETEX h PXAT 4102444800001 FIELDS 1 d",
            "HSETEX h FNX PXAT 4102444800002 FIELDS 1 e 5",
        ];
        execute(&mut moving.source, &commands);
        check_all_ways(moving, &["appendonlydir"], |cluster| {
            assert_eq!(reply(cluster, "HMGET h a b c d e new"), r#"["1.5", "7", nil, "4", "5", "1.25"]"#);
            let times = "[4102444800000, 4102444800000, 4102444800001, 4102444800002, -1]";
            assert_eq!(reply(cluster, "HPEXPIRETIME h FIELDS 5 a b d e new"), times);
        });
    }
}

/// A command that extends a time can still be on its way when the time ends.
#[test]
fn fields_and_keys_only_expire_when_the_source_deletes_them() {
    let commands = ["HSET old f 1", "HPEXPIREAT old 4102444800000 FIELDS 1 f"];
    let Some(mut moving) = Move::start(Release::Redis8, &[], &commands) else { return };
    let commands =
        ["HSET new f 1", "HPEXPIREAT new 4102444800000 FIELDS 1 f", "MSETEX 1 key 1 PXAT 4102444800000"];
    execute(&mut moving.source, &commands);
    execute(&mut moving.source, &["SET distant 1 PXAT 9223372036854775000"]);
    execute(&mut moving.source, &["SET sooner 1 PXAT 9999999999999", "PEXPIREAT sooner 4102444800000 LT"]);
    await_copy(&moving.nodes, &mut moving.source);
    let reads = ["HPEXPIRETIME old FIELDS 1 f", "HPEXPIRETIME new FIELDS 1 f", "PEXPIRETIME key"];
    let times = |cluster: &mut Client| reads.map(|read| reply(cluster, read).replace(['[', ']'], ""));
    assert_eq!(times(&mut moving.cluster), [(); 3].map(|()| (4_102_444_800_000u64 + (1 << 45)).to_string()));
    moving.assert_switches();
    assert_eq!(times(&mut moving.cluster), ["4102444800000"; 3]);
    assert_eq!(reply(&mut moving.cluster, "PEXPIRETIME distant"), "9223372036854775000");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn commands_with_70_000_elements_are_copied() {
    let Some(mut moving) = Move::start(Release::Redis7, &APPEND_ONLY, &[]) else { return };
    let numbers = (0..70_000).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for head in ["SADD set", "RPUSH list", "HSET hash", "ZADD zset NX"] {
        execute(&mut moving.source, &[&format!("{head} {numbers}")]);
    }
    check_all_ways(moving, &["appendonlydir"], |cluster| {
        let reads = ["SCARD set", "LLEN list", "HLEN hash", "ZCARD zset", "LINDEX list 69998"];
        assert_eq!(reads.map(|read| reply(cluster, read)), ["70000", "70000", "35000", "35000", "\"69998\""]);
    });
}

#[test]
fn georadius_stores_its_result_in_an_append_only_file() {
    let nodes = Nodes::for_clients("import-geo").started();
    let commands = [
        "GEOADD places 13 38 near 20 38 far",
        "GEORADIUS places 13 38 9 km STORE a",
        "GEORADIUSBYMEMBER places far 9 km STOREDIST b",
    ];
    assert_eq!(import_commands(&nodes, &commands).0, Some(0));
    assert_eq!(reply(&mut nodes.client(1), "ZUNION 2 a b"), r#"["far", "near"]"#);
}

#[test]
fn a_sort_with_an_unknown_result_in_an_append_only_file_is_reported() {
    let nodes = Nodes::for_clients("import-sort").started();
    for (weights, expected) in [("MSET w:a y w:b x", 0), ("MSET w:a x w:b x", 1)] {
        let commands = [weights, "RPUSH list b a a", "SORT list BY w:* ALPHA STORE sorted"];
        let (code, text) = import_commands(&nodes, &commands);
        assert_eq!((code, text.contains("\"sorted\": SORT")), (Some(expected), expected == 1), "{text}");
    }
}

#[test]
fn relative_expiry_times_in_an_append_only_file_count_from_the_import() {
    let nodes = Nodes::for_clients("import-relative").started();
    let commands = [
        "SET a 1 EX 100000",
        "SETEX b 100000 1",
        "MSET c 1 d 1 extended 1 expired 1",
        "EXPIRE c 100000",
        "EVAL redis.call('PEXPIRE',KEYS[1],100000000) 1 d",
        "PEXPIREAT extended 5",
        "EXPIRE extended 100000",
        "PEXPIREAT expired 5",
        "HSET hash field 1",
        "HEXPIRE hash 100000 FIELDS 1 field",
    ];
    assert_eq!(import_commands(&nodes, &commands).0, Some(0));
    let mut cluster = nodes.client(1);
    for read in ["TTL a", "TTL b", "TTL c", "TTL d", "TTL extended", "HTTL hash FIELDS 1 field"] {
        let seconds: i64 = reply(&mut cluster, read).trim_matches(['[', ']']).parse().expect("a number");
        assert!((90_000..110_000).contains(&seconds), "{read}: {seconds}");
    }
    assert_eq!(reply(&mut cluster, "EXISTS expired"), "0");
}

#[test]
fn pending_entries_in_an_append_only_file_keep_their_time_of_delivery() {
    let nodes = Nodes::for_clients("import-pending").started();
    let claim = "XCLAIM s g c 0 1-1 TIME 1700000000000 RETRYCOUNT 3 FORCE JUSTID LASTID 1-1";
    assert_eq!(import_commands(&nodes, &["XADD s 1-1 a b", "XGROUP CREATE s g 0", claim]).0, Some(0));
    let stream = reply(&mut nodes.client(1), "XINFO STREAM s FULL");
    assert!(stream.contains(r#"["1-1", "c", 1700000000000, 3]"#), "{stream}");
}

#[test]
fn pending_entries_without_a_consumer_are_copied() {
    let commands = ["XADD s 1-1 a b", "XADD s 1-2 a b", "XADD s 1-3 a b", "XGROUP CREATE s g 0"];
    let commands =
        [&commands[..], &["XREADGROUP GROUP g c STREAMS s >", "XNACK s g FAIL IDS 1 1-1"]].concat();
    let Some(mut moving) = Move::start(Release::Redis8, &APPEND_ONLY, &commands) else { return };
    assert_eq!(reply(&mut moving.cluster, "XPENDING s g"), reply(&mut moving.source, "XPENDING s g"));
    execute(&mut moving.source, &["XNACK s g SILENT IDS 1 1-2"]);
    let Reply::Bulk(payload) = moving.source.run(&["DUMP", "s"]) else { panic!("a payload") };
    check_all_ways(moving, &["appendonlydir", "dump.rdb"], |cluster| {
        assert_eq!(cluster.run(&[b"RESTORE", &b"copy"[..], b"0", &payload]), Reply::ok());
        for key in ["s", "copy"] {
            let stream = reply(cluster, &format!("XINFO STREAM {key} FULL"));
            assert!(stream.contains(r#"[["1-1", "", 0, 1], ["1-2", "", 0, 0], ["1-3", "c", "#), "{stream}");
            let claimed = reply(cluster, &format!("XAUTOCLAIM {key} g d 100000000 0 JUSTID"));
            assert_eq!(claimed, r#"["0-0", ["1-1", "1-2"], []]"#);
        }
    });
}

#[test]
fn streams_recognize_the_messages_that_the_source_has_seen() {
    let commands =
        ["XADD s 1-1 a b", "XCFGSET s IDMP-DURATION 5000 IDMP-MAXSIZE 7", "XADD s IDMP p old * a b"];
    let Some(mut moving) = Move::start(Release::Redis8, &APPEND_ONLY, &commands) else { return };
    execute(&mut moving.source, &["XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"]);
    let repeated = ["XADD s IDMP p old * a b", "XADD s IDMP q new MAXLEN 0 * a b"];
    let ids = repeated.map(|command| reply(&mut moving.source, command));
    await_copy(&moving.nodes, &mut moving.source);
    let Reply::Bulk(payload) = moving.cluster.run(&["DUMP", "s"]) else { panic!("a payload") };
    assert_eq!(moving.source.run(&[b"RESTORE", &b"s"[..], b"0", &payload, b"REPLACE"]), Reply::ok());
    assert_eq!(repeated.map(|command| reply(&mut moving.source, command)), ids);
    execute(&mut moving.source, &["XADD s IDMPAUTO p * c d"]);
    await_copy(&moving.nodes, &mut moving.source);
    let automatic = "XADD s IDMPAUTO p * c d";
    assert_eq!(reply(&mut moving.cluster, automatic), reply(&mut moving.source, automatic));
    check_all_ways(moving, &["appendonlydir", "dump.rdb"], |cluster| {
        assert_eq!(repeated.map(|command| reply(cluster, command)), ids);
        let stream = reply(cluster, "XINFO STREAM s");
        assert!(stream.contains(r#""idmp-duration", 5000, "idmp-maxsize", 7"#), "{stream}");
    });
}

/// The stream is too large for one payload.
#[test]
fn pending_entries_of_a_large_stream_are_copied_after_they_were_trimmed() {
    let nodes = Nodes::for_clients("import-large-stream").with(&["--value-bytes-max", "1m"]).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    (1..=30).for_each(|id| execute(&mut source, &[&format!("XADD s {id}-0 a {}", "x".repeat(100_000))]));
    execute(
        &mut source,
        &["XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 4 STREAMS s >", "XTRIM s MINID 3"],
    );
    execute(&mut source, &["SAVE"]);
    succeed(&nodes, &["import", "dump.rdb", "--connect", "unix:c1"]);
    assert_eq!(reply(&mut nodes.client(1), "XPENDING s g"), r#"[4, "1-0", "4-0", [["c", "4"]]]"#);
    assert_same(&content(&mut nodes.client(1)), &content(&mut source));
}

#[test]
fn a_large_stream_is_imported_with_few_log_entries() {
    let nodes = Nodes::for_clients("import-long-stream").with(&["--value-bytes-max", "64k"]).started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    let fill = "for id = 1, 5000 do redis.call('xadd', 's', id, 'a', id) end return 1";
    assert_eq!(source.run(&["EVAL", fill, "0"]), Reply::Integer(1));
    execute(&mut source, &["XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "SAVE"]);
    succeed(&nodes, &["import", "dump.rdb", "--connect", "unix:c1"]);
    let entries: u64 = nodes.info(1, "commit").parse().expect("a number");
    assert!(entries < 100, "{entries} log entries");
    for command in ["XRANGE s - +", "XPENDING s g"] {
        assert!(reply(&mut nodes.client(1), command) == reply(&mut source, command), "{command}");
    }
}

#[test]
fn a_running_server_is_copied_with_its_streams() {
    let nodes = Nodes::for_clients("import-streams").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    fill(&mut source);
    execute(&mut source, &["XGROUP CREATE empty group 0 MKSTREAM", "EXPIRE stream 100000"]);
    succeed(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
    assert_same(&content(&mut nodes.client(1)), &content(&mut source));
}

#[test]
fn functions_that_cannot_be_read_are_a_failure() {
    let nodes = Nodes::for_clients("import-denied").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    let import = ["import", "--from", "unix:redis", "--connect", "unix:c1"];
    execute(&mut source, &["ACL SETUSER default -function|list"]);
    succeed(&nodes, &import);
    let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";
    assert_eq!(source.run(&["FUNCTION", "LOAD", library]), Reply::bulk("lib"));
    let (code, text) = program(&nodes, &import);
    assert!(code == Some(1) && text.contains("not copied: functions: NOPERM"), "{code:?}: {text}");
}

#[test]
fn a_replica_without_a_link_to_its_primary_is_reported() {
    let nodes = Nodes::for_clients("import-replica").started();
    let (port, folder) = (free_port().to_string(), nodes.folder.join("primary"));
    fs::create_dir(&folder).expect("a new folder");
    let options = ["--bind", "127.0.0.1", "--port", &port];
    let Some(server) = Redis::start_in(&folder, &[&SOURCE_OPTIONS[..], &options].concat()) else { return };
    let mut primary = server.client();
    execute(&mut primary, &["SET key 1", "CONFIG SET requirepass secret"]);
    let redis =
        Redis::start(&nodes, &["--replicaof", &format!("127.0.0.1 {port}")]).expect("it is installed");
    let mut replica = redis.client();
    let mut check = |link: &str, expected: i32| {
        let status = format!("master_link_status:{link}");
        wait_until(&status, || reply(&mut replica, "INFO replication").contains(&status));
        let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
        assert_eq!((code, text.contains("link is down")), (Some(expected), expected == 1), "{text}");
    };
    check("down", 1);
    assert_eq!(primary.run(&["CONFIG", "SET", "requirepass", ""]), Reply::ok());
    check("up", 0);
    execute(&mut primary, &["CONFIG SET requirepass secret", "CLIENT KILL TYPE replica"]);
    check("down", 1);
}

#[test]
fn keys_that_the_cluster_evicts_during_an_import_are_reported() {
    let nodes = Nodes::for_clients("import-evicted").started();
    let Some(redis) = Redis::start(&nodes, &[]) else { return };
    let mut source = redis.client();
    (0..300).for_each(|number| execute(&mut source, &[&format!("SETRANGE key:{number} 30000 x")]));
    execute(&mut source, &["SAVE"]);
    execute(&mut nodes.client(1), &["CONFIG SET maxmemory 2mb maxmemory-policy allkeys-random"]);
    for from in [&["dump.rdb"][..], &["--from", "unix:redis"]] {
        let (code, text) = program(&nodes, &[&["import", "--connect", "unix:c1"], from].concat());
        assert!(code == Some(1) && text.contains("has evicted"), "{code:?}: {text}");
    }
}

/// An RDB file in which the search module has stored these indexes.
fn file_with_indexes(names: &[&str]) -> Vec<u8> {
    // The record of the type ft_index0, and the number of indexes.
    let mut file = b"REDIS0012\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x17\x02\x01\x02".to_vec();
    write_length(names.len() as u64, &mut file);
    for name in names {
        file.push(5);
        write_string(format!("{name}\0").as_bytes(), &mut file);
    }
    [&file[..], b"\x00\x00\x01k\x01v\xff", &[0; 8]].concat()
}

#[test]
fn search_indexes_in_a_file_are_reported() {
    let nodes = Nodes::for_clients("import-indexes").started();
    for (names, expected) in [(&[][..], 0), (&["products"], 1)] {
        fs::write(nodes.folder.join("dump.rdb"), file_with_indexes(names)).expect("a new file");
        let data = format!("restored{expected}");
        for words in
            [["import", "dump.rdb", "--connect", "unix:c1"], ["restore", "dump.rdb", "--data", &data]]
        {
            let (code, text) = program(&nodes, &words);
            assert_eq!(
                (code, text.contains("such as \"products\"")),
                (Some(expected), expected == 1),
                "{text}"
            );
        }
    }
    assert_eq!(reply(&mut nodes.client(1), "GET k"), "\"v\"");
}

/// The server has no search module, so SPOP gets the name of its command. Its error shows that the command
/// exists.
#[test]
fn a_server_that_may_have_search_indexes_is_reported() {
    let nodes = Nodes::for_clients("import-search").started();
    let Some(redis) = Redis::start(&nodes, &["--rename-command", "SPOP", "FT._LIST"]) else { return };
    execute(&mut redis.client(), &["SET key 1"]);
    let (code, text) = program(&nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
    assert!(code == Some(1) && text.contains("not copied: search indexes"), "{code:?}: {text}");
}

/// The server has no search module, so LOLWUT gets the name of its command.
#[test]
fn a_server_without_search_indexes_need_not_permit_to_list_them() {
    let options = ["--rename-command", "LOLWUT", "FT._LIST"];
    let Some(mut moving) = Move::start(Release::Redis7, &options, &["SET key 1"]) else { return };
    execute(&mut moving.source, &["ACL SETUSER default -lolwut"]);
    assert!(moving.source.run(&["FT._LIST"]).is_error("NOPERM"));
    moving.assert_switches();
    succeed(&moving.nodes, &["import", "--from", "unix:redis", "--connect", "unix:c1"]);
}

#[test]
fn arrays_in_a_file_are_reported_and_the_other_keys_are_copied() {
    let nodes = Nodes::for_clients("import-arrays").started();
    let Some(redis) = Redis::start_release(Release::Redis8, &nodes.folder, &[]) else { return };
    let (mut source, names) = (redis.client(), (0..150).map(|number| format!("array{number}")));
    names
        .clone()
        .for_each(|name| execute(&mut source, &[&format!("ARINSERT {name} 1 2.5 a abcdefghijklmnop")]));
    execute(&mut source, &["SET key 1", "SAVE"]);
    for from in ["dump.rdb", "--from=unix:redis"] {
        let (code, text) = program(&nodes, &["import", from, "--connect", "unix:c1"]);
        assert!(code == Some(1) && text.contains(": keys of type array"), "{code:?}: {text}");
        names.clone().for_each(|name| assert_eq!(text.matches(&format!("{name:?}")).count(), 1, "{text}"));
    }
    assert_eq!(elements(&nodes.client(1).run(&["KEYS", "*"])), [Reply::bulk("key")]);
}

/// A name that clears the screen, and pretends to be a line of a report.
const FORGED: &str = "\x1b[2J\nforged\u{9b}\u{202e}";

fn assert_is_text(output: &str) {
    let has_controls = output.contains(['\x1b', '\u{9b}', '\u{202e}']);
    let is_forged = output.to_lowercase().lines().any(|line| line.starts_with("forged"));
    assert!(!has_controls && !is_forged && output.to_lowercase().contains("forged"), "{output:?}");
}

#[test]
fn names_from_a_file_remain_text() {
    let nodes = Nodes::for_clients("import-text").started();
    let (code, text) = import_commands(&nodes, &[&format!("{FORGED} {FORGED} {FORGED}")]);
    assert_eq!(code, Some(1));
    assert_is_text(&text);
    fs::write(nodes.folder.join("a.manifest"), r#"file "\x1b[2J\nforged" seq 1 type b"#).expect("a new file");
    for words in [&["import", "a.manifest"][..], &["restore", "a.manifest", "--data", "restored"]] {
        assert_is_text(&program(&nodes, words).1);
    }
}

#[test]
fn names_from_a_server_remain_text() {
    let Some(mut moving) = Move::start(Release::Redis7, &[], &[]) else { return };
    execute(&mut moving.source, &[&format!("SETRANGE {FORGED} 100000000 x"), &format!("DEL {FORGED}")]);
    await_follower(&moving.nodes, "SETRANGE");
    assert_is_text(&log(&moving.nodes));
    assert_is_text(&switch(&moving.nodes, "unix:redis", &["--force"]).1);
    wait_until("the follower has ended", || moving.follower.has_ended());
    assert_is_text(&log(&moving.nodes));
}
