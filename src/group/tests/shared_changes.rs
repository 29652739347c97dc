//! Changes of users at a follower that has not executed the entries by which its cluster got shards.

use quorate_base::time::Span;
use quorate_commands::{Batch, shard_operation};
use quorate_store::shards::{Operation, ShardId};
use quorate_store::{Store, Value};

use super::cluster::{CLIENT, Cluster, FOLLOWER, LEADER};
use super::network::Network;
use crate::{ClientBatch, Outcome, UNKNOWN_SHARDS};

/// A first shard that is alone, and whose follower is behind from now on.
fn first_shard() -> Cluster {
    let mut cluster = Cluster::new(Network::new());
    cluster.is_follower_behind = true;
    cluster.execute(LEADER, Batch::one(&["_version", "7"]));
    cluster.execute(LEADER, Batch::one(&["shard.enable", "00000000", "7"]));
    cluster
}

fn add_shard(cluster: &mut Cluster, id: u32) {
    let own = cluster.groups[LEADER].replica.store().shard().expect("it is a shard");
    let mut other = Store::latest();
    other.join_shards(ShardId(id), own).expect("it is empty");
    let merge = Operation::Merge(other.shard().expect("it has joined").directory.clone());
    let outcome = cluster.execute(LEADER, shard_operation(&merge).expect("it is small"));
    let own = cluster.groups[LEADER].replica.store().shard().expect("it is a shard");
    assert!(own.directory.contains(ShardId(id)), "{outcome:?}");
}

/// Sends a write and a change of a user to the follower, and returns their replies.
fn change_user(cluster: &mut Cluster, catches_up: bool) -> Vec<Value> {
    let mut batch = Batch::one(&["set", "k", "v"]);
    let command = quorate_commands::find_name(b"acl|setuser").expect("a command");
    batch.push(command, &[b"u", b"off"]).expect("a short command");
    let now = cluster.now();
    let client = CLIENT.client().expect("it is a client");
    let peers = &mut cluster.network.nodes[FOLLOWER];
    cluster.groups[FOLLOWER].request_of_client(now, client, ClientBatch::new(batch), true, peers);
    cluster.is_follower_behind = !catches_up;
    (0..40).for_each(|_| cluster.advance(Span::milliseconds(20)));
    cluster.groups[FOLLOWER].check_unshared_changes();
    match cluster.groups[FOLLOWER].pending.outcomes.pop() {
        Some((_, Outcome::Done(replies))) => replies,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_follower_that_has_not_known_of_other_shards_confirms_no_change() {
    for catches_up in [false, true] {
        assert_eq!(change_user(&mut first_shard(), catches_up), [Value::Okay, Value::Okay]);
        let mut cluster = first_shard();
        add_shard(&mut cluster, 1);
        assert_eq!(change_user(&mut cluster, catches_up), [Value::Okay, Value::Error(UNKNOWN_SHARDS.into())]);
    }
}

#[test]
fn a_follower_notices_a_further_shard_before_it_has_executed_the_entry() {
    let mut cluster = first_shard();
    add_shard(&mut cluster, 1);
    change_user(&mut cluster, true);
    change_user(&mut cluster, false);
    assert!(!cluster.groups[FOLLOWER].lacks_shards());
    add_shard(&mut cluster, 2);
    for catches_up in [false, true] {
        change_user(&mut cluster, catches_up);
        assert_eq!(cluster.groups[FOLLOWER].lacks_shards(), !catches_up);
    }
}
