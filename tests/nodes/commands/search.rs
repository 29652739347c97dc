//! Search indexes on real nodes.

use crate::backups::backup::{program, succeed};
use crate::client::{Client, Reply, command};
use crate::helpers::control_group::ControlGroup;
use crate::nodes::Nodes;

fn ask(client: &mut Client, line: &str) -> String {
    format!("{:?}", client.run(&line.split(' ').collect::<Vec<_>>()))
}

/// Writes hashes with a text of this many words in a pipeline. Returns the replies.
fn write_hashes(client: &mut Client, numbers: std::ops::Range<usize>, words: usize) -> Vec<Reply> {
    let write = |number: usize| {
        let text: Vec<String> = (0..words).map(|word| format!("w{}", (number + word) % 5_000)).collect();
        command(&["HSET", &format!("k:{number}"), "n", &number.to_string(), "t", &text.join(" ")])
    };
    client.send(&numbers.clone().flat_map(write).collect::<Vec<u8>>()).expect("the node runs");
    numbers.map(|_| client.read_reply().expect("the node runs")).collect()
}

#[test]
fn every_node_finds_confirmed_writes_also_after_a_failover() {
    let mut nodes = Nodes::new("search", 3).started();
    let (leader, followers) = nodes.roles();
    let mut client = nodes.client(followers[0]);

    // The index needs several log entries, and the search several turns.
    (0..8).for_each(|part| drop(write_hashes(&mut client, part * 1_000..(part + 1) * 1_000, 5)));
    assert_eq!(ask(&mut client, "FT.CREATE i PREFIX 1 k: SCHEMA n NUMERIC t TEXT"), "OK");
    let large = format!("FT.SEARCH i {} NOCONTENT SORTBY n DESC LIMIT 0 1", ["*w49"; 20].join("|"));
    assert_eq!(ask(&mut client, &large), r#"[10, "k:5049"]"#);

    for number in 0..30_u16 {
        assert_eq!(
            ask(&mut client, &format!("HSET k:new n -{number}.5")),
            if number == 0 { "1" } else { "0" }
        );
        let found =
            ask(&mut nodes.client(1 + number % 3), &format!("FT.SEARCH i @n:[-{number}.5] NOCONTENT"));
        assert_eq!(found, r#"[1, "k:new"]"#);
    }

    nodes.kill(leader);
    assert_eq!(ask(&mut client, "FT.SEARCH i * LIMIT 0 0"), "[8001]");
    nodes.restart(leader);
    let mut restarted = nodes.client(leader);
    restarted.run(&["HELLO", "3"]);
    assert!(
        ask(&mut restarted, &large).contains(r#"total_results, 10, format, STRING, results, [{id, "k:5049""#)
    );
}

#[test]
fn a_backup_has_the_definitions_and_an_export_or_sync_names_them() {
    let nodes = Nodes::new("search-export", 1).started();
    assert_eq!(ask(&mut nodes.client(1), "FT.CREATE products SCHEMA n NUMERIC"), "OK");
    succeed(&nodes, &["backup", "copy", "--connect", "unix:c1"]);

    let (code, text) = program(&nodes, &["export", "dump.rdb", "--backup", "copy"]);
    assert!(code == Some(1) && text.contains("the search index \"products\""), "{code:?}: {text}");

    let mut client = nodes.client(1);
    client.send(&command(&["SYNC"])).expect("the node runs");
    nodes.await_log(1, "Its RDB file lacks the search index \"products\"");
}

#[test]
fn rename_into_an_index_is_refused_near_maxmemory() {
    const MAXMEMORY: usize = 8 << 20;
    let nodes = Nodes::new("search-rename", 1).with(&["--maxmemory", &MAXMEMORY.to_string()]).started();
    let mut client = nodes.client(1);
    assert_eq!(ask(&mut client, "FT.CREATE i PREFIX 1 in: SCHEMA t TEXT NOSTEM"), "OK");
    (0..20).for_each(|part| drop(write_hashes(&mut client, part * 100..(part + 1) * 100, 300)));

    // The index for all these keys would need three times the limit. Scripts may exceed it by a quarter, too.
    let replies: Vec<_> = (0..2_000).map(|at| ask(&mut client, &format!("RENAME k:{at} in:{at}"))).collect();
    assert!(replies[0] == "OK" && replies[1_999].contains("OOM"), "{}", replies[1_999]);
    let used: usize = nodes.info(1, "used_memory").parse().expect("a number");
    assert!(used < MAXMEMORY + MAXMEMORY / 4 + (128 << 10), "{used}");
    assert_eq!(ask(&mut client, "RENAME in:0 in:again"), "OK");
}

#[test]
fn a_node_of_128_mib_survives_being_filled_with_indexed_documents() {
    let Some(group) = ControlGroup::new("search", 128 << 20) else { return };
    let mut nodes = Nodes::new("search-memory", 1).in_group(&group.processes()).started();
    let mut client = nodes.client(1);
    assert_eq!(ask(&mut client, "FT.CREATE i SCHEMA n NUMERIC t TEXT NOSTEM"), "OK");

    // The index needs seven times the memory of these keys.
    let mut written = 0;
    let refusal = loop {
        let replies = write_hashes(&mut client, written..written + 50, 300);
        written += replies.iter().filter(|reply| matches!(reply, Reply::Integer(_))).count();
        if let Some(refusal) = replies.into_iter().find(|reply| matches!(reply, Reply::Error(_))) {
            break refusal;
        }
    };
    assert!(refusal.is_error("OOM") && written > 2_000, "{refusal:?} after {written} keys");

    let count = ask(&mut client, "DBSIZE");
    assert!(ask(&mut client, "FT.CREATE j SCHEMA t TEXT").contains("OOM"));
    for _ in 0..2 {
        assert_eq!(ask(&mut nodes.client(1), "FT.SEARCH i * LIMIT 0 0"), format!("[{count}]"));
        nodes.kill(1);
        nodes.restart(1);
    }

    let mut client = nodes.client(1);
    assert_eq!(ask(&mut client, "FT._LIST"), "[i]");
    assert_eq!(ask(&mut client, "FT.DROPINDEX i"), "OK");
    assert_eq!(ask(&mut client, "FT.CREATE small SCHEMA n NUMERIC"), "OK");
}

#[test]
fn a_node_of_128_mib_survives_a_large_write_under_many_indexes() {
    let Some(group) = ControlGroup::new("search-many", 128 << 20) else { return };
    let mut nodes = Nodes::new("search-many", 1).in_group(&group.processes()).started();
    let mut client = nodes.client(1);
    for number in 0..100 {
        assert_eq!(ask(&mut client, &format!("FT.CREATE i{number} SCHEMA g TAG")), "OK");
    }
    assert_eq!(ask(&mut client, "HSET k g old"), "1");

    // The indexes would need 200 MiB for this value. In a script, the leader cannot foresee that.
    let large = "x".repeat(2 << 20);
    let script = "return redis.call('HSET', 'k', 'g', string.rep('x', 2097152))";
    for words in [["HSET", "k", "g", &large].as_slice(), &["EVAL", script, "0"]] {
        let reply = format!("{:?}", client.run(words));
        assert!(reply.contains("OOM"), "{reply}");
    }

    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(ask(&mut nodes.client(1), "FT.SEARCH i99 @g:{old} NOCONTENT"), r#"[1, "k"]"#);
}

#[test]
fn an_index_that_exceeds_maxmemory_leaves_nothing_that_stops_writes() {
    let nodes = Nodes::new("search-maxmemory", 1).started();
    let mut client = nodes.client(1);
    (0..4).for_each(|part| drop(write_hashes(&mut client, part * 1_000..(part + 1) * 1_000, 100)));

    // The index needs several log entries. At the second limit, it is within the excess for scripts.
    let create = "FT.CREATE i PREFIX 1 k: SCHEMA t TEXT";
    assert_eq!(ask(&mut client, create), "OK");
    let needed: usize = nodes.info(1, "used_memory").parse().unwrap();
    assert_eq!(ask(&mut client, "FT.DROPINDEX i"), "OK");

    for limit in [needed / 2, needed - needed / 10] {
        assert_eq!(ask(&mut client, &format!("CONFIG SET maxmemory {limit}")), "OK");
        for lines in [&[create][..], &["MULTI", create, "EXEC"]] {
            let replies: Vec<String> = lines.iter().map(|line| ask(&mut client, line)).collect();
            assert!(replies.concat().contains("OOM"), "{limit}: {replies:?}");
            assert_eq!(ask(&mut client, "SET a 1"), "OK");
        }
    }
}
