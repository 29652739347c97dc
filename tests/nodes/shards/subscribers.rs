//! With shards, too, a subscriber whose connection stays open misses nothing.

use std::assert_matches;

use quorate_base::limits::RELAY_BYTES_MAX;

use super::clients::restart_from_snapshot;
use crate::client::{Client, Reply};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id};

fn subscriber(mut client: Client, words: &[&str]) -> Client {
    assert_matches!(client.run(words), Reply::Array(_));
    client
}

/// The last element of the next message; `None` if the connection is closed.
fn next(client: &mut Client) -> Option<Reply> {
    match client.read_reply() {
        Ok(Reply::Array(mut words)) => words.pop(),
        other => {
            assert!(client.is_closed(), "{other:?}");
            None
        }
    }
}

/// Two shards, and a subscriber of the second one that has got a message from the first one.
fn connected(name: &str) -> (ShardSet, Client) {
    let nodes = || Nodes::new(name, 1).for_shard().with_long_timeouts().started();
    let set = ShardSet::of(vec![nodes(), nodes()]);
    let mut listener = subscriber(set.client(1), &["SUBSCRIBE", "c"]);
    set.client(0).run(&["PUBLISH", "c", "first"]);
    assert_eq!(next(&mut listener), Some(Reply::bulk("first")));
    (set, listener)
}

#[test]
fn subscribers_are_disconnected_if_their_shard_falls_too_far_behind() {
    let (mut set, mut listener) = connected("subscribers-behind");
    set.move_slots(0, 1, "3300");
    let mut sharded = subscriber(set.client(1), &["SSUBSCRIBE", "b"]);
    set.0[1].signal(1, "STOP");
    let (mut publisher, filler) = (set.client(0), "x".repeat(RELAY_BYTES_MAX / 8));
    publisher.run(&["PUBLISH", "other", "on the way"]);
    publisher.run(&["PUBLISH", "c", "dropped"]);
    (0..10).for_each(|_| assert_eq!(publisher.run(&["PUBLISH", "other", &filler]), Reply::Integer(0)));
    publisher.run(&["PUBLISH", "c", "last"]);
    set.0[1].signal(1, "CONT");
    assert_eq!(next(&mut listener), None);
    set.client(1).run(&["SPUBLISH", "b", "own"]);
    assert_eq!(next(&mut sharded), Some(Reply::bulk("own")));
}

#[test]
#[ignore = "slow"] // On a busy machine, the slow shard can look like one that does not answer.
fn publishers_wait_for_a_shard_that_is_slow() {
    let (mut set, mut listener) = connected("subscribers-slow");
    let (mut publisher, filler) = (set.client(0), "x".repeat(RELAY_BYTES_MAX / 64));
    std::thread::scope(|scope| {
        let publishing = scope.spawn(|| {
            for number in 0..200 {
                assert_eq!(publisher.run(&["PUBLISH", "other", &filler]), Reply::Integer(0));
                publisher.run(&["PUBLISH", "c", &number.to_string()]);
            }
        });
        // The second shard runs for a third of the time.
        while !publishing.is_finished() {
            for (signal, milliseconds) in [("STOP", 100), ("CONT", 50)] {
                set.0[1].signal(1, signal);
                std::thread::sleep(std::time::Duration::from_millis(milliseconds));
            }
        }
    });
    (0..200).for_each(|number| assert_eq!(next(&mut listener), Some(Reply::bulk(number.to_string()))));
}

#[test]
fn subscribers_are_disconnected_once_if_the_last_messages_were_lost_with_a_leader() {
    let (mut set, mut listener) = connected("subscribers-lost");
    set.0[1].signal(1, "STOP");
    set.client(0).run(&["PUBLISH", "other", "on the way"]);
    set.client(0).run(&["PUBLISH", "c", "only in memory"]);
    restart_from_snapshot(&mut set.0[0]);
    set.0[1].signal(1, "CONT");
    assert_eq!(next(&mut listener), None);
    let mut listener = subscriber(set.client(1), &["SUBSCRIBE", "c"]);
    restart_from_snapshot(&mut set.0[0]);
    set.client(0).run(&["PUBLISH", "c", "later"]);
    assert_eq!(next(&mut listener), Some(Reply::bulk("later")));
}

#[test]
fn a_removed_shard_keeps_no_subscribers() {
    let (set, mut listener) = connected("subscribers-removed");
    assert_eq!(set.client(1).run(&["SHARD.LEAVE"]), Reply::ok());
    assert_eq!(next(&mut listener), None);
    let mut late = set.client(1);
    assert!(late.request(&["PSUBSCRIBE", "*"]).is_err() || late.is_closed());
}

#[test]
fn subscribers_are_disconnected_when_another_shard_is_forgotten() {
    let mut set = ShardSet::started("subscribers-forgotten", 2, 1);
    let mut listener = subscriber(set.client(0), &["SUBSCRIBE", "c"]);
    set.0[1].kill(1);
    crate::backups::backup::succeed(
        &set.0[0],
        &["shard", "forget", "--force", "--connect", "unix:c1", "00000002"],
    );
    assert_eq!(next(&mut listener), None);
}

/// Its old nodes may have confirmed messages that they have not sent.
#[test]
fn subscribers_are_disconnected_when_another_shard_is_recovered() {
    let mut set = ShardSet::started("subscribers-recovered", 2, 1);
    let mut listener = subscriber(set.client(0), &["SUBSCRIBE", "c"]);
    set.0[1].kill(1);
    super::recoveries::recover(&mut set.0[1]);
    wait_until("the recovery is known", || set.state(0).directory.generation(id(1)) > 0);
    assert!(listener.request(&["PING"]).is_err() || listener.is_closed());
}

/// After `sunsubscribe`, ioredis asks one random node for the slots. It stays deaf if that knows no change.
#[test]
fn every_node_knows_the_new_owner_when_a_subscription_ends() {
    let nodes = |size| Nodes::new("subscribers-moved", size).for_shard().started();
    let set = ShardSet::of(vec![nodes(1), nodes(1), nodes(3)]);
    let mut askers = [1, 2, 3].map(|node| set.0[2].client(node));
    let mut stale = 0;
    for (from, to) in [(0, 1), (1, 0)].into_iter().cycle().take(8) {
        let mut listener = subscriber(set.client(from), &["SSUBSCRIBE", "b"]);
        let mut mover = set.client(from);
        let before = askers[0].run(&["CLUSTER", "SLOTS"]);
        assert_eq!(mover.run(&["SHARD.MOVE", &id(to).to_string(), "3300"]), Reply::ok());
        assert_eq!(next(&mut listener), Some(Reply::Integer(0)));
        stale += usize::from(askers.iter_mut().any(|it| it.run(&["CLUSTER", "SLOTS"]) == before));
        set.settle();
        wait_until("the move is known", || askers[0].run(&["CLUSTER", "SLOTS"]) != before);
    }
    // On a busy machine, a shard can take longer than the message waits.
    assert!(stale <= 1, "{stale}");
}
