//! The limits and the admission, without a cluster. Sizes are in MiB.

use quorate_base::pool::{Account, Pool, Unaccounted};
use quorate_commands::{Batch, Fullness};
use quorate_raft::{Membership, NodeId};
use quorate_store::{Rule, Store};

use super::admission::{Admission, Gate, WaitReason};
use super::limits::{Limits, Resource, Usage};
use super::reports::{Bounds, MemoryReport, NodeReport};
use crate::large_commands::LargeCommands;

const MIB: usize = 1 << 20;

/// A node with 100 MiB of keys, for which this much is measured beside them.
fn node(total: usize, overhead: usize, foreign: usize) -> NodeReport {
    let mut pool = Pool::default();
    pool.hold(Account::Keys, 100 * MIB);
    pool.set_measured(
        total * MIB,
        Unaccounted { overhead: overhead * MIB, excess: 0, foreign: foreign * MIB },
    );
    let planned = Some(pool.planned_keys());
    let memory = Some(MemoryReport::of(&pool));
    NodeReport { node: NodeId(0), planned, memory, disk: None }
}

fn plain() -> NodeReport {
    node(256, 4, 0)
}

fn keys(keys: usize) -> Usage {
    Usage { version: Rule::MemoryPool.since(), keys: keys * MIB, ..Usage::default() }
}

fn cache(size: usize, maxmemory: usize) -> Usage {
    Usage { maxmemory: Some(maxmemory * MIB), can_evict: true, ..keys(size) }
}

/// The first three nodes are voters.
fn limits(nodes: &[NodeReport], usage: Usage) -> Limits {
    let reports: Vec<_> = (1..).zip(nodes).map(|(id, it)| NodeReport { node: NodeId(id), ..*it }).collect();
    Limits::of(&Bounds::of(&reports, &Membership::of_voters(&[1, 2, 3].map(NodeId))), usage)
}

/// The limit for the keys, its cause, and the size above which keys are evicted.
fn summary(limits: Limits) -> (usize, Resource, Option<usize>) {
    let keys = limits.keys.expect("there is a limit");
    (keys.bytes / MIB, keys.resource, limits.eviction.map(|bytes| bytes / MIB))
}

fn entry_size(limits: Limits) -> usize {
    limits.entry_bytes.expect("there is a limit").bytes / MIB
}

#[test]
fn the_smallest_voter_decides_and_an_entry_can_use_all_that_is_free() {
    let found = limits(&[node(1_024, 4, 0), plain(), node(512, 4, 0), node(64, 4, 0)], keys(100));
    assert_eq!((summary(found), entry_size(found)), ((182, Resource::Memory(NodeId(2)), None), 137));
    assert_eq!(limits(&[], keys(100)).keys, None);
    assert_eq!(Bounds::of(&[plain()], &Membership::of_voters(&[])), Bounds::default(), "it joins");
}

#[test]
fn entries_do_not_keep_the_memory_that_buffers_hold() {
    let pool = Pool::new(256 * MIB);
    pool.hold(Account::Keys, 100 * MIB);
    pool.hold(Account::RedisBuffers, pool.limit(Account::RedisBuffers));
    let nodes = [NodeReport { memory: Some(MemoryReport::of(&pool)), ..plain() }; 3];
    assert_eq!([100, 130, 135].map(|size| limits(&nodes, keys(size)).entry_growth / MIB), [30, 4, 2]);
}

#[test]
fn the_keys_of_a_small_node_leave_what_is_guaranteed_to_its_other_parts() {
    for (overhead, history, expected) in [(9, 9, 38), (17, 0, 34), (17, 9, 30), (26, 0, 29), (35, 9, 20)] {
        let found = limits(&[node(64, overhead, 0); 3], Usage { history: history * MIB, ..keys(1) });
        assert_eq!(summary(found).0, expected, "{overhead} of overhead, {history} of history");
    }
    let beside = |size| limits(&[node(64, 13, 0); 3], Usage { longest_string: size * MIB, ..keys(size) });
    assert_eq!([0, 1, 2, 3].map(|size| summary(beside(size)).0), [38, 34, 32, 32]);
}

#[test]
fn every_size_holds_at_least_the_keys_of_earlier_releases() {
    for total in (32..5_000).map(|total| total * MIB) {
        let earlier = quorate_base::budget::Budget::new(total as u64).earlier_keys_max();
        let capacity = Pool::new(total).planned_keys().min(MemoryReport::nominal(total).capacity());
        assert!(capacity as u64 >= earlier, "{capacity} of {total}");
    }
}

#[test]
fn the_keys_leave_room_for_copies_of_the_longest_string() {
    let with =
        |total, size| limits(&[node(total, 4, 0); 3], Usage { longest_string: size * MIB, ..keys(size) });
    assert_eq!([6, 8, 12, 17, 34].map(|size| summary(with(64, size)).0), [38, 35, 27, 23, 21]);
    assert_eq!([0, 17, 27].map(|size| with(64, size).padding.unwrap() / MIB), [23, 6, 1]);
    let cache = Usage { longest_string: 12 * MIB, maxmemory: Some(42 * MIB), can_evict: true, ..keys(42) };
    let cache = limits(&[node(64, 4, 0); 3], cache);
    assert_eq!((cache.eviction, cache.padding), (Some(42 * MIB), Some(MIB)), "as before an upgrade");
    assert_eq!(summary(with(1_024, 64)).0, 758);
}

#[test]
fn sessions_that_fill_the_memory_are_named() {
    let with =
        |data, sessions| summary(limits(&[plain(); 3], Usage { sessions: sessions * MIB, ..keys(data) })).1;
    assert_eq!([with(10, 220), with(170, 60)], [Resource::Sessions(NodeId(1)), Resource::Memory(NodeId(1))]);
}

#[test]
fn blocked_clients_are_woken_only_while_the_keys_fit_their_plan_and_do_not_grow() {
    let may_wake = |(full_at, data, sessions): (usize, usize, usize)| {
        let usage = Usage { sessions: sessions * MIB, full_at: Some(full_at * MIB), ..keys(data) };
        limits(&[plain(); 3], usage).may_wake
    };
    let cases = [(10, 10, 220), (9, 10, 220), (10, 10, 230), (183, 183, 1)];
    assert_eq!(cases.map(may_wake), [true, false, false, false]);
}

#[test]
fn other_programs_count_only_on_a_majority_and_never_evict() {
    let crowded = node(256, 4, 140);
    assert_eq!(limits(&[plain(), crowded, plain()], keys(100)), limits(&[plain(); 3], keys(100)));
    let found = limits(&[plain(), crowded, crowded], cache(100, 170));
    assert_eq!(summary(found), (89, Resource::SharedMemory(NodeId(3)), Some(170)));
    assert_eq!(found.fullness, Some(Fullness::Full));
}

#[test]
fn a_large_machine_takes_writes_with_a_fiftieth_of_its_memory_available() {
    let found = limits(&[node(65_536, 4, 64_200); 3], keys(100));
    assert!(found.fullness.is_none() && summary(found).0 > 1_000, "{found:?}");
}

#[test]
fn a_silent_voter_stops_no_write_and_limits_entries_only_by_its_size() {
    let large = node(1_024, 4, 0);
    let silent = NodeReport { planned: None, ..node(256, 140, 10) };
    let found = limits(&[large, large, silent], keys(100));
    assert_eq!((summary(found).0, entry_size(found)), (758, 137));
}

#[test]
fn writes_evict_above_the_measured_memory_but_a_small_node_does_not_empty_the_cache() {
    let with = |third, usage| {
        let found = limits(&[plain(), plain(), third], usage);
        (summary(found), found.evicts())
    };
    let third = Resource::Memory(NodeId(3));
    assert_eq!(with(plain(), cache(200, 200)), ((200, Resource::Maxmemory, Some(200)), true));
    assert_eq!(with(node(256, 70, 0), cache(170, 170)), ((159, third, Some(170)), true));
    assert_eq!(with(node(64, 4, 0), cache(170, 170)), ((51, third, Some(170)), false));
    assert_eq!(with(node(256, 70, 0), keys(170)), ((159, third, None), false));
}

#[test]
fn a_cache_whose_maxmemory_cannot_fit_leaves_room_for_requests() {
    for (maxmemory, longest, expected) in [(50, 2, 50), (1_000, 0, 47), (1_000, 2, 39)] {
        let found =
            limits(&[node(64, 4, 0)], Usage { longest_string: longest * MIB, ..cache(50, maxmemory) });
        assert_eq!((summary(found).0, found.evicts()), (expected, true));
    }
}

#[test]
fn writes_evict_for_small_disks_but_not_for_other_programs_or_far_too_much_data() {
    let evicts = |size, own_disk: usize| {
        let nodes = [NodeReport { disk: Some(80 * MIB), ..plain() }; 3];
        limits(&nodes, Usage { own_disk: own_disk * MIB, ..cache(size, 170) }).evicts()
    };
    assert_eq!(
        [evicts(81, 80), evicts(100, 100), evicts(101, 80), evicts(81, 101)],
        [true, true, false, false]
    );
}

#[test]
fn a_minority_of_small_or_unknown_disks_does_not_decide() {
    for (disks, expected) in [([1, 5, 9, 7], 5), ([1, 5, 0, 7], 5), ([1, 0, 0, 7], 170), ([0; 4], 170)] {
        let nodes = disks.map(|size| NodeReport { disk: (size > 0).then_some(size * MIB), ..plain() });
        let (limit, _, eviction) = summary(limits(&nodes, cache(100, 170)));
        assert_eq!((limit, eviction), (expected, Some(170)), "{disks:?}");
    }
}

#[test]
fn consumers_have_a_margin_above_each_limit() {
    let fullness = |maxmemory: Option<usize>, full_at: usize, size| {
        let maxmemory = maxmemory.map(|it| it * MIB);
        let full_at = Some(full_at * MIB);
        limits(&[plain(); 3], Usage { maxmemory, full_at, ..keys(size) }).fullness
    };
    let full = Some(Fullness::Full);
    let exhausted = Some(Fullness::Exhausted);
    assert_eq!([182, 183, 201, 202].map(|size| fullness(None, 183, size)), [None, full, full, exhausted]);
    assert_eq!([182, 183].map(|size| fullness(Some(50), 51, size)), [Some(Fullness::Maxmemory), exhausted]);
    assert_eq!(fullness(None, 238, 238), exhausted, "restarts renew the margin, but not the memory");
}

#[test]
fn the_largest_command_follows_the_memory() {
    let size = |total, data| limits(&[node(total, 4, 0); 3], keys(data)).replication.command_bytes / MIB;
    assert_eq!([size(64, 0), size(64, 38), size(256, 0), size(256, 182)], [8, 3, 24, 11]);
    assert_eq!([size(1_024, 0), size(1_024, 758)], [88, 45]);
    let large = limits(&[node(16_384, 4, 0); 3], keys(8_192)).replication;
    assert!(large.log_bytes > quorate_base::limits::UNCOMMITTED_BYTES_MAX);
    assert!(large.inflight_bytes > quorate_base::limits::FOLLOWER_INFLIGHT_BYTES_MAX);
}

#[test]
fn the_entries_in_flight_follow_the_smallest_disk() {
    let with_disk = |mebibytes| NodeReport { disk: Some(mebibytes * MIB), ..node(16_384, 4, 0) };
    let kibibytes =
        |disks: [usize; 4]| limits(&disks.map(with_disk), keys(0)).replication.inflight_bytes >> 10;

    assert_eq!(kibibytes([128; 4]), 4_096);
    assert_eq!(kibibytes([128, 128, 16, 128]), 512);
    assert_eq!(kibibytes([128, 128, 128, 16]), 512, "a learner writes them, too");
    assert_eq!(kibibytes([128, 128, 0, 128]), 128, "replication never stops");
}

#[test]
fn a_write_is_appended_waits_or_is_refused() {
    use Admission::{Append, Refuse, Wait};
    use WaitReason::{Growth, Log};
    let store = Store::latest();
    let large = LargeCommands::default();
    let long = "x".repeat(9 * MIB);
    let writes: [&[&str]; 5] = [
        &["set", "a", "1"],
        &["del", "a"],
        &["lmove", "a", "b", "left", "right"],
        &["set", "a", &long],
        &["setrange", "a", "60000000", "x"],
    ];
    for (size, closed, expected) in [
        (1, None, [Append, Append, Append, Refuse, Refuse]),
        (1, Some(Log), [Wait(Log); 5]),
        (38, Some(Growth), [Wait(Growth), Append, Wait(Growth), Refuse, Refuse]),
        (39, None, [Refuse, Append, Append, Refuse, Refuse]),
    ] {
        let gate = Gate {
            store: &store,
            version: store.version(),
            limits: &limits(&[node(64, 4, 0); 3], keys(size)),
            large: &large,
            is_log_closed: closed == Some(Log),
            is_growth_closed: closed == Some(Growth),
        };
        assert_eq!(writes.map(|words| gate.admit(&mut Batch::one(words))), expected, "{size} {closed:?}");
    }
}
