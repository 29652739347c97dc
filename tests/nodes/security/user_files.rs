//! The settings `watch-password` and `users-file`, with real processes.

use std::fs;

use crate::client::Reply;
use crate::nodes::{Nodes, wait_until};

fn write(nodes: &Nodes, name: &str, text: &str) {
    fs::write(nodes.folder.join(name), text).expect("a file that this test created");
}

fn accepts(nodes: &Nodes, user: &str, password: &str) -> bool {
    nodes.client(1).run(&["AUTH", user, password]) == Reply::ok()
}

/// Starts a node with a password file of its own.
fn start(nodes: &mut Nodes, id: u16, password: &str) {
    let file = format!("password{id}");
    write(nodes, &file, password);
    nodes.start(id, &["--watch-password", "--password-file", &file]);
}

/// Waits until a node has got the reply to the declaration of another password than that in `record`.
fn await_record(nodes: &Nodes, id: u16, record: &str) -> String {
    let read = || fs::read_to_string(nodes.data(id).join("declared-password")).unwrap_or_default();
    wait_until("the node has declared its password", || ![record, ""].contains(&read().as_str()));
    read()
}

#[test]
fn a_changed_file_changes_the_password_and_a_restart_does_not() {
    let mut nodes = Nodes::new("watch-password", 3);
    (1..=3).for_each(|id| start(&mut nodes, id, "first\n"));
    let first = [1, 2, 3].map(|id| await_record(&nodes, id, ""));
    write(&nodes, "password1", "second\r\n");
    let second = await_record(&nodes, 1, &first[0]);
    assert!(accepts(&nodes, "default", "second") && !accepts(&nodes, "default", "first"));

    // Node 2 restarts with the old file. Then it gets the new one, after an administrator's change.
    nodes.kill(2);
    start(&mut nodes, 2, "first\n");
    nodes.await_ready(2);
    wait_until("the cluster works", || accepts(&nodes, "default", "second"));
    let mut client = nodes.client(1);
    assert_eq!(client.run(&["AUTH", "second"]), Reply::ok());
    assert_eq!(client.run(&["ACL", "SETUSER", "default", "resetpass", ">by-hand"]), Reply::ok());
    write(&nodes, "password2", "second");
    await_record(&nodes, 2, &first[1]);
    assert!(accepts(&nodes, "default", "by-hand") && !accepts(&nodes, "default", "second"));

    // A file that no client could use changes nothing, and a rollback is a change.
    write(&nodes, "password1", "\u{feff}third");
    nodes.await_log(1, "the password begins with a byte order mark");
    write(&nodes, "password1", "first");
    await_record(&nodes, 1, &second);
    assert!(accepts(&nodes, "default", "first") && !accepts(&nodes, "default", "by-hand"));
}

#[test]
fn a_file_that_is_changed_back_is_sent_again_if_the_change_had_no_reply() {
    let mut nodes = Nodes::new("unconfirmed-password", 2).with_election_timeout(400);
    (1..=2).for_each(|id| start(&mut nodes, id, "first"));
    let [first, _] = [1, 2].map(|id| await_record(&nodes, id, ""));
    nodes.kill(2);
    write(&nodes, "password1", "second");
    // The entry may be in the log now, and be committed after the restart.
    let record = nodes.data(1).join("declared-password");
    wait_until("the record is cleared", || fs::read(&record).is_ok_and(|bytes| bytes.is_empty()));
    nodes.kill(1);
    (1..=2).for_each(|id| start(&mut nodes, id, "first"));
    assert_eq!(await_record(&nodes, 1, ""), first);
    assert!(accepts(&nodes, "default", "first") && !accepts(&nodes, "default", "second"));
}

#[test]
fn a_node_that_joins_with_an_old_file_brings_back_no_old_password() {
    let mut nodes = Nodes::new("old-password", 1).with(&["--watch-password"]);
    write(&nodes, "password1", "new");
    write(&nodes, "password2", "old");
    nodes.start(1, &["--password-file", "password1"]);
    await_record(&nodes, 1, "");
    nodes.size = 2;
    nodes.start(2, &["--password-file", "password2"]);
    let old = await_record(&nodes, 2, "");
    nodes.await_ready(2);
    assert!(accepts(&nodes, "default", "new") && !accepts(&nodes, "default", "old"));
    write(&nodes, "password2", "newer");
    await_record(&nodes, 2, &old);
    assert!(accepts(&nodes, "default", "newer"));
}

#[test]
fn the_users_follow_their_file() {
    let mut nodes =
        Nodes::new("users-file", 1).with(&["--users-file", "users", "--password-file", "password"]);
    write(&nodes, "password", "first");
    write(&nodes, "users", "user shop on secret");
    let (code, log) = nodes.start_refused(1, &[]);
    assert!(code == Some(64) && log.contains("users, line 1: ") && !log.contains("secret"), "{log}");
    write(&nodes, "users", "\u{feff}user shop on >a ~* +@all\r\nuser mail on >b\r\n");
    nodes.start_all();
    wait_until("the users exist", || accepts(&nodes, "shop", "a"));
    assert!(!accepts(&nodes, "default", "wrong"), "the first password is set, too");
    let mut shop = nodes.client(1);
    assert_eq!(shop.run(&["AUTH", "shop", "a"]), Reply::ok());

    write(&nodes, "users", "user shop on >c ~* +get +nonsense");
    nodes.await_log(1, "cannot set the users in users-file yet: users, line 1: ");
    assert!(accepts(&nodes, "mail", "b"));
    write(&nodes, "users", "# with CR\ruser shop on >c ~* +get\r");
    nodes.await_log(1, "users-file has no user \"mail\", so it was removed");
    assert!(accepts(&nodes, "shop", "c") && !accepts(&nodes, "shop", "a") && !accepts(&nodes, "mail", "b"));
    assert!(shop.run(&["SET", "k", "v"]).is_error("NOPERM") && !shop.run(&["GET", "k"]).is_error(""));
}

#[test]
fn an_empty_file_removes_no_users() {
    let mut nodes = Nodes::new("empty-users", 1).with(&["--users-file", "users"]);
    write(&nodes, "users", "user shop on >a");
    nodes.start_all();
    wait_until("the user exists", || accepts(&nodes, "shop", "a"));
    write(&nodes, "users", "");
    wait_until("it is noticed", || ["is empty", "was removed"].iter().any(|it| nodes.log(1).contains(it)));
    assert!(accepts(&nodes, "shop", "a"));
    nodes.kill(1);
    nodes.restart(1);
    assert!(accepts(&nodes, "shop", "a"));
    write(&nodes, "users", "# none");
    wait_until("the user is removed", || !accepts(&nodes, "shop", "a"));
}

#[test]
fn spaces_after_a_changed_password_do_not_lock_clients_out() {
    let mut nodes = Nodes::new("password-spaces", 1);
    start(&mut nodes, 1, "first");
    let first = await_record(&nodes, 1, "");
    write(&nodes, "password1", "second \n");
    wait_until("it is noticed", || {
        nodes.log(1).contains("ends with a space") || !accepts(&nodes, "default", "first")
    });
    assert!(accepts(&nodes, "default", "first"));
    write(&nodes, "password1", "second\n");
    await_record(&nodes, 1, &first);
    assert!(accepts(&nodes, "default", "second"));
}

#[test]
fn a_file_that_arrives_after_its_successor_changes_nothing() {
    let mut nodes = Nodes::new("late-password", 2);
    (1..=2).for_each(|id| start(&mut nodes, id, "first"));
    let [mut record, first] = [1, 2].map(|id| await_record(&nodes, id, ""));
    for password in ["second", "third"] {
        write(&nodes, "password1", password);
        record = await_record(&nodes, 1, &record);
    }
    write(&nodes, "password2", "second");
    await_record(&nodes, 2, &first);
    assert!(accepts(&nodes, "default", "third") && !accepts(&nodes, "default", "second"));
}
