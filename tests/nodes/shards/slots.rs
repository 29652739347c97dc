//! Shards, and slots that move between them.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use crate::client::{Client, Reply, command};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id, stop_in};

const ALL: &str = "0-16383";

pub(crate) fn integer(reply: &Reply) -> i64 {
    if let Reply::Integer(number) = reply { *number } else { panic!("{reply:?} is no number") }
}

pub(crate) fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

/// Writes keys with the names `key:0` and so on.
pub(crate) fn fill(client: &mut Client, count: usize) {
    for first in (0..count).step_by(500) {
        let numbers = first..count.min(first + 500);
        let sets =
            numbers.clone().map(|number| command(&["SET", &format!("key:{number}"), "a value of 20 bytes."]));
        client.send(&sets.collect::<Vec<_>>().concat()).expect("the node reads");
        numbers.for_each(|_| assert_eq!(client.read_reply().expect("a reply"), Reply::ok()));
    }
}

#[test]
fn every_type_moves_with_its_expiry_times_groups_and_stored_replies() {
    let set = ShardSet::started("shards-types", 2, 1);
    let (mut one, mut other) = (set.client(0), set.client(1));
    let writes = "SET string 1 PX 900000|RPUSH list b a|HSET hash z 1 a 2|HPEXPIRE hash 900000 FIELDS 1 a|\
                  SADD set 3 1|ZADD sorted 2 b 1 c|XADD stream 1-1 f v|XADD stream 2-1 f w|\
                  XGROUP CREATE stream g 0|XREADGROUP GROUP g c COUNT 1 STREAMS stream >|\
                  XCLAIM stream g d 0 1-1|ONCE token INCR once";
    writes.split('|').for_each(|line| assert!(!run(&mut one, line).is_error(""), "{line}"));
    let elements: Vec<String> = (0..60_000).map(|number| format!("element {number}")).collect();
    one.run(&[vec!["RPUSH".to_owned(), "long".to_owned()], elements].concat());
    assert_eq!(run(&mut one, "PEXPIRE long 900000"), Reply::Integer(1));
    let reads = "GET string|LRANGE list 0 -1|HGETALL hash|SMEMBERS set|ZRANGE sorted 0 -1 WITHSCORES|\
                 XRANGE stream - +|XINFO GROUPS stream|XPENDING stream g|ONCE token INCR once|GET once|\
                 LRANGE long 0 -1";
    let read_all = |client: &mut Client| reads.split('|').map(|line| run(client, line)).collect::<Vec<_>>();
    let (before, revision) = (read_all(&mut one), integer(&run(&mut one, "REVISION string")));
    let expires_at = integer(&run(&mut one, "PEXPIRETIME string"));
    let mut blocked = set.client(0);
    blocked.send(&command(&["BLPOP", "queue", "0"])).expect("the node reads");
    wait_until("it is blocked", || set.0[0].info(1, "blocked_clients") == "1");
    assert!(run(&mut other, "GET string").is_error("MOVED "));
    set.move_slots(0, 1, ALL);
    assert!(read_all(&mut other) == before);
    assert_eq!(integer(&run(&mut other, "REVISION string")), revision);
    assert!((expires_at - 1..expires_at + 60_000).contains(&integer(&run(&mut other, "PEXPIRETIME string"))));
    assert!(integer(&run(&mut other, "PTTL long")) > 0);
    let Reply::Array(times) = run(&mut other, "HPTTL hash FIELDS 2 z a") else { panic!("it is a list") };
    assert!(integer(&times[0]) == -1 && integer(&times[1]) > 0);
    let moved = Reply::Error(format!("MOVED 13011 {}", set.0[1].tcp_address(1).expect("it has one")));
    assert_eq!(blocked.read_reply().expect("a reply"), moved);
    assert_eq!(run(&mut one, "ONCE new LPOP queue"), moved);
    assert_eq!(run(&mut one, "DBSIZE"), Reply::Integer(0));
    set.move_slots(1, 0, ALL);
    assert!(read_all(&mut one) == before);
    assert_eq!(run(&mut one, "ONCE new LPOP queue"), Reply::Nil, "the refusal was not stored");
}

/// Runs `moves` while clients increment counters and read them. Returns the number of counters.
pub(crate) fn under_load(set: &mut ShardSet, moves: impl FnOnce(&mut ShardSet)) -> i64 {
    /// Ends the clients also if `moves` fails.
    struct End<'a>(&'a AtomicBool);
    impl Drop for End<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = End(is_over);
        for number in 0..3 {
            let mut router = set.router();
            scope.spawn(move || {
                for round in (1..).take_while(|round| *round == 1 || !is_over.load(Ordering::Relaxed)) {
                    for key in (0..16).map(|key| format!("counter:{number}:{key}")) {
                        let once = ["ONCE", &format!("{key}:{round}"), "INCR", &key];
                        assert_eq!(router.repeat(&once), Reply::Integer(round), "{key}");
                        assert_eq!(router.repeat(&["GET", &key]), Reply::bulk(round.to_string()), "{key}");
                    }
                }
            });
        }
        moves(set);
    });
    3 * 16
}

pub(crate) fn sizes(set: &ShardSet) -> Vec<i64> {
    (0..set.0.len()).map(|at| integer(&set.client(at).run(&["DBSIZE"]))).collect()
}

#[test]
fn no_write_is_lost_or_doubled_while_several_moves_wait_for_each_other() {
    let mut set = ShardSet::started("shards-load", 3, 1);
    fill(&mut set.client(0), 20_000);
    let counters = under_load(&mut set, |set| {
        set.plan(0, 1, "0-5000");
        set.move_slots(0, 2, "5001-11000");
        set.plan(2, 1, "5001-11000");
        set.plan(0, 1, "11001-13000");
        set.move_slots(1, 0, "0-3000");
    });
    let sizes = sizes(&set);
    assert_eq!((sizes[0] + sizes[1], sizes[2]), (20_000 + counters, 0));
}

/// Starts two shards whose leaders stop in the steps that have a file in this folder.
pub(crate) fn with_steps(name: &str, size: u16, folder: &Path) -> ShardSet {
    let nodes = || Nodes::new(name, size).for_shard().with_test_steps(folder).started();
    ShardSet::of(vec![nodes(), nodes()])
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn a_move_ends_if_a_leader_of_either_side_is_killed_in_any_step() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let mut set = with_steps("shards-kills", 3, folder.path());
    fill(&mut set.client(0), 10_000);
    let counters = under_load(&mut set, |set| {
        for step in ["depart", "begin", "store", "seal", "adopt", "release"] {
            // The sender is killed in the first move, and the receiver in the second one.
            for (from, to) in [(0, 1), (1, 0)] {
                let leader = set.0[0].leader();
                let reached = stop_in(step, folder.path(), || set.plan(from, to, "0-12000"));
                set.0[0].kill(leader);
                fs::remove_file(reached).expect("the leader has created it");
                set.settle();
                assert_eq!(set.state(to).directory.owner(0), id(to), "{step}");
                set.0[0].restart(leader);
            }
        }
    });
    assert_eq!(sizes(&set), [10_000 + counters, 0]);
}

#[test]
fn sealed_slots_wait_for_the_verdict_while_all_others_are_served() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let mut set = with_steps("shards-verdict", 1, folder.path());
    let mut client = set.client(0);
    // The slots of these keys are 3300 and 15495.
    ["SET b 1", "SET a 2"].into_iter().for_each(|line| assert_eq!(run(&mut client, line), Reply::ok()));
    let reached = stop_in("adopt", folder.path(), || set.plan(0, 1, "0-8191"));
    set.0[1].kill(1);
    fs::remove_file(reached).expect("the leader has created it");
    assert_eq!(client.run(&["SHARD.CANCEL"]), Reply::ok());
    set.0[0].kill(1);
    set.0[0].restart(1);
    let mut client = set.client(0);
    assert_eq!(run(&mut client, "INCR a"), Reply::Integer(3));
    let reply = client.run_once(&["GET", "b"]);
    assert!(reply.is_error("TRYAGAIN nothing was done: the slot is moving"), "{reply:?}");
    wait_until("it reports why", || set.state(0).problem.starts_with("cannot reach the shard 00000002"));
    set.0[1].restart(1);
    assert!(run(&mut client, "INCR b").is_error("MOVED 3300"));
    assert_eq!(set.router().run(&["INCR", "b"]), Reply::Integer(2));
}

#[test]
fn commands_with_keys_of_other_slots_or_databases_are_refused() {
    let set = ShardSet::started("shards-refusals", 2, 1);
    set.move_slots(0, 1, "0-8191");
    let mut client = set.client(0);
    for (line, error) in [
        ("MSET a 1 d 2", "CROSSSLOT"),
        ("BLPOP a d 0", "CROSSSLOT"),
        ("SORT a BY weight:*", "CROSSSLOT"),
        ("SORT_RO a GET {d}:*", "CROSSSLOT"),
        ("SPUBLISH b text", "MOVED 3300"),
        ("EVAL return(1) 1 b", "MOVED 3300"),
        ("EVAL return(redis.call('GET','b')) 1 a", "ERR Script attempted to access a non local key"),
        ("FT.CREATE i SCHEMA n NUMERIC", "ERR shards have no search"),
        ("FT.SEARCH i *", "ERR shards have no search"),
        ("FT.DROPINDEX i DD", "ERR shards have no search"),
        ("MOVE a 1", "ERR MOVE is not allowed"),
        ("COPY a {a}2 DB 1", "ERR Copying to another database"),
        ("SHARD.MOVE 00000002 0", "ERR the shard 00000001 does not own"),
        ("SHARD.LEAVE", "ERR the shard 00000001 still owns slots"),
    ] {
        let reply = run(&mut client, line);
        assert!(reply.is_error(error), "{line}: {reply:?}");
    }
    for line in ["MSET a 1 {a}2 2", "SORT {a}3 BY {a}:* GET #", "EVAL return(redis.call('GET','d')) 1 a"] {
        assert!(!run(&mut client, line).is_error(""), "{line}");
    }
    assert_eq!(run(&mut client, "COMMAND GETKEYS ONCE token INCR a"), Reply::Array(vec![Reply::bulk("a")]));
}

#[test]
fn a_move_to_a_full_shard_is_given_up_without_a_trace() {
    let full = Nodes::new("shards-full", 1).for_shard().with(&["--maxmemory", "300k"]).started();
    let set = ShardSet::of(vec![Nodes::new("shards-full", 1).for_shard().started(), full]);
    fill(&mut set.client(0), 20_000);
    set.plan(0, 1, ALL);
    set.settle();
    assert!(set.state(0).failure.contains("OOM"), "{:?}", set.state(0));
    assert_eq!(sizes(&set), [20_000, 0]);
}

#[test]
fn a_move_that_the_receiver_ends_ten_times_is_given_up() {
    let folder = tempfile::tempdir().expect("a folder for temporary files");
    let nodes = || {
        let mut nodes = Nodes::new("shards-flushed", 1).for_shard().with_test_steps(folder.path());
        // Later versions wait ten seconds after each FLUSHALL.
        nodes.set_release(1, 6);
        nodes.started()
    };
    let set = ShardSet::of(vec![nodes(), nodes()]);
    fill(&mut set.client(0), 100);
    let reached = stop_in("seal", folder.path(), || set.plan(0, 1, ALL));
    for _ in 0..10 {
        wait_until("the slots are sealed", || reached.exists());
        assert_eq!(set.client(1).run(&["FLUSHALL"]), Reply::ok());
        fs::rename(&reached, folder.path().join("seal")).expect("the leader has created it");
    }
    set.settle();
    assert!(set.state(0).failure.contains("10 attempts in a row"), "{:?}", set.state(0));
    assert_eq!((sizes(&set), set.state(0).slots().len()), (vec![100, 0], 16_384));
}

#[test]
fn a_move_to_a_cache_ends_and_leaves_each_collection_whole_or_evicted() {
    let limit = ["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"];
    let cache = Nodes::new("shards-cache", 1).for_shard().with(&limit).started();
    let set = ShardSet::of(vec![Nodes::new("shards-cache", 1).for_shard().started(), cache]);
    let (mut client, lists) = (set.client(0), [("a", 3_000), ("b", 300), ("c", 300), ("d", 300)]);
    for (key, length) in lists {
        client.run(&[vec!["RPUSH".to_owned(), key.to_owned()], vec!["x".repeat(1_000); length]].concat());
    }
    for number in 0..150 {
        let value = "x".repeat(20_000);
        run(&mut client, &format!("HSETEX hash EX 9000 FIELDS 1 {number} {value}"));
        run(&mut client, &format!("XADD stream * field {value}"));
    }
    assert_eq!(run(&mut client, "EXISTS hash"), Reply::Integer(1));
    set.move_slots(0, 1, ALL);
    for line in ["HLEN hash", "XLEN stream"] {
        assert_eq!(run(&mut set.client(1), line), Reply::Integer(0), "{line}");
    }
    let lengths = lists.map(|(key, length)| (integer(&set.client(1).run(&["LLEN", key])), length));
    assert_eq!(lengths[0].0, 0, "it is larger than the limit");
    assert!(lengths.iter().all(|(found, length)| *found == 0 || usize::try_from(*found) == Ok(*length)));
}

#[test]
fn a_cache_evicts_arriving_hashes_with_a_large_field_and_an_expiry_time() {
    let limit = ["--maxmemory", "2mb", "--maxmemory-policy", "volatile-lru"];
    let cache = Nodes::new("shards-volatile", 1).for_shard().with(&limit).started();
    let set = ShardSet::of(vec![Nodes::new("shards-volatile", 1).for_shard().started(), cache]);
    let mut client = set.client(0);
    for key in 0..30 {
        run(&mut client, &format!("HSET {key} body {}", "x".repeat(200_000)));
        assert_eq!(run(&mut client, &format!("EXPIRE {key} 9000")), Reply::Integer(1));
    }
    set.move_slots(0, 1, ALL);
    assert!((1..30).contains(&sizes(&set)[1]));
}
