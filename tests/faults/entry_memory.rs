//! Short requests that need more memory than the smallest voter has, or than `maxmemory` allows.

use super::client::{Reply, command};
use super::nodes::{Nodes, wait_until};

const ENDLESS: &str = "local text = ('x'):rep(50000) while true do redis.call('rpush', 'list', text) end";

#[test]
fn all_nodes_refuse_what_does_not_fit_into_the_smallest_one() {
    let mut nodes = Nodes::new("entry-memory", 3).with_long_timeouts().started();
    let (leader, followers) = nodes.roles();
    nodes.kill(followers[0]);
    nodes.start(followers[0], &["--memory-budget", "64m"]);
    let capacity = |nodes: &Nodes| nodes.info(leader, "memory_capacity").parse::<u64>().unwrap();
    wait_until("the leader knows the small node", || (1..64 << 20).contains(&capacity(&nodes)));
    wait_until("the cluster has its version", || nodes.info(leader, "cluster_version") != "3");
    let mut client = nodes.client(followers[1]);
    assert!(
        client
            .run(&["EVAL", "for key = 1, 99 do redis.call('setrange', key, 2e7, 'x') end", "0"])
            .is_error("OOM")
    );
    assert!(client.run(&["EVAL_RO", "return #('x'):rep(6e7)", "0"]).is_error("OOM"));
    assert_eq!(client.run(&["SETRANGE", "a", "1999999", "x"]), Reply::Integer(2_000_000));
    // It still counts while it restarts.
    nodes.kill(followers[0]);
    wait_until("the leader misses the small node", || capacity(&nodes) > 64 << 20);
    let copies: Vec<u8> = (0..30).flat_map(|key| command(&["COPY", "a", &key.to_string()])).collect();
    client.send(&[command(&["MULTI"]), copies.clone()].concat()).unwrap();
    (0..=30).for_each(|_| drop(client.read_reply().unwrap()));
    assert!(client.run(&["EXEC"]).is_error("EXECABORT Transaction discarded because of: OOM"));
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(1));
    client.send(&copies).unwrap();
    let copied = (0..30).filter(|_| client.read_reply().unwrap() == Reply::Integer(1)).count();
    assert!((20..28).contains(&copied), "{copied}");
    // With more memory, the node still gets the same results from its log.
    nodes.start(followers[0], &[]);
    wait_until("the nodes agree", || {
        let state = |id| [nodes.info(id, "applied"), nodes.info(id, "used_memory")];
        followers.iter().all(|id| state(*id) == state(leader))
    });
    wait_until("there is room again", || client.run(&["COPY", "a", "new"]) == Reply::Integer(1));
}

#[test]
fn scripts_cannot_exceed_maxmemory_without_end() {
    let nodes = Nodes::new("script-memory", 1).with(&["--maxmemory", "2m"]).started();
    wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
    let mut client = nodes.client(1);
    assert!(client.run(&["EVAL", ENDLESS, "0"]).is_error("OOM"));
    assert_eq!(client.run(&["DBSIZE"]), Reply::Integer(0));
    let limiter = "redis.call('del', 'old') return redis.call('setrange', KEYS[1], 99999, 'x')";
    let mut is_added = |key: &usize| !client.run(&["EVAL", limiter, "1", &key.to_string()]).is_error("OOM");
    let added = (0..100).take_while(&mut is_added).count();
    assert!((25..35).contains(&added), "{added}");
    assert_eq!(client.run(&["EVAL", "return redis.call('del', 0, 1)", "0"]), Reply::Integer(2));
    assert_eq!(client.run(&["EVAL", limiter, "1", "0"]), Reply::Integer(100_000));
}
