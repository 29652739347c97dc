//! The function that executes one command, as scripts call it: without a node, a log entry or a script.

use quorate_store::{BlockedId, Database, OutdatedKey, UserId};

use super::*;
use crate::limits::memory_limit::OUT_OF_MEMORY;

/// Executes a command as the user `alice`. Returns the first line of the reply.
fn execute_as_alice(store: &mut Store, is_memory_full: bool, command: &str) -> String {
    let created = store.users().get("alice").expect("the test has created her").created;
    let batch = parse(command).expect("a valid command");
    let invocation = Invocation {
        user: Some(UserId { name: "alice", created }),
        is_memory_full,
        is_in_script: true,
        ..batch.commands().next().expect("one command")
    };
    let reply = execute::execute(store, &invocation).unwrap_or_else(Value::from);
    format_reply(&reply).lines().next().expect("a reply").to_owned()
}

/// A store of this version, in which `alice` may use the keys that begin with `a`.
fn shell(version: ClusterVersion) -> Shell {
    let mut shell = Shell::with_version(version);
    shell.run_script(&[("acl setuser alice on nopass ~a* +@all", "OK")]);
    shell
}

#[test]
fn version_permission_and_memory_are_checked_in_this_order() {
    let Shell { mut store, .. } = shell(ClusterVersion::V4);
    let before = store.digest();
    let unknown = "-ERR Unknown Redis command called from script";
    assert_eq!(execute_as_alice(&mut store, true, "xadd b 1-1 field value"), unknown);
    store.activate(ClusterVersion::V5);
    let denied = execute_as_alice(&mut store, true, "xadd b 1-1 field value");
    assert!(denied.contains("can't access at least one of the keys"), "{denied}");
    assert_eq!(execute_as_alice(&mut store, true, "xadd a 1-1 field value"), format!("-{OUT_OF_MEMORY}"));
    assert_eq!(store.databases().stored().map(|(keys, _)| keys).sum::<usize>(), 0);
    assert_eq!(execute_as_alice(&mut store, false, "xadd a 1-1 field value"), "\"1-1\"");
    assert_ne!(store.digest(), before);
    assert_eq!(execute_as_alice(&mut store, true, "del a"), "1", "freeing memory is always allowed");
}

#[test]
fn a_write_to_an_expired_key_notifies_subscribers_blocked_clients_and_caches() {
    let mut shell = shell(ClusterVersion::V5);
    shell.apply(&Batch::one(&["_config", "notify-keyspace-events", "KA"]));
    shell.apply(&blocking(BlockedId { node: 1, request: 1 }, &Batch::one(&["blpop", "a", "0"])));
    shell.execute("set a old px 10");
    shell.store.set_recorded(true, true);
    shell.store.advance(ClusterTime(shell.clock + 11));

    assert_eq!(execute_as_alice(&mut shell.store, false, "rpush a new"), "1");

    assert_eq!(shell.published(), "space:a=expired space:a=rpush");
    assert_eq!(shell.store.blocked_mut().take_ready(), [(Database::default(), Key::from("a"))]);
    let outdated = shell.store.take_outdated();
    assert!(outdated.contains(&OutdatedKey { key: Some(Key::from("a")), origin: None }), "{outdated:?}");
}
