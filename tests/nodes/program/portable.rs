//! Nodes and tools with the portable variants in `src/system`, which macOS uses.

use std::process::Command;

use crate::client::Reply;
use crate::nodes::{Nodes, program, wait_until};

#[test]
#[cfg_attr(not(debug_assertions), ignore = "only a build with assertions can use the portable variants")]
fn a_cluster_works_without_the_calls_and_files_of_linux() {
    let mut nodes = Nodes::new("portable", 3).for_shard();
    // The default limit of macOS.
    nodes.set_prelude("export TEST_PORTABLE=1 && ulimit -S -n 256");
    nodes.start_all();
    assert_eq!(nodes.info(1, "total_system_memory"), "0", "the node does not read /proc");
    let mut clients: Vec<_> = (0..300).map(|_| nodes.client(1)).collect();
    for (count, client) in (1..).zip(&mut clients) {
        assert_eq!(client.run(&["ONCE", &count.to_string(), "INCR", "count"]), Reply::Integer(count));
    }
    assert_eq!(clients[0].run(&["SAVE"]), Reply::ok());
    let large = "x".repeat(200_000);
    assert_eq!(clients[0].run(&["SET", "large", &large]), Reply::ok());

    let address = format!("tcp:{}", nodes.tcp_address(1).unwrap());
    let mut bench = Command::new(program());
    bench.args(["bench", &address, "--rate", "200", "--requests", "50"]);
    let output = bench.env("TEST_PORTABLE", "1").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    wait_until("the uptime advances", || nodes.info(1, "uptime_in_seconds") != "0");

    (1..=3).for_each(|id| nodes.kill(id));
    nodes.start_all();
    let expected = Reply::Array(vec![Reply::bulk("300"), Reply::bulk(large)]);
    (1..=3).for_each(|id| assert_eq!(nodes.client(id).run(&["MGET", "count", "large"]), expected));
}
