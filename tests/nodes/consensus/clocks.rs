//! Wall clocks that jump. Needs the Debian package `faketime`.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

const TWO_YEARS: i64 = 2 * 365 * 86_400;

/// The library that fakes wall clocks, if it is installed.
fn fake_time() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").ok()?.flatten().map(|folder| folder.path());
    let found = folders
        .chain([PathBuf::from("/usr/lib")])
        .map(|folder| folder.join("faketime/libfaketimeMT.so.1"))
        .find(|library| Path::exists(library));
    if found.is_none() {
        eprintln!("skipped: faketime is not installed (apt-get install faketime)");
    }
    found
}

fn expires(nodes: &Nodes, of: u16, key: &str) {
    assert_eq!(nodes.client(of).run(&["SET", key, "value", "PX", "300"]), Reply::ok());
    wait_until(&format!("{key} expires"), || nodes.client(of).run(&["GET", key]) == Reply::Nil);
}

fn number(reply: &Reply) -> i64 {
    match reply {
        Reply::Integer(number) => *number,
        Reply::Bulk(text) => String::from_utf8_lossy(text).parse().expect("a number"),
        other => panic!("no number: {other:?}"),
    }
}

fn assert_lock_is_kept(nodes: &Nodes, of: u16) {
    let left = number(&nodes.client(of).run(&["TTL", "lock"]));
    assert!((1..=3_600).contains(&left), "a lock of one hour expires in {left} s");
}

#[test]
fn a_jump_of_the_leaders_wall_clock_does_not_affect_expiry() {
    let Some(library) = fake_time() else { return };
    let mut nodes = Nodes::new("clock-jumps", 3).with_fake_time(library).started();
    let leader = nodes.leader();
    assert_eq!(nodes.client(leader).run(&["SET", "lock", "mine", "EX", "3600"]), Reply::ok());
    nodes.set_clock(leader, TWO_YEARS);
    expires(&nodes, leader, "while-ahead");
    assert_lock_is_kept(&nodes, leader);
    nodes.set_clock(leader, 0);
    expires(&nodes, leader, "after-return");
    nodes.set_clock(leader, -TWO_YEARS);
    expires(&nodes, leader, "while-behind");
    nodes.kill(leader);
    let other = if leader == 1 { 2 } else { 1 };
    wait_until("another node leads", || nodes.client(other).run(&["SET", "a", "b"]) == Reply::ok());
    expires(&nodes, other, "under-the-next-leader");
    assert_lock_is_kept(&nodes, other);
}

#[test]
fn a_wall_clock_that_differs_from_the_majority_is_ignored_and_reported() {
    let Some(library) = fake_time() else { return };
    let nodes = Nodes::new("clock-ignored", 3).with_fake_time(library).started();
    let leader = nodes.leader();
    nodes.set_clock(leader, TWO_YEARS);
    nodes.await_log(leader, "the clock of this machine is 63072000 s ahead of");
    assert_eq!(nodes.info(leader, "clock_ignored"), "1");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970").as_secs();
    let now = i64::try_from(now).expect("not long after 1970");
    let Reply::Array(time) = nodes.client(leader).run(&["TIME"]) else { panic!("TIME is two numbers") };
    assert!((now - 2..now + 60).contains(&number(&time[0])), "{time:?} instead of {now}");
    let end = (now + 1_000).to_string();
    assert_eq!(nodes.client(leader).run(&["SET", "k", "v", "EXAT", &end]), Reply::ok());
    let left = number(&nodes.client(leader).run(&["TTL", "k"]));
    assert!((900..=1_002).contains(&left), "{left} s left of 1,000");
    nodes.set_clock(leader, 0);
    nodes.await_log(leader, "agrees with the other nodes again");
    assert_eq!(nodes.log(leader).matches("the clock of this machine is").count(), 1);
}

#[test]
fn keys_also_expire_while_the_whole_cluster_is_stopped() {
    let Some(library) = fake_time() else { return };
    let mut nodes = Nodes::new("clock-stop", 3).with_fake_time(library).started();
    for (key, seconds) in [("short", "1000"), ("long", "10000")] {
        assert_eq!(nodes.client(1).run(&["SET", key, "value", "EX", seconds]), Reply::ok());
    }
    (1..=3).for_each(|id| nodes.kill(id));
    // An hour passes, and one of the clocks is reset.
    for (id, seconds) in [(1, 3_600), (2, 3_600), (3, -TWO_YEARS)] {
        nodes.set_clock(id, seconds);
        nodes.start(id, &[]);
    }
    (1..=3).for_each(|id| nodes.await_ready(id));
    wait_until("the short one expires", || nodes.client(1).run(&["GET", "short"]) == Reply::Nil);
    let left = number(&nodes.client(1).run(&["TTL", "long"]));
    assert!((6_000..=6_402).contains(&left), "{left} s left of 6,400");
}
