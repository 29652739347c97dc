//! Short requests that need more memory than the smallest voter has, or than `maxmemory` allows.

use std::assert_matches;

use super::small_restarts::succeed_in_group;
use crate::client::{Reply, command};
use crate::helpers::control_group::ControlGroup;
use crate::nodes::{Nodes, wait_until};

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
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_node_that_executes_an_entry_late_first_closes_its_gaps() {
    let Some(group) = ControlGroup::new("late-entry", 256 << 20) else { return };
    let nodes = Nodes::new("late-entry", 3).with(&["--snapshot-bytes", "1g"]).with_long_timeouts();
    let mut nodes = nodes.on_disk("late-entry").started();
    let (leader, followers) = nodes.roles();
    let (mut client, late, value) = (nodes.client(leader), followers[0], "v".repeat(1_000));
    nodes.kill(late);
    nodes.set_prelude(&format!("echo $$ > {}", group.processes().display()));
    nodes.restart(late);
    let capacity = || nodes.info(leader, "memory_capacity").parse::<u64>().unwrap();
    wait_until("the leader knows the small node", || (1..256 << 20).contains(&capacity()));
    let keys: Vec<String> = (0..105_000).map(|key| key.to_string()).collect();
    for keys in keys.chunks(500) {
        let pairs = keys.iter().flat_map(|key| [key.as_str(), &value]);
        let words: Vec<&str> = ["MSET"].into_iter().chain(pairs).collect();
        wait_until("the keys are written", || client.run(&words) == Reply::ok());
    }
    let await_keys = |nodes: &Nodes, count| {
        wait_until("the node has the keys", || nodes.client(late).run(&["DBSIZE"]) == Reply::Integer(count));
    };
    await_keys(&nodes, 105_000);
    nodes.signal(late, "STOP");
    let words: Vec<&str> = ["DEL"].into_iter().chain(keys.iter().step_by(2).map(String::as_str)).collect();
    assert_eq!(client.run(&words), Reply::Integer(52_500));
    // It uses all of its room, for which the frozen node has reported no gaps.
    let script =
        "local s = ('x'):rep(1e5) while true do redis.call('del', 'x') redis.call('rpush', 'l', s) end";
    assert!(client.run(&["EVAL", script, "0"]).is_error("OOM"));
    assert_eq!(client.run(&["SET", "last", "1"]), Reply::ok());
    nodes.signal(late, "CONT");
    await_keys(&nodes, 52_501);
    nodes.kill(late);
    nodes.restart(late);
    await_keys(&nodes, 52_501);
    (1..=3).for_each(|id| nodes.kill(id));
    succeed_in_group(&nodes, &group, &format!("recover --id {late} --data d{late} --yes"));
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_full_leader_reads_large_entries_for_a_follower_while_scripts_use_their_rooms() {
    let Some(group) = ControlGroup::new("read-back", 256 << 20) else { return };
    let options = ["--snapshot-bytes", "2g", "--memory-budget", "256m", "--value-bytes-max", "32m"];
    let mut nodes =
        Nodes::new("read-back", 3).with(&options).with_long_timeouts().on_disk("read-back").started();
    let (leader, followers) = nodes.roles();
    wait_until("the cluster has its version", || nodes.info(leader, "cluster_version") != "3");
    std::fs::write(group.processes(), nodes.process(leader).to_string()).unwrap();
    nodes.kill(followers[0]);
    let (mut client, value) = (nodes.client(leader), "v".repeat(22 << 20));
    for _ in 0..3 {
        wait_until("the value is written", || client.run(&["SET", "large", &value]) == Reply::ok());
    }
    let applied = |nodes: &Nodes, id| nodes.info(id, "applied").parse::<u64>().unwrap();
    let missed = applied(&nodes, leader);
    assert_eq!(client.run(&["DEL", "large"]), Reply::Integer(1));
    for key in (0..2_800).map(|key| key.to_string()) {
        wait_until("the key is written", || client.run(&["SET", &key, &value[..60_000]]) == Reply::ok());
    }
    nodes.restart(followers[0]);
    let script =
        "local t = {} for i = 1, 700 do t[i] = ('x'):rep(60000 + i) end for i = 1, 5e6 do end return #t";
    wait_until("the follower has the large entries", || {
        let reply = client.run(&["EVAL_RO", script, "0"]);
        assert!(reply == Reply::Integer(700) || reply.is_error("OOM"), "{reply:?}");
        applied(&nodes, followers[0]) >= missed
    });

    // While the follower receives the other entries, it has too little free memory for the script.
    wait_until("the follower has caught up", || applied(&nodes, followers[0]) >= applied(&nodes, leader));
    wait_until("the reservation has ended", || client.run(&["EVAL_RO", script, "0"]) == Reply::Integer(700));
}

/// Lets each follower forward a large write after the script has entered the log, and before it is executed.
fn run_script_during_burst(nodes: &mut Nodes, script: &str) -> Reply {
    let (leader, followers) = nodes.roles();
    let write = command(&["SET", "large", &"v".repeat(16 << 20)]);
    let (start, end) = write.split_at(write.len() - 1);

    let upload = |id: &u16| {
        let mut client = nodes.client(*id);
        client.send(start).unwrap();
        client
    };
    let mut writers: Vec<_> = followers.iter().map(upload).collect();
    // These make the leader the voter with the least free memory.
    let _uploads = [leader, leader].iter().map(upload).collect::<Vec<_>>();

    followers.iter().for_each(|id| nodes.signal(*id, "STOP"));
    let (mut client, last) = (nodes.client(leader), nodes.info(leader, "last"));
    client.send(&command(&["EVAL", script, "0"])).unwrap();
    wait_until("the script is in the log", || nodes.info(leader, "last") != last);
    writers.iter_mut().for_each(|writer| writer.send(end).unwrap());
    followers.iter().for_each(|id| nodes.signal(*id, "CONT"));

    let reply = client.read_reply().expect("the leader is running");
    let replies: Vec<Reply> = writers.iter_mut().map(|writer| writer.read_reply().unwrap()).collect();
    // The queue of the leader may be too short for all of them.
    assert!(replies.contains(&Reply::ok()), "{replies:?}");
    reply
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_script_leaves_memory_for_the_next_burst_of_large_writes() {
    let Some(group) = ControlGroup::new("burst", 256 << 20) else { return };
    let options = ["--snapshot-bytes", "2g", "--memory-budget", "256m", "--value-bytes-max", "32m"];
    let mut nodes = Nodes::new("burst", 5).with(&options).with_election_timeout(2_000).on_disk("burst");
    // Even a busy machine must reach the second burst before the leader forgets the first.
    nodes.set_prelude("export TEST_SLOW_CLOCK=${TEST_SLOW_CLOCK:-4}");
    nodes.start_all();
    let leader = nodes.leader();
    wait_until("the cluster has its version", || nodes.info(leader, "cluster_version") != "3");
    std::fs::write(group.processes(), nodes.process(leader).to_string()).unwrap();

    let (mut client, value) = (nodes.client(leader), "v".repeat(60_000));
    for key in (0..1_750).map(|key| key.to_string()) {
        wait_until("the key is written", || client.run(&["SET", &key, &value]) == Reply::ok());
    }

    assert_eq!(run_script_during_burst(&mut nodes, "return redis.call('incr', 'n')"), Reply::Integer(1));
    let endless = "local t, s = {}, ('x'):rep(1e5) for i = 1, 1e9 do t[i] = i .. s end";
    let reply = run_script_during_burst(&mut nodes, endless);
    assert!(reply.is_error("OOM"), "{reply:?}");
    assert_eq!(nodes.exit_status(leader), None);
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn what_a_script_has_freed_is_returned_before_large_values_need_it() {
    let Some(group) = ControlGroup::new("after-script", 256 << 20) else { return };
    let nodes = Nodes::new("after-script", 1).with(&["--snapshot-bytes", "2g"]).on_disk("after-script");
    let mut nodes = nodes.in_group(&group.processes()).started();
    wait_until("the cluster has its version", || nodes.info(1, "cluster_version") != "3");
    let (mut first, mut second, value) = (nodes.client(1), nodes.client(1), "v".repeat(16 << 20));
    assert_eq!(first.run(&["SET", "large", &value]), Reply::ok());
    // The script uses the places of the deleted values, which are too small for the copies.
    for key in 0..120 {
        assert_eq!(first.run(&["SET", &key.to_string(), &value[..1_100_000]]), Reply::ok());
    }
    for key in (0..120).filter(|key| key % 6 > 0) {
        assert_eq!(first.run(&["DEL", &key.to_string()]), Reply::Integer(1));
    }
    assert!(!second.run(&["MULTI"]).is_error(""));
    (0..8).for_each(|key| assert!(!second.run(&["COPY", "large", &format!("copy:{key}")]).is_error("")));
    let script = "redis.call('del', 'x') local t, s = {}, ('x'):rep(1e4) for i = 1, 1e9 do t[i] = i .. s end";
    nodes.signal(1, "STOP");
    first.send(&command(&["EVAL", script, "0"])).unwrap();
    second.send(&command(&["EXEC"])).unwrap();
    nodes.signal(1, "CONT");
    assert_matches!(second.read_reply().expect("the node is alive"), Reply::Array(_));
    assert!(first.read_reply().unwrap().is_error(""));
    // The next entry records that both are committed, so the replay executes them.
    assert_eq!(first.run(&["DEL", "large"]), Reply::Integer(1));
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(nodes.client(1).run(&["DBSIZE"]), Reply::Integer(28));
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
