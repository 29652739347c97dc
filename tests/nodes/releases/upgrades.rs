//! Rolling upgrades from one release to the next, and the way back. A node of the previous release is this
//! build without the latest cluster version.

use std::assert_matches;

use crate::client::Reply;
use crate::helpers::load::{Load, Outcome};
use crate::nodes::{Nodes, wait_until};

/// The latest cluster versions of the two releases.
const OLD: u16 = 4;
const NEW: u16 = 10;

/// A command that needs the version of the new release.
const SCRIPT: [&str; 4] = ["EVAL", "return redis.call('incr', KEYS[1])", "1", "runs"];

/// Restarts a node with another release while clients write to the other nodes. Each call writes the same
/// keys, so the values need another size: otherwise, a lost write would not be noticed.
fn replace(nodes: &mut Nodes, id: u16, latest: u16, bytes: usize) -> Outcome {
    let others: Vec<_> = (1..=3).filter(|other| *other != id).map(|other| nodes.socket(other)).collect();
    let load = Load::start(&others, bytes);
    load.await_more(20);
    nodes.signal(id, "TERM");
    assert_eq!(nodes.wait_for_exit(id).0, Some(0));
    nodes.set_release(id, latest);
    nodes.restart(id);
    load.await_more(20);
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "node {id} was replaced, and clients received {:?}", outcome.errors);
    outcome.assert_kept(&mut nodes.client(id));
    outcome
}

#[test]
fn a_rolling_upgrade_and_the_way_back_do_not_interrupt_clients() {
    let mut nodes = Nodes::new("upgrade", 3).with_election_timeout(20_000);
    (1..=3).for_each(|id| nodes.set_release(id, OLD));
    nodes.start_all();
    for (id, latest, bytes) in [(1, NEW, 10), (2, NEW, 11), (2, OLD, 12), (2, NEW, 13)] {
        replace(&mut nodes, id, latest, bytes);
        for id in 1..=3 {
            let reply = nodes.client(id).run(&SCRIPT);
            let error = "ERR nothing was done: a command needs a later cluster version than 4";
            assert!(reply.is_error(error), "node {id}: {reply:?}");
        }
    }
    let written = replace(&mut nodes, 3, NEW, 14);
    for id in 1..=3 {
        wait_until("the new version is active", || nodes.info(id, "cluster_version") == NEW.to_string());
        assert_matches!(nodes.client(id).run(&SCRIPT), Reply::Integer(_));
    }
    // From now on, there is no way back.
    nodes.kill(2);
    nodes.set_release(2, OLD);
    let (code, log) = nodes.start_refused(2, &[]);
    assert_eq!(code, Some(64), "{log}");
    assert!(log.contains("the cluster has version 10, but this node supports only versions 3 to 4"), "{log}");
    nodes.set_release(2, NEW);
    nodes.restart(2);
    wait_until("also after a restart", || nodes.info(2, "cluster_version") == NEW.to_string());
    written.assert_kept(&mut nodes.client(2));
}
