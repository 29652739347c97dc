//! Imports into shards, whose slots move meanwhile.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::backups::{LIBRARY, content_of, thirds, while_slots_move};
use crate::backups::backup::{program, succeed};
use crate::client::Reply;
use crate::helpers::redis::{Redis, Release};
use crate::migration::follower::{Follower, SOURCE_OPTIONS, await_follower, log, switch};
use crate::migration::import::{assert_same, content, fill};
use crate::migration::redis_cluster::{on_each, start_members};
use crate::migration::switch::execute;
use crate::nodes::wait_until;
use crate::shard_set::ShardSet;

fn assert_have_function(set: &ShardSet) {
    (0..3).for_each(|at| assert_eq!(set.client(at).run(&["FCALL", "answer", "0"]), Reply::Integer(42)));
}

#[test]
fn a_file_and_a_server_are_divided_among_the_shards() {
    let set = thirds("shards-import", |_| {});
    let Some(redis) = Redis::start(&set.0[0], &[]) else { return };
    let mut source = redis.client();
    fill(&mut source);
    (0..300).for_each(|number| execute(&mut source, &[&format!("RPUSH key:{number} {number}")]));
    source.run(&["FUNCTION", "LOAD", LIBRARY]);
    execute(&mut source, &["SELECT 1", "SET elsewhere 1", "SELECT 0", "SAVE"]);
    for from in [&["dump.rdb"][..], &["--from", "unix:redis"]] {
        (0..3).for_each(|at| execute(&mut set.client(at), &["FLUSHALL", "FUNCTION FLUSH"]));
        let words = [&["import", "--connect", "unix:c1"], from].concat();
        let (code, text) = while_slots_move(&set, || program(&set.0[0], &words));
        assert!(code == Some(1) && text.lines().count() == 2, "{code:?}: {text}");
        assert!(text.contains("database 1: shards have only database 0"), "{text}");
        assert_same(&content_of(&set), &content(&mut source));
        assert_have_function(&set);
    }
}

#[test]
fn shards_get_each_change_once_while_slots_move_and_the_follower_is_killed() {
    let set = thirds("shards-follow", |_| {});
    let (first, is_over) = (&set.0[0], AtomicBool::new(false));
    let Some(redis) = Redis::start(first, &SOURCE_OPTIONS) else { return };
    let mut source = redis.client();
    fill(&mut source);
    let mut follower = Follower::start(first, "unix:redis");
    await_follower(first, "; following");
    execute(&mut source, &["FLUSHALL", "SET mortal 1 EX 100000", "MSET a 1 b 2 c 3", "DEL a b"]);
    await_follower(first, "after FLUSHALL");
    fill(&mut source);
    source.run(&["FUNCTION", "LOAD", LIBRARY]);
    let mut router = set.router();
    wait_until("it was copied again", || log(first).matches("; following").count() == 2);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut source = redis.client();
            for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let (list, value) = (number % 40, format!("{number} PXAT 4102444800001"));
                execute(&mut source, &[&format!("RPUSH list:{list} {number}"), "INCR count"]);
                execute(&mut source, &[&format!("MSET a {number} b 2 c 3"), &format!("SET {list} {value}")]);
                source.run(&["WAIT", "1", "1"]);
            }
        });
        // The key with the progress is among those that move.
        let kill = || {
            for _ in 0..3 {
                let epoch = set.state(2).directory.epoch(5_000);
                wait_until("slots move", || set.state(2).directory.epoch(5_000) >= epoch + 2);
                let before = router.run(&["GET", "count"]);
                wait_until("it follows", || router.run(&["GET", "count"]) != before);
                assert!(!follower.has_ended(), "{}", log(first));
                follower.restart(first, "unix:redis");
            }
        };
        let killed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| while_slots_move(&set, kill)));
        is_over.store(true, Ordering::Relaxed);
        killed.expect("it has followed");
    });
    execute(&mut source, &["DEL a b c", "MSET d 1 e 2"]);
    let (code, text) = switch(first, "unix:redis", &[]);
    assert!(code == Some(0) && text.contains("the cluster has all changes"), "{code:?}: {text}");
    assert_eq!(follower.finish(first).0, Some(0), "{}", log(first));
    assert_same(&content_of(&set), &content(&mut source));
    assert_have_function(&set);
}

#[test]
fn changes_that_shards_cannot_execute_prevent_the_switch() {
    let set = thirds("shards-losses", |_| {});
    let first = &set.0[0];
    let Some(redis) = Redis::start(first, &SOURCE_OPTIONS) else { return };
    let mut source = redis.client();
    execute(&mut set.client(2), &["SET foo 1"]);
    let (code, text) =
        program(first, &["import", "--from", "unix:redis", "--follow", "--connect", "unix:c1"]);
    assert!(code == Some(64) && text.contains("FLUSHALL' on each shard"), "{code:?}: {text}");
    execute(&mut set.client(2), &["DEL foo"]);
    let _follower = Follower::start(first, "unix:redis");
    await_follower(first, "; following");
    execute(&mut source, &["SET a 1", "RENAME a b", "SELECT 1", "SET elsewhere 1"]);
    let (code, text) = switch(first, "unix:redis", &[]);
    assert_eq!(code, Some(1), "{text}");
    for part in [
        "RENAME has failed: its keys have different hash slots",
        "SET has failed: shards have only database 0",
        "\"a\": only the cluster has this key",
        "\"b\": missing in the cluster",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

/// Its slots are divided in another way than those of the shards.
fn a_redis_cluster_becomes_shards(release: Release) {
    let set = thirds("shards-of-redis", |_| {});
    let first = &set.0[0];
    let Some(mut members) = start_members(release, first) else { return };
    let from = format!("tcp:127.0.0.1:{}", members[0].port);
    let writes = ["INCR ?n", "RPUSH ?list a b", "SET ?mortal 1 EX 100000", "XADD ?stream * a b"];
    on_each(&mut members, &writes);
    assert_eq!(succeed(first, &["import", "--from", &from, "--connect", "unix:c1"]), "copied: 12 keys\n");
    (0..3).for_each(|at| execute(&mut set.client(at), &["FLUSHALL"]));
    let follower = Follower::start(first, &from);
    await_follower(first, "copied: 12 keys; following the 3 masters");
    on_each(&mut members, &[&writes[..], &["RENAME ?list ?renamed"]].concat());
    members[..3]
        .iter_mut()
        .for_each(|it| assert!(!it.client.run(&["FUNCTION", "LOAD", LIBRARY]).is_error("")));
    let (code, text) = switch(first, &from, &[]);
    assert!(code == Some(0) && text.contains("compared 12 of 12 keys"), "{code:?}: {text}");
    assert_eq!(follower.finish(first).0, Some(0), "{}", log(first));
    let expected = members[..3].iter_mut().flat_map(|member| content(&mut member.client)).collect();
    assert_same(&content_of(&set), &expected);
    assert_have_function(&set);
}

#[test]
fn a_cluster_of_redis_8_becomes_shards() {
    a_redis_cluster_becomes_shards(Release::Redis8);
}

#[test]
fn a_cluster_of_valkey_9_becomes_shards() {
    a_redis_cluster_becomes_shards(Release::Valkey9);
}
