//! A rolling upgrade from the program of the last release, and the way back.
//!
//! Meanwhile the cluster executes generated requests for all commands, and the nodes compare their data.

mod held_version;
mod origins;

use std::path::{Path, PathBuf};

use quorate_base::prng::Prng;
use quorate_commands::{Flags, generator};
use quorate_store::{ClusterVersion, Rule, Store, SupportedVersions};

use crate::backups::backup::succeed;
use crate::client::Reply;
use crate::helpers::load::{Load, Outcome};
use crate::membership::auto_membership::lose_disk;
use crate::membership::succession::{run, serves_beside};
use crate::migration::stream_forms::{first_pending_id, payload_of_redis_8_8};
use crate::nodes::{Nodes, wait_until};
use crate::shard_set::{ShardSet, id};
use crate::shards::slots::{sizes, under_load};

/// tests/developer/last_release.py builds it.
const OLD_PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/releases/3a6c1e92/quorate");
/// Release 0.6.0.
const PREVIOUS_PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/releases/67f7793c/quorate");
/// Release 0.7.0.
const LAST_PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/releases/90c9d7b4/quorate");
const OLD_VERSION: ClusterVersion = ClusterVersion::V7;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Old,
    Previous,
    Last,
    New,
    /// This build, with the cluster version of `Last` as `cluster-version-max`.
    Holding,
}

impl Release {
    fn program(self) -> PathBuf {
        match self {
            Release::Old => OLD_PROGRAM.into(),
            Release::Previous => PREVIOUS_PROGRAM.into(),
            Release::Last => LAST_PROGRAM.into(),
            Release::New | Release::Holding => crate::nodes::program().into(),
        }
    }

    /// The name and the value of the variable that the program gets. Earlier releases refuse it.
    fn variable(self) -> Option<(&'static str, &'static str)> {
        (self == Release::Holding).then_some(("QUORATE_CLUSTER_VERSION_MAX", "9"))
    }

    /// Says that the test is skipped otherwise.
    fn is_built(self) -> bool {
        let is_built = self.program().exists();
        if !is_built {
            println!("skipped: the last release is not built (tests/developer/last_release.py)");
        }
        is_built
    }
}

/// Selects the program for the next starts.
fn select(nodes: &mut Nodes, release: Release) {
    let variable = release.variable().map(|(name, value)| format!("{name}={value} ")).unwrap_or_default();
    nodes.set_prelude(&format!("exec env {variable}'{}' \"$@\"", release.program().display()));
}

/// Restarts a node while clients write to the others. With values of another size than in earlier calls, a
/// lost write is noticed.
fn replace(nodes: &mut Nodes, id: u16, release: Release, bytes: usize) -> Outcome {
    let others: Vec<_> = (1..=3).filter(|other| *other != id).map(|other| nodes.socket(other)).collect();
    let load = Load::over(&others, bytes, 200);
    load.await_more(20);
    nodes.signal(id, "TERM");
    assert_eq!(nodes.wait_for_exit(id).0, Some(0));
    load.await_more(20);
    select(nodes, release);
    nodes.restart(id);
    load.await_more(20);
    let outcome = load.stop();
    assert!(outcome.errors.is_empty(), "node {id} was replaced, and clients received {:?}", outcome.errors);
    outcome.assert_kept(&mut nodes.client(id));
    let program = Path::new(&format!("/proc/{}/exe", nodes.process(id))).canonicalize().unwrap();
    assert_eq!(program, release.program().canonicalize().unwrap());
    outcome
}

/// Sends each command to a node, except for those that wait, remove the keys of the load, or need shards.
fn send_all_commands(nodes: &Nodes, id: u16, prng: &mut Prng) {
    let (mut client, mut commands) = (nodes.client(id), generator::store_commands(OLD_VERSION));
    commands.retain(|command| {
        !command.flags.has(Flags::BLOCKING)
            && !["flush", "swapdb", "shard."].iter().any(|start| command.name.starts_with(start))
    });
    let store = Store::default();
    let replies = commands.iter().map(|command| client.run(&generator::request(command, &store, prng)));
    let errors: Vec<Reply> = replies.filter(|reply| reply.is_error("")).collect();
    assert!(errors.len() < commands.len() / 2, "node {id}: {errors:?}");
}

pub(crate) fn assert_equal_data(nodes: &Nodes) {
    let number = |id, field| nodes.info(id, field).parse::<u64>().unwrap();
    let committed = number(nodes.leader(), "commit");
    for id in 1..=3 {
        wait_until("the node has compared its data", || number(id, "compared") >= committed);
        assert_eq!(nodes.info(id, "data_condition"), "ok", "node {id}");
        assert_eq!([number(id, "repairs"), number(id, "skipped_entries")], [0, 0], "node {id}");
    }
}

#[test]
#[ignore = "slow"] // It needs another build.
fn the_last_release_is_upgraded_and_restored_under_load() {
    use Release::{New, Old};
    if !Release::Old.is_built() {
        return;
    }
    let (mut nodes, mut prng) = (Nodes::new("last-release", 3).with_election_timeout(20_000), Prng::new(1));
    select(&mut nodes, Old);
    nodes.start_all();
    for (bytes, (id, release)) in
        [(1, New), (2, New), (1, Old), (2, Old), (3, New), (1, New)].into_iter().enumerate()
    {
        // The other program has to read a snapshot, and the log behind it.
        assert_eq!(nodes.client(id).run(&["SAVE"]), Reply::ok());
        send_all_commands(&nodes, id, &mut prng);
        assert_equal_data(&nodes);
        replace(&mut nodes, id, release, bytes);
        // So both programs lead, and get forwarded requests from the other one.
        assert_eq!(nodes.client(id).run(&["RAFT.TRANSFER", &id.to_string()]), Reply::ok());
        assert_eq!(nodes.info(id, "cluster_version"), OLD_VERSION.to_string());
    }
    let written = replace(&mut nodes, 2, New, 10);
    let latest = SupportedVersions::default().latest.to_string();
    wait_until("the new version is active", || (1..=3).all(|id| nodes.info(id, "cluster_version") == latest));
    send_all_commands(&nodes, 2, &mut prng);
    assert_equal_data(&nodes);
    // From now on, the last release refuses the data, and does not damage it.
    nodes.kill(2);
    select(&mut nodes, Old);
    let (code, log) = nodes.start_refused(2, &[]);
    assert!(code == Some(64) && log.contains("needs a later release"), "{code:?}: {log}");
    select(&mut nodes, New);
    nodes.restart(2);
    written.assert_kept(&mut nodes.client(2));
}

#[test]
#[ignore = "slow"] // It needs another build.
fn release_0_6_0_is_upgraded_and_restored_under_load() {
    use Release::{New, Previous};
    if !Previous.is_built() {
        return;
    }
    let mut nodes = Nodes::new("previous-release", 3).with_election_timeout(20_000);
    let mut prng = Prng::new(1);
    select(&mut nodes, Previous);
    nodes.start_all();

    for (bytes, (id, release)) in [(1, New), (2, New), (1, Previous), (3, New)].into_iter().enumerate() {
        assert_eq!(nodes.client(id).run(&["SAVE"]), Reply::ok());
        replace(&mut nodes, id, release, bytes);
        assert_eq!(nodes.client(id).run(&["RAFT.TRANSFER", &id.to_string()]), Reply::ok());

        send_all_commands(&nodes, id % 3 + 1, &mut prng);
        assert_eq!(store_results_of_version_9(&nodes, id), [false; 3]);
        assert_equal_data(&nodes);
    }

    let written = replace(&mut nodes, 1, New, 10);
    wait_until("the new version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    assert_eq!(store_results_of_version_9(&nodes, 1), [true; 3]);
    assert_equal_data(&nodes);

    // From now on, the previous release refuses the data, and does not damage it.
    nodes.kill(2);
    select(&mut nodes, Previous);
    let (code, log) = nodes.start_refused(2, &[]);
    assert!(code == Some(64) && log.contains("needs a later release"), "{code:?}: {log}");

    select(&mut nodes, New);
    nodes.restart(2);
    written.assert_kept(&mut nodes.client(2));
}

#[test]
#[ignore = "slow"] // It needs another build.
fn release_0_7_0_is_upgraded_and_restored_under_load() {
    use Release::{Last, New};
    if !Last.is_built() {
        return;
    }
    let mut nodes = Nodes::new("release-0-7-0", 3).with_election_timeout(20_000);
    let mut prng = Prng::new(1);
    select(&mut nodes, Last);
    nodes.start_all();

    for (bytes, (id, release)) in [(1, New), (2, New), (1, Last), (3, New)].into_iter().enumerate() {
        assert_eq!(nodes.client(id).run(&["SAVE"]), Reply::ok());
        replace(&mut nodes, id, release, bytes);
        assert_eq!(nodes.client(id).run(&["RAFT.TRANSFER", &id.to_string()]), Reply::ok());

        send_all_commands(&nodes, id % 3 + 1, &mut prng);
        assert_equal_data(&nodes);
        assert_eq!(nodes.info(id, "cluster_version"), "9");
    }

    // Neither release can record a backup yet, which must not fail it.
    for (id, cause) in [(1, "its release is older than 0.8.0"), (2, "need cluster version 10")] {
        let text =
            succeed(&nodes, &["backup", "--connect", &format!("unix:c{id}"), "--alert-after=1h", "copy"]);
        assert!(text.contains(cause) && text.contains("verified"), "{text}");
    }

    let written = replace(&mut nodes, 1, New, 10);
    wait_until("the new version is active", || (1..=3).all(|id| nodes.has_latest_version(id)));
    send_all_commands(&nodes, 2, &mut prng);
    assert_equal_data(&nodes);

    // From now on, the last release refuses the data, and does not damage it.
    nodes.kill(2);
    select(&mut nodes, Last);
    let (code, log) = nodes.start_refused(2, &[]);
    assert!(code == Some(64) && log.contains("needs a later release"), "{code:?}: {log}");

    select(&mut nodes, New);
    nodes.restart(2);
    written.assert_kept(&mut nodes.client(2));
}

/// Stores a result of each rule of cluster version 9. Returns which of them the cluster has followed.
fn store_results_of_version_9(nodes: &Nodes, id: u16) -> [bool; 3] {
    let script = "redis.call('del', 'v9:scores', 'v9:jobs', 'v9:restored')
        redis.call('zadd', 'v9:scores', '1e18', 'a')
        redis.call('set', 'v9:score', redis.call('zscore', 'v9:scores', 'a'))
        redis.call('xgroup', 'create', 'v9:jobs', 'g', '0', 'mkstream')
        for id, consumer in ipairs({'b', 'a'}) do
            redis.call('xadd', 'v9:jobs', id, 'f', 'v')
            redis.call('xreadgroup', 'group', 'g', consumer, 'streams', 'v9:jobs', '>')
        end
        redis.call('set', 'v9:payload', redis.call('dump', 'v9:jobs'))";
    let mut client = nodes.client(id);
    assert_eq!(client.run(&["EVAL", script, "0"]), Reply::Nil);

    let has_digits = client.run(&["GET", "v9:score"]) == Reply::bulk("1000000000000000000");
    let restored = client.run(&[&b"RESTORE"[..], b"v9:restored", b"0", &payload_of_redis_8_8()]);
    let Reply::Bulk(payload) = client.run(&["GET", "v9:payload"]) else { panic!("it was stored") };
    [has_digits, restored == Reply::ok(), first_pending_id(&payload) == 1]
}

#[test]
#[ignore = "slow"] // It needs another build.
fn nodes_of_release_0_6_0_are_stopped_by_a_recovery_but_not_by_a_restore() {
    if !Release::Previous.is_built() {
        return;
    }
    let mut nodes = Nodes::new("same-version-restore", 3).with_election_timeout(500);
    select(&mut nodes, Release::Previous);
    nodes.start_all();
    run(&nodes, "backup --connect unix:c1 copy");

    select(&mut nodes, Release::New);
    nodes.kill(3);
    std::fs::rename(nodes.data(3), nodes.folder.join("kept")).unwrap();
    run(&nodes, "restore copy --id 3 --data d3");
    nodes.start(3, &[]);
    nodes.await_log(3, "this node was restored, but");
    serves_beside(&nodes, 1, 3);

    lose_disk(&mut nodes, 3);
    std::fs::rename(nodes.folder.join("kept"), nodes.data(3)).unwrap();
    run(&nodes, "recover --id 3 --data d3 --yes");
    nodes.restart(3);
    (1..=2).for_each(|id| nodes.await_log(id, "has superseded it"));
}

#[test]
#[ignore = "slow"] // It needs another build.
fn shards_of_the_last_release_are_upgraded_while_slots_move() {
    if !Release::Old.is_built() {
        return;
    }
    upgrade_shards(OLD_VERSION, |nodes, _, release| select(nodes, release));
}

/// This build imitates the older release.
#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn tokens_move_only_to_a_shard_with_version_7() {
    let (old, new) = (ClusterVersion::V6, SupportedVersions::default().latest);
    upgrade_shards(old, |nodes, id, release| {
        nodes.set_release(id, if release == Release::Old { old.0 } else { new.0 });
    });
}

/// Upgrades two shards from the version `old` while slots move. `select` chooses the release of a node.
fn upgrade_shards(old: ClusterVersion, select: impl Fn(&mut Nodes, u16, Release)) {
    let start = |_| {
        let mut nodes = Nodes::new("last-release-shards", 3).for_shard();
        (1..=3).for_each(|id| select(&mut nodes, id, Release::Old));
        nodes.started()
    };
    let mut set = ShardSet::of((0..2).map(start).collect());
    let (mut client, value) = (set.client(0), "x".repeat(100_000));
    (0..80).for_each(|key| {
        assert_eq!(client.run(&["SET", &key.to_string(), &value, "EX", "9000"]), Reply::ok());
    });
    let upgrade = |set: &mut ShardSet, at: usize, node: u16| {
        set.0[at].kill(node);
        select(&mut set.0[at], node, Release::New);
        set.0[at].restart(node);
        set.client(at).run(&["RAFT.TRANSFER", &node.to_string()]);
    };
    let counters = under_load(&mut set, |set| {
        for (step, (at, node)) in [(0, 1), (1, 1), (0, 2), (0, 3)].into_iter().enumerate() {
            let (from, to) = (step % 2, 1 - step % 2);
            set.plan(from, to, "0-12000");
            wait_until("keys arrive", || set.state(to).arrival.is_some() || set.state(from).plan.is_empty());
            upgrade(set, at, node);
            set.settle();
            assert_eq!(set.state(to).directory.owner(0), id(to), "step {step}");
        }
        wait_until("the new version is active", || set.0[0].info(1, "cluster_version") != old.to_string());
        // The slot of the key `a` has no tokens of ONCE, which version 6 cannot store.
        assert_eq!(set.client(0).run(&["SET", "a", "1"]), Reply::ok());
        set.move_slots(0, 1, "15495");
        assert_eq!(set.client(0).run(&["ONCE", "token", "INCR", "b"]), Reply::Integer(1));
        set.plan(0, 1, "0-12000");
        if !old.has(Rule::TimedTokens) {
            wait_until("the move waits", || set.state(0).problem.contains("are upgraded"));
        }
        [2, 3].into_iter().for_each(|node| upgrade(set, 1, node));
        set.settle();
        assert_eq!(set.client(1).run(&["ONCE", "token", "INCR", "b"]), Reply::Integer(1));
    });
    assert_eq!(sizes(&set).iter().sum::<i64>(), 82 + counters);
    set.0.iter().for_each(assert_equal_data);
}
