//! Without `maxmemory`, nodes whose memory is full refuse writes, and are not killed.

use crate::backups::backup::succeed;
use crate::client::{Reply, command};
use crate::helpers::control_group::ControlGroup;
use crate::helpers::figures;
use crate::nodes::{Nodes, heavy_test, wait_until};

const LIMIT: u64 = 256 << 20;

/// Four clients write new keys with values of this size, in pipelines, until each has seen many refusals.
fn fill(nodes: &Nodes, ids: &[u16], bytes: usize) {
    let (value, depth) = ("v".repeat(bytes), (1_000_000 / bytes).clamp(1, 1_000));
    let write = |number: usize| {
        let (mut client, mut refused) = (nodes.client(ids[number % ids.len()]), 0);
        for first in (0..).step_by(depth) {
            let keys = (first..first + depth).map(|key| format!("{number}:{key}"));
            let requests: Vec<u8> = keys.flat_map(|key| command(&["SET", &key, &value])).collect();
            client.send(&requests).expect("the node is running");
            let replies = (0..depth).map(|_| client.read_reply().expect("the node is running"));
            refused += replies.filter(|reply| reply.is_error("OOM")).count();
            if refused >= 20 * depth {
                break;
            }
        }
    };
    std::thread::scope(|scope| (0..4).for_each(|number| drop(scope.spawn(move || write(number)))));
}

fn survives(name: &str, bytes: usize) {
    let _alone = heavy_test();
    let groups = (1..=3).map(|id| ControlGroup::new(&format!("{name}{id}"), LIMIT));
    let Some(groups) = groups.collect::<Option<Vec<_>>>() else { return };
    let processes: Vec<_> = groups.iter().map(ControlGroup::processes).collect();
    let mut nodes = Nodes::new(name, 3).with_long_timeouts().in_groups(&processes).started();
    let (leader, followers) = nodes.roles();
    fill(&nodes, &[leader, followers[0]], bytes);
    nodes.await_log(leader, "without maxmemory, writes are refused above that");
    let mut client = nodes.client(leader);
    assert!(client.run(&["SET", "new", "1"]).is_error("OOM"));
    assert_eq!(client.run(&["STRLEN", "0:0"]), Reply::Integer(bytes.try_into().expect("it is small")));
    // This node falls behind, and has no room for a snapshot beside its data.
    wait_until("it has the data", || nodes.info(followers[1], "applied") == nodes.info(leader, "applied"));
    assert_eq!(nodes.exit_status(followers[1]), None);
    nodes.kill(followers[1]);
    for _ in 0..2 {
        assert_eq!(client.run(&["FLUSHALL"]), Reply::ok());
        wait_until("there is room again", || client.run(&["SET", "new", "1"]) == Reply::ok());
        fill(&nodes, &[leader, followers[0]], bytes);
        // After two snapshots, the log no longer has what the other node needs.
        succeed(&nodes, &["backup", "--connect", &format!("unix:c{leader}"), "copy"]);
    }
    nodes.start(followers[1], &[]);
    nodes.await_log(followers[1], "to load the leader's snapshot in place of its data");
    wait_until("it has restarted", || nodes.log(followers[1]).matches("listening for other").count() > 1);
    wait_until("it has caught up", || nodes.info(followers[1], "compared") == nodes.info(leader, "applied"));
    for id in 1..=3 {
        assert_eq!(nodes.exit_status(id), None);
        let (peak, data) = (figures::peak_resident(nodes.process(id)), nodes.info(id, "used_memory"));
        println!("node {id}: {data} bytes of data, at most {peak} in the process");
    }
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn three_nodes_in_256_mib_get_large_values_without_end() {
    survives("full-large", 100_000);
}

#[test]
#[ignore = "takes a minute; docs/internals/testing.md has the command"]
fn three_nodes_in_256_mib_get_small_values_without_end() {
    survives("full-small", 20);
}
