//! Shards, and slots that move between them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::client::{Client, Reply, command};
use super::nodes::wait_until;
use super::shard_set::ShardSet;

const ALL: &str = "0-16383";

fn integer(reply: &Reply) -> i64 {
    if let Reply::Integer(number) = reply { *number } else { panic!("{reply:?} is no number") }
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.run(&line.split(' ').collect::<Vec<_>>())
}

/// Writes keys with the names `key:0` and so on.
fn fill(client: &mut Client, count: usize) {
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
                  ONCE token INCR once";
    writes.split('|').for_each(|line| assert!(!run(&mut one, line).is_error(""), "{line}"));
    let elements: Vec<String> = (0..60_000).map(|number| format!("element {number}")).collect();
    one.run(&[vec!["RPUSH".to_owned(), "long".to_owned()], elements].concat());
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
    assert!(integer(&run(&mut other, "REVISION string")) > revision);
    assert!((expires_at - 1..expires_at + 60_000).contains(&integer(&run(&mut other, "PEXPIRETIME string"))));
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

#[test]
fn no_write_is_lost_or_doubled_while_slots_move() {
    let set = ShardSet::started("shards-load", 3, 3);
    fill(&mut set.client(0), 20_000);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for number in 0..4 {
            let (mut router, is_over) = (set.router(), &is_over);
            scope.spawn(move || {
                for round in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    for key in (0..8).map(|key| format!("counter:{number}:{key}")) {
                        let words = ["ONCE", &format!("{key}:{round}"), "INCR", &key];
                        let replies = std::iter::repeat_with(|| router.run(&words));
                        let reply = replies.into_iter().find(|reply| !reply.is_error("UNCERTAIN"));
                        assert_eq!(reply, Some(Reply::Integer(round)), "{key}");
                        assert_eq!(router.run(&["GET", &key]), Reply::bulk(round.to_string()));
                    }
                }
            });
        }
        let moves = scope.spawn(|| {
            set.plan(0, 1, "0-5000");
            set.move_slots(0, 2, "5001-11000");
            set.plan(2, 1, "5001-11000");
            set.plan(0, 1, "11001-13000");
            set.move_slots(1, 0, "0-3000");
        });
        let result = moves.join();
        is_over.store(true, Ordering::Relaxed);
        result.expect("the slots have moved");
    });
    let sizes = [0, 1, 2].map(|at| integer(&set.client(at).run(&["DBSIZE"])));
    assert_eq!((sizes[0] + sizes[1], sizes[2]), (20_000 + 32, 0));
}
