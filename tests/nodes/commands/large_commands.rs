//! Commands that touch many elements are executed by other threads, and their memory returns to the system.

use std::assert_matches;

use crate::client::{Client, Reply, command};
use crate::helpers::figures;
use crate::nodes::{Nodes, heavy_test, wait_until};

const MEMBERS: usize = 200_000;

/// Fills the sorted set `z` with members that are their own scores.
fn fill(client: &mut Client) {
    for start in (0..MEMBERS).step_by(10_000) {
        let members = (start..start + 10_000).flat_map(|member| [member.to_string(), member.to_string()]);
        let words: Vec<String> = ["ZADD".into(), "z".into()].into_iter().chain(members).collect();
        assert_matches!(client.run(&words), Reply::Integer(_));
    }
}

/// The CPU time of the main thread of a process, and that of all its threads.
fn cpu_time(process: u32) -> (u64, u64) {
    (figures::processor_of_main_thread(process), figures::processor(process))
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_thread_of_a_node_does_little_for_large_commands() {
    let _heavy = heavy_test();
    let mut nodes = Nodes::new("large-commands", 3).with_long_timeouts().started();
    let follower = nodes.followers()[0];
    let mut client = nodes.client(follower);
    fill(&mut client);
    let processes = [1, 2, 3].map(|id| nodes.process(id));
    let before = processes.map(cpu_time);
    let count = Reply::Integer(MEMBERS.try_into().expect("a small number"));
    for _ in 0..3 {
        assert_eq!(client.run(&["ZUNIONSTORE", "sum", "2", "z", "z"]), count);
        assert_eq!(client.run(&["ZINTERCARD", "2", "z", "sum"]), count);
    }
    for id in 1..=3 {
        assert_eq!(nodes.client(id).run(&["ZSCORE", "sum", "21"]), Reply::bulk("42"));
    }
    for ((main, all), (main_before, all_before)) in processes.map(cpu_time).into_iter().zip(before) {
        let (main, all) = (main - main_before, all - all_before);
        assert!(main < all / 2, "the thread of a node has used {main} of {all} ms");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn long_replies_keep_their_place_in_pipelines_and_transactions() {
    let nodes = Nodes::for_clients("long-replies").started();
    let mut client = nodes.client(1);
    fill(&mut client);
    let members = |first: usize| (first..MEMBERS).map(|member| Reply::bulk(member.to_string())).collect();
    let lines = [
        "PING",
        "ZRANGE z 0 -1",
        "ZPOPMIN z",
        "MULTI",
        "ECHO a",
        "ZRANGE z 0 -1",
        "DEL z",
        "EXEC",
        "ZCARD z",
    ];
    let bytes: Vec<u8> =
        lines.iter().flat_map(|line| command(&line.split(' ').collect::<Vec<_>>())).collect();
    client.send(&bytes).expect("the node reads");
    let status = |text: &str| Reply::Status(text.into());
    let expected = [
        status("PONG"),
        Reply::Array(members(0)),
        Reply::Array(vec![Reply::bulk("0"), Reply::bulk("0")]),
        Reply::ok(),
        status("QUEUED"),
        status("QUEUED"),
        status("QUEUED"),
        Reply::Array(vec![Reply::bulk("a"), Reply::Array(members(1)), Reply::Integer(1)]),
        Reply::Integer(0),
    ];
    for (line, expected) in lines.iter().zip(expected) {
        assert!(client.read_reply().expect("the node answers") == expected, "{line}");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_memory_of_deleted_keys_returns_to_the_system() {
    let _heavy = heavy_test();
    let nodes = Nodes::for_clients("returned-memory").started();
    let mut client = nodes.client(1);
    let resident = || nodes.info(1, "used_memory_rss").parse::<usize>().expect("a number");
    let idle = resident();
    for start in (0..600_000).step_by(10_000) {
        let pairs = (start..start + 10_000).flat_map(|key| [format!("key:{key}"), format!("{key:050}")]);
        assert_eq!(client.run(&["MSET".into()].into_iter().chain(pairs).collect::<Vec<_>>()), Reply::ok());
    }
    let grown = resident() - idle;
    assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
    wait_until("most of the memory has returned", || resident() < idle + grown / 4);
}
