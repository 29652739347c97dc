//! A full node with little memory and a long log can be restarted, recovered and restored within its limit.

use std::process::{Command, Stdio};

use super::last_defence::set_all;
use crate::backups::backup::succeed;
use crate::client::Reply;
use crate::helpers::control_group::ControlGroup;
use crate::nodes::{Nodes, program, wait_until};

/// Runs the program in a group, and in the folder of these nodes. It must succeed.
pub(crate) fn succeed_in_group(nodes: &Nodes, group: &ControlGroup, words: &str) {
    let line = format!("echo $$ > {} && exec \"$0\" {words}", group.processes().display());
    let mut shell = Command::new("sh");
    shell.args(["-c", &line, &program()]).current_dir(&nodes.folder).stdin(Stdio::null());
    let output = shell.output().expect("sh is installed");
    assert!(output.status.success(), "{words}: {output:?}");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_node_with_large_values_in_its_log_is_restarted_recovered_and_restored_in_64_mib() {
    let Some(group) = ControlGroup::new("small-restarts", 64 << 20) else { return };
    let nodes = Nodes::new("small-restarts", 1).with(&["--snapshot-bytes", "1g"]).with_long_timeouts();
    let mut nodes = nodes.in_group(&group.processes()).started();
    let (mut client, small, large) = (nodes.client(1), "v".repeat(10_000), "v".repeat(2_000_000));
    for first in (0..2_000).step_by(20) {
        let keys: Vec<String> = (first..first + 20).map(|key| key.to_string()).collect();
        let words: Vec<&str> =
            ["MSET"].into_iter().chain(keys.iter().flat_map(|key| [&key[..], &small])).collect();
        wait_until("the keys are written", || client.run(&words) == Reply::ok());
    }
    for _ in 0..32 {
        wait_until("the value is written", || client.run(&["SET", "large", &large]) == Reply::ok());
    }
    let check = |nodes: &mut Nodes, id| {
        nodes.await_ready(id);
        assert_eq!(nodes.client(id).run(&["DBSIZE"]), Reply::Integer(2_001));
    };
    nodes.kill(1);
    nodes.start(1, &[]);
    check(&mut nodes, 1);
    nodes.kill(1);
    succeed_in_group(&nodes, &group, "recover --id 1 --data d1 --yes");
    nodes.start_without_peers(1);
    check(&mut nodes, 1);
    succeed(&nodes, &["backup", "--connect", "unix:c1", "copy"]);
    nodes.kill(1);
    succeed_in_group(&nodes, &group, "restore copy --id 2 --data d2");
    nodes.start_without_peers(2);
    check(&mut nodes, 2);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_cache_with_more_maxmemory_than_memory_restarts_after_values_of_many_sizes() {
    let loads = [&[(15_000, 4_000)][..], &[(100, 200_000), (15_000, 200), (6, 2_000_000)]];
    fill_and_restart_cache("small-cache", &loads);
}

/// The evicted keys leave gaps in all pages, into which the large values do not fit.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_cache_that_has_replaced_its_small_values_many_times_takes_large_ones() {
    for small in [(100_000, 1_000), (30_000, 4_000), (6_000, 20_000)] {
        fill_and_restart_cache("old-cache", &[&[small, (12, 2_000_000)]]);
    }
}

/// Writes new keys to a cache of 64 MiB, and restarts it after each list of loads. A load is a number of
/// values and their size. The last one must have at least six values of 2 MB.
fn fill_and_restart_cache(name: &str, lists: &[&[(usize, usize)]]) {
    let Some(group) = ControlGroup::new(name, 64 << 20) else { return };
    let nodes = Nodes::new(name, 1).with(&["--maxmemory", "1g", "--maxmemory-policy", "allkeys-lru"]);
    let mut nodes = nodes.in_group(&group.processes()).started();

    for loads in lists {
        let mut client = nodes.client(1);
        for &(count, bytes) in *loads {
            let depth = (100_000_usize / bytes).max(1);
            for first in (bytes * 100..bytes * 100 + count).step_by(depth) {
                set_all(&mut client, first..first + depth, bytes).unwrap();
            }
        }

        nodes.signal(1, "TERM");
        assert_eq!(nodes.wait_for_exit(1).0, Some(0));
        nodes.restart(1);
    }
    assert_eq!(nodes.client(1).run(&["STRLEN", "key:000200000005"]), Reply::Integer(2_000_000));
}
