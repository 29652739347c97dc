//! What a group does for the clients of its node.

use std::assert_matches;

use quorate_base::identity::ClusterId;
use quorate_base::limits::QUEUED_BYTES_MAX;
use quorate_base::time::{Instant, Span};
use quorate_commands::{Batch, Condition, Flags, ProcessInfo, Rejection};
use quorate_raft::Change;
use quorate_replica::{AdminRequest, ReplyTo};
use quorate_store::ClusterVersion;

use super::cluster::{CLIENT, Cluster, FOLLOWER, LEADER, shared_state};
use super::network::{IDS, Network};
use crate::requests::pending::PendingRequests;
use crate::{ClientBatch, ClusterView, Duty, Group, Outcome, RequestNumber, StateReport, StorageRequests};

#[test]
fn a_node_that_joins_does_not_take_the_removal_of_its_predecessor_for_its_own() {
    let mut cluster = Cluster::new(Network::new());
    let now = cluster.now();
    let id = cluster.groups[FOLLOWER].id();
    let request = AdminRequest::Change(Change::PromoteAndRemove { promote: Vec::new(), remove: vec![id] });
    cluster.groups[LEADER].administrate(now, ReplyTo::Local(RequestNumber(0)), request, None);
    (0..20).for_each(|_| cluster.advance(Span::milliseconds(20)));
    let removal = cluster.groups[FOLLOWER].replica.removed_at(id).expect("it is removed");
    for (first_entry, is_removed) in [(removal, true), (removal.next(), false)] {
        cluster.network.nodes[FOLLOWER].expect_addition(first_entry);
        let obstacle = cluster.groups[FOLLOWER].obstacle(Duty::Serve, &cluster.network.nodes[FOLLOWER]);
        assert_eq!(obstacle.map(|it| it.error().contains("was removed")), Some(is_removed));
    }
}

#[test]
fn a_commit_is_announced_only_while_clients_of_a_follower_cache_values() {
    let mut cluster = Cluster::new(Network::new());
    for has_caches in [false, true, false] {
        cluster.has_caches = has_caches;
        cluster.execute(LEADER, Batch::one(&["incr", "a"]));
        cluster.advance(Span::milliseconds(1));
        let [leader, follower] = cluster.groups.each_ref().map(|group| group.replica.status().applied);
        assert_eq!(follower == leader, has_caches);
    }
}

#[test]
fn a_command_is_forwarded_only_if_the_release_of_the_leader_has_it() {
    let mut network = Network::new();
    network.nodes[LEADER].identities.versions.supported.latest = ClusterVersion::V4;
    let mut cluster = Cluster::new(network);
    for (version, is_forwarded) in [(Flags::VERSION_4, true), (Flags::VERSION_5, false)] {
        // Only the follower sees the flag, so the leader would execute either command.
        let mut command = *quorate_commands::find_name(b"incr").expect("a command");
        command.flags = command.flags.union(version);
        let mut batch = Batch::default();
        batch.push(&command, &[b"a"]).expect("a short command");
        let before = cluster.groups[LEADER].replica.status().last;
        let outcome = cluster.execute(FOLLOWER, batch);
        assert_eq!(cluster.groups[LEADER].replica.status().last != before, is_forwarded, "{outcome:?}");
    }
}

#[test]
fn a_follower_checks_a_password_without_the_leader_only_if_neither_of_them_serves() {
    use Condition::{Disputed, Serving};
    let [_, mut follower] = Cluster::new(Network::new()).groups;
    let login = ClientBatch::new(Batch::one(&["_auth", &"0".repeat(64), "alice"]));
    for (own, leader, is_answered) in [
        (Serving, Serving, false),
        (Disputed, Serving, false),
        (Serving, Disputed, false),
        (Disputed, Disputed, true),
    ] {
        follower.replica.set_condition(own);
        let report = StateReport { condition: leader, ..StateReport::default() };
        follower.receive_state(Instant(0), IDS[LEADER], report);
        let answer = follower.answer_without_leader(Instant(0), &login);
        assert_eq!(answer.is_some(), is_answered, "{own:?}, {leader:?}");
    }
}

#[test]
fn a_lower_memory_limit_of_the_process_is_noticed() {
    fn process<const MIB: u64>() -> ProcessInfo {
        ProcessInfo { memory_max: MIB << 20, memory_available: 1 << 30, ..ProcessInfo::default() }
    }
    let mut cluster = Cluster::new(Network::new());
    let now = cluster.network.now;
    let leader = &mut cluster.groups[LEADER];
    leader.check_capacity(now, process::<64>, &mut Vec::new());
    let before = leader.replica.memory_capacity();
    leader.check_capacity(now + Span::milliseconds(100), process::<48>, &mut Vec::new());
    assert!(leader.replica.memory_capacity() < before);
}

#[test]
fn an_archive_gets_the_last_entry_without_waiting_for_another_one() {
    let [Group { mut archives, replica, .. }, _] = Cluster::new(Network::new()).groups;
    let mut reads_log = |first| {
        let reply = archives.read(Instant(0), (RequestNumber(1), first), ClusterId(7), &replica);
        reply.expect("few reads are pending").is_none()
    };
    let last = replica.status().applied;
    assert!(reads_log(last) && !reads_log(last.next()));
}

#[test]
fn the_size_of_the_requests_that_wait_for_a_leader_is_limited() {
    let mut pending = PendingRequests::new(Span::milliseconds(5_000), 0);
    let value = "x".repeat(QUEUED_BYTES_MAX / 8);
    for _ in 0..9 {
        let number = pending.next_number();
        let batch = ClientBatch::new(Batch::one(&["set", "a", &value]));
        pending.add(Instant(0), number, CLIENT, &batch);
        pending.enqueue(number, batch);
    }
    assert_eq!(pending.queued().len(), 8);
    assert_matches!(pending.outcomes[..], [(_, Outcome::Failed(_))]);
}

#[test]
fn a_rejection_at_any_port_appears_in_the_statistics_of_the_node() {
    let mut cluster = Cluster::new(Network::new());
    let mut shared = shared_state(cluster.now());
    let clients = shared.clients.clone();
    let group = &mut cluster.groups[LEADER];
    let peers = &mut cluster.network.nodes[LEADER];
    ClusterView::new(group, peers, &mut shared, &mut StorageRequests::default())
        .count_rejection(Rejection::WrongPassword);
    let counted: Vec<_> = clients.statistics.borrow().rejections().filter(|(_, count)| *count > 0).collect();
    assert_eq!(counted, [("wrong_password", 1)]);
}
