//! Requests with a token (`ONCE`) that are sent twice.

use std::assert_matches;

use super::*;

fn request_id(token: &str) -> RequestId {
    RequestId { client: ClientId(1), token: Token(token.into()) }
}

fn run(store: &mut Store, token: &str, stamp: u64, text: &str) -> Vec<Value> {
    let batch = parse(text).expect("a valid command");
    apply_entry(store, &Update::encode(ClusterTime(stamp), Some(&request_id(token)), &batch))
}

fn get(store: &Store, key: &str) -> Value {
    read(store, &Batch::one(&["get", key]).commands().next().expect("one command"))
}

#[test]
fn a_repeated_request_takes_effect_once_and_gets_the_same_reply() {
    let mut store = Store::latest();
    assert_eq!(run(&mut store, "a", 1, "incr k"), [Value::Integer(1)]);
    assert_eq!(run(&mut store, "b", 2, "incr k"), [Value::Integer(2)]);
    let before = store.digest();
    assert_eq!(run(&mut store, "a", 2, "incr k"), [Value::Integer(1)]);
    assert_eq!(store.digest(), before, "nothing has changed");
    assert!(is_remembered(&store, &request_id("a")) && !is_remembered(&store, &request_id("c")));
    assert_eq!(get(&store, "k"), Value::bytes(b"2"));
}

#[test]
fn a_repeated_request_still_advances_the_clock() {
    let mut store = Store::latest();
    run(&mut store, "a", 1, "set k v PX 10");
    run(&mut store, "a", 11, "set k v PX 10");
    assert_eq!(store.clock(), ClusterTime(11));
    assert_eq!(get(&store, "k"), Value::Nil);
}

#[test]
fn errors_are_stored_like_other_replies() {
    let mut store = Store::latest();
    run(&mut store, "a", 1, "set k x");
    let first = run(&mut store, "b", 1, "incr k");
    assert_matches!(first[..], [Value::Error(_)]);
    run(&mut store, "c", 1, "set k 1");
    assert_eq!(run(&mut store, "b", 1, "incr k"), first);
}

/// The client has got the error, so the request must not take effect when the log contains it again.
#[test]
fn errors_about_missing_keys_are_stored() {
    let mut store = Store::latest();
    for (token, command) in ["lset l 0 x", "rename a b", "xgroup destroy s g"].iter().enumerate() {
        let token = token.to_string();
        let first = run(&mut store, &token, 1, command);
        for (at, create) in ["rpush l 1", "set a 1", "xgroup create s g 0 MKSTREAM"].iter().enumerate() {
            run(&mut store, &format!("{token}-{at}"), 1, create);
        }
        assert_eq!(run(&mut store, &token, 1, command), first, "{command}");
        run(&mut store, &format!("flush{token}"), 1, "flushall");
    }
}

/// From cluster version 5 on, a request that has failed can be corrected. Not if it may have had an effect.
#[test]
fn a_corrected_request_is_executed() {
    for (version, expected) in [(ClusterVersion::V4, "nil"), (ClusterVersion::V5, "5")] {
        let mut store = Store::with_version(version);
        assert_matches!(run(&mut store, "a", 1, "incrby k x")[..], [Value::Error(_)]);
        run(&mut store, "a", 1, "incrby k 5");
        let value = get(&store, "k");
        assert_eq!(if let Value::Bytes(value) = &value { &value[..] } else { b"nil" }, expected.as_bytes());
    }
    let mut store = Store::with_version(ClusterVersion::V5);
    let mut evaluate = |script: &str| {
        let batch = Batch::one(&["eval", script, "0"]);
        apply_entry(&mut store, &Update::encode(ClusterTime(1), Some(&request_id("b")), &batch)).remove(0)
    };
    let failed = evaluate("redis.call('incr', 'n') error('after a write')");
    assert_eq!(evaluate("return 1"), failed);
    assert_eq!(get(&store, "n"), Value::bytes(b"1"));
}

#[test]
fn stored_replies_are_part_of_the_digest() {
    let mut stores = [Store::latest(), Store::latest()];
    run(&mut stores[0], "a", 1, "del k");
    run(&mut stores[1], "b", 1, "del k");
    assert_ne!(stores[0].digest(), stores[1].digest());
}

/// Executes a command of the default user, with its token as a mark.
fn run_marked(store: &mut Store, token: &str, stamp: u64, text: &str, alter: fn(&Batch) -> Batch) -> String {
    let (plain, mut batch) = (parse(text).expect("a valid command"), Batch::default());
    let Invocation { command, database, words, .. } = plain.commands().next().expect("one command");
    let mark = Mark::Token(token.as_bytes(), fingerprint(database, command, &words));
    batch.push_marked(Some(mark), command, &words).expect("it is short");
    assert!(!alter(&batch).is_read_only());
    format_reply(&apply_entry(store, &Update::encode(ClusterTime(stamp), None, &alter(&batch)))[0])
}

#[test]
fn a_token_is_found_in_both_forms_after_an_upgrade_and_while_the_memory_is_full() {
    let mut store = Store::with_version(ClusterVersion::V6);
    for (version, token) in [(ClusterVersion::V6, "old"), (ClusterVersion::V7, "new")] {
        store.activate(version);
        let id = RequestId { client: ClientId(0), token: Token(token.into()) };
        apply_entry(&mut store, &Update::encode(ClusterTime(1), Some(&id), &Batch::one(&["incr", "k"])));
    }
    for alter in [Batch::clone, without_growth] {
        assert_eq!(run_marked(&mut store, "old", 2, "incr k", alter), "1");
        assert_eq!(run_marked(&mut store, "new", 2, "incr k", alter), "2");
        assert!(run_marked(&mut store, "new", 2, "decr k", alter).contains("another command"));
    }
    assert_eq!(run(&mut store, "new", 2, "incr k"), [Value::Integer(3)], "it is another user");
}

#[test]
fn a_full_table_refuses_new_tokens_for_a_minute() {
    let mut shell = Shell { store: Store::latest(), clock: 0 };
    shell.apply(&Batch::one(&["_config", "once-bytes-max", "1048576"]));
    shell.execute("setrange large 1048576 x");
    let mut once = |token, stamp, text| run_marked(&mut shell.store, token, stamp, text, Batch::clone);
    assert_eq!(once("first", 0, "incr k"), "1");
    once("large", 0, "getdel large");
    assert!(once("second", 60_000, "incr k").starts_with("-TRYAGAIN nothing was done"));
    assert_eq!(once("first", 60_000, "incr k"), "1");
    assert_eq!(once("second", 65_000, "incr k"), "2");
}
